package shard

import (
	"math/bits"
	"unicode/utf8"
)

// Prefix returns how the names in a directory of the tree (an absolute path) must begin to matter to the rule. A bucket then lists only
// those.
func (r *Rule) Prefix(dir string) string {
	if r.combination != nil || r.Encloses(dir) {
		return ""
	}
	m := newMatcher(r)
	if dir != "/" {
		m.enter(dir)
	}
	var starts []string
	for i, state := range m.stateAt(len(m.ends) - 1) {
		for ; state != 0; state &= state - 1 {
			if next := bits.TrailingZeros64(state); next < len(r.patterns[i]) {
				starts = append(starts, r.patterns[i][next].Starts()...)
			}
		}
	}
	return commonASCIIPrefix(starts)
}

// commonASCIIPrefix ends before other characters, because names also match in their composed form.
func commonASCIIPrefix(names []string) string {
	if len(names) == 0 {
		return ""
	}
	prefix := names[0]
	for _, name := range names {
		n := 0
		for n < len(prefix) && n < len(name) && prefix[n] == name[n] && name[n] < utf8.RuneSelf {
			n++
		}
		prefix = prefix[:n]
	}
	return prefix
}
