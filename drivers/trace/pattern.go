package trace

import (
	"path"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// itemValues has what may stand for the items of a call in a path: each value, its last elements, and those without extensions.
type itemValues struct {
	all     map[string]bool
	longest int
}

func newItemValues(items []string) itemValues {
	v := itemValues{all: map[string]bool{}}
	for _, item := range items {
		if item = strings.Trim(item, "/"); item == "" || item == "." || len(item) > unix.PathMax {
			continue
		}
		v.longest = max(v.longest, len(item))
		base := path.Base(item)
		for found := true; found; _, item, found = strings.Cut(item, "/") {
			v.all[item], v.all[item[:len(item)-len(path.Ext(base))]] = true, true
			v.all[item[:len(item)-len(base)]+deps.Stem(base)] = true
		}
	}
	return v
}

// pattern says which files of other items a file stands in for: those that agree in either field.
type pattern struct {
	// name is the path from the last element that has a value, with a NUL in the place of each. It is "" if there is none.
	name string
	// listed has a star for each element that the call has found by listing an item's directory. It is "" if there is none.
	listed string
}

func (p pattern) hasBoth() bool { return p.name != "" && p.listed != "" }

// match says how a path is named after the items of a call.
type match struct {
	pattern pattern
	values  []string // all in the path
}

// hasValuesBeyond reports whether a path has a value that is no form of those in its directory.
func (m match) hasValuesBeyond(dir match) bool {
	inDir := newItemValues(dir.values)
	return slices.ContainsFunc(m.values, func(value string) bool { return !inDir.all[value] })
}

// find searches an absolute path for values, which must be whole words or numbers. None ends in the first skip bytes.
func (v itemValues) find(name string, skip int) (m match) {
	var pattern []byte
	bounds, copied, start := findBounds(name), 0, 0
	for i, from := range bounds {
		if from < copied {
			continue
		}
		for _, to := range slices.Backward(bounds[i+1:]) {
			if to-from <= v.longest && to > skip && v.all[name[from:to]] {
				pattern = append(pattern, name[copied:from]...)
				start = strings.LastIndexByte(string(pattern), '/') + 1
				pattern, copied, m.values = append(pattern, 0), to, append(m.values, name[from:to])
				break
			}
		}
	}
	if m.values != nil {
		m.pattern.name = string(pattern[start:]) + name[copied:]
	}
	return m
}

// findBounds returns the positions in a name that are not within a word or a number.
func findBounds(name string) (bounds []int) {
	var wasLetter, wasDigit bool
	for i, c := range name {
		isLetter, isDigit := unicode.IsLetter(c), unicode.IsDigit(c)
		if !(isLetter && wasLetter || isDigit && wasDigit) {
			bounds = append(bounds, i)
		}
		wasLetter, wasDigit = isLetter, isDigit
	}
	return append(bounds, len(name))
}
