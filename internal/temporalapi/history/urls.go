package history

import (
	"regexp"
	"strings"

	"github.com/compozy/temporal-redis/internal/excerpt"
)

// maxSearched is the length of output, in bytes, at which withoutQueries stops searching and truncates the text. Events
// contain only the beginning of the text anyway, and searching a megabyte would block a workflow's code for 0.2 s.
const maxSearched = 8 * maxReasonBytes

// MaskURLs replaces the login, the path and the query of each URL in an error's text with "…". net/http puts the whole URL
// into its errors, and each of these parts may have a secret: the URL of a webhook is its password.
func MaskURLs(text string) string {
	text = withoutQueries(text)
	if len(text) > 2*maxSearched {
		text = excerpt.Of(text, 2*maxSearched) + excerpt.CutMark
	}
	text = login.ReplaceAllString(text, "$1…@")
	text = pathOfURL.ReplaceAllStringFunc(text, func(url string) string {
		parts := pathOfURL.FindStringSubmatch(url)
		return parts[1] + maskPath(parts[2])
	})
	return spaceInPath.ReplaceAllString(text, "$1$2")
}

var (
	// login matches up to the last "@". After a colon that starts no port, the password may even have a slash.
	login = regexp.MustCompile(`(:\\?/\\?/)(?:[^\s/"?:[]*:\d*[^\d\s/"@][^\s"]*|[^\s/"?]*)@`)
	// pathOfURL matches a URL up to its host, and then its path and fragment. A URL without a scheme counts after a method.
	pathOfURL = regexp.MustCompile(`(:\\?/\\?/[^\s/\\"?#]+|(?i:https?|wss?):\\?/\\?/[^\s/\\"?#]*|` +
		`\b(?:(?:Get|Head|Post|Put|Patch|Delete|parse) \\*"|(?:GET|HEAD|POST|PUT|PATCH|DELETE) )[\w.-]*(?::\d+)?)((?:\\?/|#)[^\s"?]*)`)
	// spaceInPath matches a masked path that continues after a space, up to the quote with which Go's errors end a URL.
	spaceInPath = regexp.MustCompile(`("\w+://[^\s"]*/…) [^"\n]*(": )`)
	// publicStart matches the segments that the paths of many APIs start with. A list of words cannot let a secret pass,
	// as a rule about what secrets look like would.
	publicStart = regexp.MustCompile(`^(?:\\?/(?:v\d{1,2}(?:alpha|beta)?|api|chat|completions|embeddings|messages|models|responses)\b)*`)
)

// maskPath masks a path from its first segment that may be secret. It keeps the punctuation after a URL.
func maskPath(path string) string {
	trimmed := strings.TrimRight(path, ".,:;)]}>'`\\")
	public := publicStart.FindString(trimmed)
	rest := trimmed[len(public):]
	if rest == "" || rest == "/" {
		return path
	}
	if !strings.ContainsAny(rest[:1], `/\#`) { // the last word is only the start of a segment, as in /api-7Xk2
		public = public[:strings.LastIndexByte(public, '/')]
	}
	return public + "/…" + path[len(trimmed):]
}

// withoutQueries removes the query strings from URLs. A query may contain spaces and quotes, so if its end is in doubt,
// more is removed.
func withoutQueries(text string) string {
	var kept strings.Builder
	for {
		before, after, found := strings.Cut(text, "?")
		kept.WriteString(before)
		if !found {
			return kept.String()
		}
		if kept.Len() > maxSearched {
			return kept.String() + excerpt.CutMark
		}
		kept.WriteString("?")
		length := queryLength(before, after)
		if length > 0 {
			kept.WriteString("…")
		}
		text = after[length:]
	}
}

var (
	// These match the text before a question mark.
	quotedURL  = regexp.MustCompile("(\\\\*[\"'`])([\\w+.:-]+://[^\"\n]*|[^\\s\"]+)$")
	urlInWord  = regexp.MustCompile(`:\\?/\\?/\S*$`)
	pathInWord = regexp.MustCompile(`[:/.]\S*$`) // as in mailto:a@b, or a URL that lacks its scheme

	// These match the text after a question mark.
	parameter = regexp.MustCompile(`^[^\s=?,)][^\s=?]*=`)
	word      = regexp.MustCompile(`^\S*`)
	// endOfWord matches the text that follows a closing quote, in a sentence or in JSON.
	endOfWord = regexp.MustCompile(`^(?:$|\s|[:;,.)\]}]+[\[{\\]*(?:$|[\s"]))`)
	// furtherParameters matches the rest of a query after a space in a value, such as " Doe&key=1" in "?name=Jo Doe&key=1".
	furtherParameters = regexp.MustCompile(`^(?:[^\n?&]*&[^\s=?&]+=\S*)*`)
)

// queryLength returns how many bytes after a question mark are a query.
func queryLength(before, after string) int {
	quote, quoted := openQuote(before)
	hasScheme := urlInWord.MatchString(before) || strings.Contains(quoted, "://")
	isURL := hasScheme || (pathInWord.MatchString(before) && parameter.MatchString(after))
	if !isURL {
		return 0
	}
	var length int
	if quote != "" {
		length = closingQuote(after, quote)
	} else {
		length = len(word.FindString(after))
	}
	return length + len(furtherParameters.FindString(after[length:]))
}

// openQuote returns the quote that is open at the end of text, and the URL or word that follows it. If the quote is
// escaped, as in an error text that was itself quoted, the result includes the backslashes.
func openQuote(text string) (quote, quoted string) {
	match := quotedURL.FindStringSubmatch(text)
	if match == nil || strings.Contains(match[2], match[1]) {
		return "", ""
	}
	return match[1], match[2]
}

// closingQuote returns the index of the quote that ends a URL, or the length of text. It skips quotes that are escaped, and
// pairs as in ?ids=["a","b"].
func closingQuote(text, quote string) int {
	isInPair := false
	for i := range len(text) {
		rest, isQuote := strings.CutPrefix(text[i:], quote)
		if !isQuote || strings.HasSuffix(text[:i], `\`) {
			continue
		}
		if endOfWord.MatchString(rest) && !isInPair {
			return i
		}
		isInPair = !isInPair
	}
	return len(text)
}
