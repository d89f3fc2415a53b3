package sheaf

import "unicode/utf8"

// Ellipsis stands for what was cut off.
const Ellipsis = "…"

// Shorten cuts s between two characters after at most n bytes, and appends Ellipsis if it did.
func Shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + Ellipsis
}
