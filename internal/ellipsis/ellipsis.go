// Package ellipsis shortens text for messages.
package ellipsis

import "unicode/utf8"

// Mark stands for what was cut off.
const Mark = "…"

// Shorten cuts s between two characters after at most n bytes, and appends Mark if it did.
func Shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + Mark
}
