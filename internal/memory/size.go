package memory

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"unicode"
)

// units has the size units of redis.conf, and the binary units of Kubernetes and of cloud consoles.
var units = map[string]float64{
	"": 1, "b": 1,
	"k": 1e3, "kb": 1 << 10, "ki": 1 << 10, "kib": 1 << 10,
	"m": 1e6, "mb": 1 << 20, "mi": 1 << 20, "mib": 1 << 20,
	"g": 1e9, "gb": 1 << 30, "gi": 1 << 30, "gib": 1 << 30,
}

// ParseSize returns the bytes of a size such as 1048576, 512mb or 1.5 GiB.
func ParseSize(text string) (int64, error) {
	digits := strings.TrimRightFunc(text, unicode.IsLetter)
	unit, isUnit := units[strings.ToLower(text[len(digits):])]
	number, err := strconv.ParseFloat(strings.TrimSpace(digits), 64)
	inRange := number >= 0 && number*unit < math.MaxInt64
	if err != nil || !isUnit || !inRange {
		return 0, errors.New("memory: malformed size")
	}
	return int64(math.Ceil(number * unit)), nil
}
