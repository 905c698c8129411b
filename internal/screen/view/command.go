package view

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Command returns a command line of temporal-redis that people can paste into a shell, such as "temporal-redis limits
// set anthropic N --for 30m". Arguments and flags may be any text: each stays one word, of printable characters. It
// returns "" if one has a NUL byte, which no program can get as an argument.
func Command(subcommand string, arguments []string, flags ...string) string {
	words := slices.Concat(arguments, flags)
	if slices.ContainsFunc(arguments, func(a string) bool { return strings.HasPrefix(a, "-") }) { // it would be read as a flag
		words = slices.Concat(flags, []string{"--"}, arguments)
	}
	line := []string{"temporal-redis", subcommand}
	for _, word := range words {
		if strings.Contains(word, "\x00") {
			return ""
		}
		line = append(line, shellWord(word))
	}
	return strings.Join(line, " ")
}

var plainWord = regexp.MustCompile(`^[\w@+:,./-]+$`)

// shellWord quotes a text for a POSIX shell. Inside $'...' it writes only octal escapes, so that the text cannot close
// the quotes even in a shell that does not support $'...'.
func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	var escaped strings.Builder
	for rest := text; rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		if needsEscape(r) || strings.HasPrefix(rest, "  ") { // pages and wrapped lines collapse runs of spaces
			for _, b := range []byte(rest[:size]) {
				fmt.Fprintf(&escaped, `\%03o`, b)
			}
		} else {
			escaped.WriteRune(r)
		}
		rest = rest[size:]
	}
	if escaped.String() == text {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	return "$'" + strings.ReplaceAll(escaped.String(), "'", `\047`) + "'"
}

// needsEscape reports whether a character is unsafe between single quotes. A control character can end a terminal's
// bracketed paste, and in fish a backslash escapes the closing quote.
func needsEscape(r rune) bool { return r == utf8.RuneError || r == '\\' || !strconv.IsPrint(r) }
