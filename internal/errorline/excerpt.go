package errorline

import "strings"

// JoinExcerpt moves the message to the last line of stderr if [Find] would return a caret, with which psql and compilers point into the
// excerpt below their message. It is no part of Find, because old logs must replay as before.
func JoinExcerpt(stderr string) string {
	if last := Find(stderr); !strings.Contains(last, "^") || strings.Trim(last, "^~| \t") != "" {
		return stderr
	}
	rest, _, found := strings.CutLast(strings.TrimSpace(stderr), "\n")
	if !found {
		return stderr
	}
	if message, excerpt, found := strings.CutLast(rest, "\n"); found {
		rest = strings.TrimSuffix(message, "\r") + "; " + strings.TrimSpace(excerpt)
	}
	return rest + "\n"
}
