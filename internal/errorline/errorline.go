// Package errorline finds the message of a failed program in its stderr.
//
// The replicated state groups and quotes failures by these functions. Changing their results needs a new level.
package errorline

import (
	"strings"
	"unicode"
)

// Find returns the line of stderr that explains why a program failed. That is usually the last one, but many runtimes follow their
// error with a stack trace or a fixed trailer, such as R's "Execution halted".
func Find(stderr string) string {
	lines := strings.FieldsFunc(stderr, func(c rune) bool { return c == '\n' || c == '\r' })
	last := ""
	for i := len(lines) - 1; i >= 0; i-- {
		line := strings.TrimSpace(lines[i])
		if last == "" {
			last = line
		}
		if StartsFatalError(line) && line != last && isTrailer(lines[i+1:]) {
			if strings.HasSuffix(line, ":") { // the message is on the next line
				return line + " " + strings.TrimSpace(lines[i+1])
			}
			return line
		}
		if StartsFatalError(line) {
			break
		}
	}
	return last
}

// StartsFatalError reports whether a line starts like the fatal errors of common runtimes.
func StartsFatalError(line string) bool {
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
