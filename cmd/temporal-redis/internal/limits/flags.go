package limits

import (
	"errors"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// countFlag is a whole number as people type it: 400000, 400_000, 400,000, 400k or 1.5M. It is always decimal.
type countFlag int

// countSyntax accepts a comma only as a thousands separator, and a decimal point only with the suffix k or M. It thus
// rejects 1,5M and 400.000, whose meaning depends on the user's locale.
var countSyntax = regexp.MustCompile(`^([+-]?(?:\d{1,3}(?:,\d{3})+|\d+(?:_\d+)*))(?:(\.\d+)?([kKmM]))?$`)

var errNoCount = errors.New("use a whole number, such as 400000, 400,000, 400k or 1.5M")

// Set implements pflag.Value.
func (f *countFlag) Set(text string) error {
	parts := countSyntax.FindStringSubmatch(text)
	if parts == nil {
		return errNoCount
	}
	whole := strings.NewReplacer(",", "", "_", "").Replace(parts[1])
	exponent := map[string]string{"": "e0", "k": "e3", "m": "e6"}[strings.ToLower(parts[3])]
	exact, _ := new(big.Rat).SetString(whole + parts[2] + exponent) // cannot fail, because countSyntax has matched
	n, err := strconv.Atoi(exact.RatString())
	if err != nil { // a fraction, or too large
		return errNoCount
	}
	*f = countFlag(n)
	return nil
}

func (f *countFlag) String() string { return strconv.Itoa(int(*f)) }

// Type implements pflag.Value.
func (*countFlag) Type() string { return "number" }

// durationFlag is a time.Duration that may begin with days of 24 hours: 1d, 1.5d or 1d12h.
type durationFlag time.Duration

var errNoDuration = errors.New("use a time with its unit, such as 90s, 30m, 2h or 1d")

// Set implements pflag.Value.
func (f *durationFlag) Set(text string) error {
	days, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		days, rest = "0", text
	} else if rest == "" {
		rest = "0"
	}
	daysAsHours, errDays := time.ParseDuration(days + "h")
	d, errRest := time.ParseDuration(rest)
	hasOtherUnit := strings.Trim(days, "0123456789.") != ""
	if errDays != nil || errRest != nil || hasOtherUnit || daysAsHours > (math.MaxInt64-d.Abs())/24 {
		return errNoDuration
	}
	*f = durationFlag(24*daysAsHours + d)
	return nil
}

// String implements pflag.Value. It returns "0" instead of "0s" for zero, so that the help text shows no default value.
func (f *durationFlag) String() string {
	if *f == 0 {
		return "0"
	}
	return time.Duration(*f).String()
}

// Type implements pflag.Value.
func (*durationFlag) Type() string { return "duration" }
