package state

import (
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/internal/errorline"
)

// The functions in this file decide how failures are grouped in the replicated state. Changing their results
// needs a new level.

// generalize removes the parts of a line that differ between partitions with the same cause of failure: a path or a file name
// becomes *, and a number that is not an error code becomes #. It is idempotent.
func generalize(line string) string {
	words := strings.Fields(line)
	for i, word := range words {
		name := strings.Trim(word, `"'`+"`"+`()[]<>,:;.`)
		if isFileName(maskNumbers(name)) {
			words[i] = strings.Replace(word, name, "*", 1)
		}
	}
	var b strings.Builder
	for rest := strings.Join(words, " "); ; {
		start := strings.IndexFunc(rest, isDigit)
		if start < 0 {
			return b.String() + rest
		}
		b.WriteString(rest[:start])
		rest = rest[start:]
		after := strings.TrimLeftFunc(rest, func(c rune) bool { return isDigit(c) || unicode.IsLetter(c) })
		number := rest[:len(rest)-len(after)] // with letters, as in 0x1F or 42P01
		if !isErrorCode(b.String(), number, after) {
			number = maskNumbers(number)
		}
		b.WriteString(number)
		rest = after
	}
}

// isErrorCode reports whether a number is a status code, an errno or the like, judging by the word that labels it. before and after
// are the other parts of its line; before is already generalized.
func isErrorCode(before, number, after string) bool {
	label := strings.TrimRight(before, ` :=([-"'`)
	separator := before[len(label):]
	if separator == "" || separator == "-" { // part of a name
		return false
	}
	if len(after) > 1 && strings.Contains(".,:-", after[:1]) && strings.Contains("#0123456789", after[1:2]) { // a date, time or fraction
		return false
	}
	label = strings.TrimSuffix(strings.TrimSuffix(label, ".#"), "/#") // HTTP/1.1
	word := strings.ToLower(label[len(strings.TrimRightFunc(label, unicode.IsLetter)):])
	switch word {
	case "errno", "winerror", "signal", "status", "code", "rc", "statuscode", "errorcode", "exitcode", "returncode", "sqlstate", "http":
		return true
	case "error": // but not "error: 3 rows are invalid" or "ERROR 3 rows are invalid"
		if separator == " " && (len(after) < 2 || after[0] != ' ' || !unicode.IsLower(rune(after[1]))) {
			return true
		}
	}
	if len(number) != 3 || number[0] != '4' && number[0] != '5' {
		return false
	}
	// HTTP clients report a status without a label. "KeyError: 404" is none.
	before = strings.ToLower(before)
	return word == "occurred" || word == "response" ||
		(strings.HasSuffix(word, "error") || word == "returned") && (strings.Contains(before, "http") || strings.Contains(before, "url"))
}

func isDigit(c rune) bool { return c >= '0' && c <= '9' }

// maxExtension is the longest extension of a file name, in bytes. Longer ones are parts of a class name.
const maxExtension = 7

func isFileName(word string) bool {
	if strings.Contains(word, "/") {
		return !strings.HasPrefix(word, "HTTP/#")
	}
	dot := strings.LastIndexByte(word, '.')
	extension := word[dot+1:]
	return dot > 0 && len(extension) <= maxExtension && strings.ContainsFunc(extension, unicode.IsLetter) &&
		!errorline.StartsFatalError(word)
}

// maskNumbers replaces each sequence of digits by #.
func maskNumbers(s string) string {
	var b strings.Builder
	digits := false
	for _, c := range s {
		digit := isDigit(c)
		if !digit {
			b.WriteRune(c)
		} else if !digits {
			b.WriteByte('#')
		}
		digits = digit
	}
	return b.String()
}
