package shard

import (
	"math/bits"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/glob"
)

// matchState is the state of a match while descending the tree. For each pattern of a rule, bit i is set if the first i
// segments match the path so far.
type matchState []uint64

// initState sets the state at "/".
func (r *Rule) initState(to matchState) {
	for i, p := range r.patterns {
		to[i] = closure(p, 1)
	}
}

// closure lets each ** match zero segments.
func closure(p []glob.Segment, state uint64) uint64 {
	for i := range p {
		if p[i].IsDeep && state>>i&1 != 0 {
			state |= 1 << (i + 1)
		}
	}
	return state
}

// step descends by one name. It reports whether the name matched only in its NFC form.
func (r *Rule) step(from, to matchState, name string) (normalized bool) {
	for i, p := range r.patterns {
		to[i] = stepOne(p, from[i], name)
	}
	composed, differs := glob.Composed(name)
	if !differs {
		return false
	}
	for i, p := range r.patterns {
		if more := stepOne(p, from[i], composed) &^ to[i]; more != 0 {
			to[i] |= more
			normalized = true
		}
	}
	return normalized
}

func stepOne(p []glob.Segment, state uint64, name string) (to uint64) {
	for rest := state; rest != 0; rest &= rest - 1 {
		i := bits.TrailingZeros64(rest)
		switch {
		case i == len(p), !p[i].Match(name):
		case p[i].IsDeep:
			to |= 1 << i
		default:
			to |= 1 << (i + 1)
		}
	}
	return closure(p, to)
}

// accepts reports whether a path with this state and depth names is a match.
func (r *Rule) accepts(state matchState, depth int) bool {
	if depth <= r.baseDepth && !r.glob.IsRoot() {
		return false // only "/" matches the base itself, although ** may match zero names
	}
	for i, p := range r.patterns {
		if state[i]>>len(p)&1 != 0 {
			return true
		}
	}
	return false
}

// canMatchBelow reports whether any path below one with this state can match.
func (r *Rule) canMatchBelow(state matchState) bool {
	for i, p := range r.patterns {
		if state[i]&(1<<len(p)-1) != 0 {
			return true
		}
	}
	return false
}

// Descend reports whether the content of a directory of the tree (an absolute path) can matter to the rule. It is
// safe for concurrent use.
func (r *Rule) Descend(dir string) bool {
	if r.combination != nil {
		return slices.ContainsFunc(r.combination.leaves, func(o *selector) bool { return o.rule.Descend(dir) })
	}
	var buf [2 * 4]uint64
	state, next := matchState(buf[:4:4]), matchState(buf[4:])
	if n := len(r.patterns); n > 4 {
		state, next = make(matchState, n), make(matchState, n)
	}
	r.initState(state)
	if r.dirs && r.accepts(state, 0) {
		return true
	}
	depth := 0
	for rest := dir[1:]; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		r.step(state, next, name)
		state, next = next, state
		depth++
		if r.dirs && r.accepts(state, depth) {
			return true
		}
		if !r.canMatchBelow(state) {
			return false
		}
	}
	return true
}

// Needs reports whether a path of the tree can matter to the rule, as a file or as a directory. It is safe for concurrent use.
func (r *Rule) Needs(path string) bool {
	if r.combination != nil {
		return slices.ContainsFunc(r.combination.leaves, func(o *selector) bool { return o.rule.Needs(path) })
	}
	matched, _ := newMatcher(r).match(path)
	return matched || r.Descend(path)
}

// Reads reports whether the partitions would read a file of the tree (an absolute path): as an atom, or within one.
func (r *Rule) Reads(file string) bool {
	if r.combination != nil {
		return slices.ContainsFunc(r.combination.leaves, func(o *selector) bool { return o.rule.Reads(file) })
	}
	if r.Encloses(file[:max(1, strings.LastIndexByte(file, '/'))]) {
		return true
	}
	matched, _ := newMatcher(r).match(file)
	return matched && r.files
}

// Encloses reports whether a directory of the tree (an absolute path) is an atom, or is within one.
func (r *Rule) Encloses(dir string) bool {
	if r.combination != nil {
		return slices.ContainsFunc(r.combination.leaves, func(o *selector) bool { return o.rule.Encloses(dir) })
	}
	if !r.dirs {
		return false
	}
	m := newMatcher(r)
	if dir != "/" {
		m.enter(dir)
	}
	for depth := range m.ends {
		if r.accepts(m.stateAt(depth), depth) {
			return true
		}
	}
	return false
}

// matcher matches paths that arrive directory by directory.
type matcher struct {
	rule *Rule

	dir    string   // the directory of the last state; "" is the root
	ends   []int    // end of each parent directory in dir, the root first
	states []uint64 // state at each of them
	nfc    []bool   // whether an NFC form was needed up to there
	next   matchState
}

func newMatcher(r *Rule) *matcher {
	n := len(r.patterns)
	m := &matcher{rule: r, ends: []int{0}, states: make([]uint64, n), nfc: []bool{false}, next: make(matchState, n)}
	r.initState(m.states)
	return m
}

// stateAt returns the state after the first depth names of dir.
func (m *matcher) stateAt(depth int) matchState {
	n := len(m.rule.patterns)
	return m.states[depth*n : (depth+1)*n]
}

// match reports whether the rule matches an absolute path, and whether the match needed an NFC form.
func (m *matcher) match(path string) (matched, normalized bool) {
	cut := strings.LastIndexByte(path, '/')
	if path[:cut] != m.dir {
		m.enter(path[:cut])
	}
	last := len(m.ends) - 1
	from := m.stateAt(last)
	if !m.rule.canMatchBelow(from) {
		return false, false
	}
	nfc := m.rule.step(from, m.next, path[cut+1:])
	return m.rule.accepts(m.next, last+1), nfc || m.nfc[last]
}

// enter makes dir the current directory.
func (m *matcher) enter(dir string) {
	keep := 1
	for keep < len(m.ends) {
		end := m.ends[keep]
		if len(dir) < end || dir[:end] != m.dir[:end] || len(dir) > end && dir[end] != '/' {
			break
		}
		keep++
	}
	n := len(m.rule.patterns)
	m.ends, m.states, m.nfc = m.ends[:keep], m.states[:keep*n], m.nfc[:keep]
	m.dir = dir
	for from := m.ends[keep-1]; from < len(dir); {
		end := len(dir)
		if i := strings.IndexByte(dir[from+1:], '/'); i >= 0 {
			end = from + 1 + i
		}
		last := len(m.ends) - 1
		nfc := m.rule.step(m.stateAt(last), m.next, dir[from+1:end])
		m.states = append(m.states, m.next...)
		m.ends = append(m.ends, end)
		m.nfc = append(m.nfc, m.nfc[last] || nfc)
		from = end
	}
}
