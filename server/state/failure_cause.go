package state

import (
	"strings"
	"unicode"
)

// The functions in this file decide how failures are grouped and quoted in the replicated state. Changing their results
// needs a new level.

// CauseLine returns the line of stderr that explains why a program failed. That is usually the last one, but many runtimes follow their
// error with a stack trace or a fixed trailer, such as R's "Execution halted".
func CauseLine(stderr string) string {
	lines := strings.FieldsFunc(stderr, func(c rune) bool { return c == '\n' || c == '\r' })
	last := ""
	for i := len(lines) - 1; i >= 0; i-- {
		line := strings.TrimSpace(lines[i])
		if last == "" {
			last = line
		}
		if startsFatalError(line) && line != last && isTrailer(lines[i+1:]) {
			if strings.HasSuffix(line, ":") { // the message is on the next line
				return line + " " + strings.TrimSpace(lines[i+1])
			}
			return line
		}
		if startsFatalError(line) {
			break
		}
	}
	return last
}

// startsFatalError reports whether a line starts like the fatal errors of common runtimes.
func startsFatalError(line string) bool {
	word, _, _ := strings.Cut(line, " ")
	word = strings.TrimSuffix(word, ":")
	return strings.HasSuffix(word, "Error") || strings.HasSuffix(word, "Exception") || word == "panic" ||
		strings.HasPrefix(line, "fatal error:") || strings.HasPrefix(line, "Caused by:") ||
		word == "thread" && strings.Contains(line, " panicked at ")
}

// isTrailer reports whether the lines after an error end like a runtime's stack trace or exit message. Otherwise the program continued
// after that error, and its last line is the cause.
func isTrailer(lines []string) bool {
	for i := len(lines) - 1; i >= 0; i-- {
		line := strings.TrimRightFunc(lines[i], unicode.IsSpace)
		if line == "" {
			continue
		}
		for _, prefix := range []string{" ", "\t", "Execution halted", "Node.js v", "note: run with", "exit status "} {
			if strings.HasPrefix(line, prefix) {
				return true
			}
		}
		return false
	}
	return false
}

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
	return dot > 0 && len(extension) <= maxExtension && strings.ContainsFunc(extension, unicode.IsLetter) && !startsFatalError(word)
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
