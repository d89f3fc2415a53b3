package secret

import (
	"bytes"
	"slices"
	"sort"
)

const (
	// minMasked is the length of the shortest string that is masked in stdout, which is a result, and of the shortest line of a secret that
	// is masked anywhere. Shorter ones occur by chance.
	minMasked = 8
	// replacement replaces a secret.
	replacement = "***"
)

// matcher finds patterns in a stream with an Aho-Corasick automaton. It is immutable.
type matcher struct{ nodes []state }

// state is a prefix of some of the patterns.
type state struct {
	edges    []edge // by byte
	fail     int32  // the state of its longest proper suffix that is a prefix, too
	depth    int32  // bytes of the prefix
	matchLen int32  // bytes of the longest pattern that ends here; 0 for none
}

type edge struct {
	b  byte
	to int32
}

// newMatcher returns a matcher of patterns, nil if there are none.
func newMatcher(patterns [][]byte) *matcher {
	m := &matcher{nodes: make([]state, 1)}
	for _, t := range patterns {
		node := int32(0)
		for _, b := range t {
			next := m.step(node, b)
			if next < 0 {
				next = int32(len(m.nodes))
				m.nodes = append(m.nodes, state{depth: m.nodes[node].depth + 1})
				n := &m.nodes[node]
				i := sort.Search(len(n.edges), func(i int) bool { return n.edges[i].b >= b })
				n.edges = slices.Insert(n.edges, i, edge{b, next})
			}
			node = next
		}
		m.nodes[node].matchLen = m.nodes[node].depth
	}
	if len(m.nodes) == 1 {
		return nil
	}
	// Breadth first, so that the state of a suffix, which is shorter, is finished before.
	queue := []int32{0}
	for i := 0; i < len(queue); i++ {
		node := queue[i]
		for _, e := range m.nodes[node].edges {
			queue = append(queue, e.to)
			n := &m.nodes[e.to]
			if node != 0 {
				n.fail = m.next(m.nodes[node].fail, e.b)
			}
			n.matchLen = max(n.matchLen, m.nodes[n.fail].matchLen)
		}
	}
	return m
}

// step returns the state after b, -1 if no pattern continues with b.
func (m *matcher) step(node int32, b byte) int32 {
	edges := m.nodes[node].edges
	if len(edges) == 1 { // nearly always
		if edges[0].b == b {
			return edges[0].to
		}
		return -1
	}
	i := sort.Search(len(edges), func(i int) bool { return edges[i].b >= b })
	if i < len(edges) && edges[i].b == b {
		return edges[i].to
	}
	return -1
}

// next returns the state after b, following suffixes as needed.
func (m *matcher) next(node int32, b byte) int32 {
	for {
		if to := m.step(node, b); to >= 0 {
			return to
		}
		if node == 0 {
			return 0
		}
		node = m.nodes[node].fail
	}
}

// Masker replaces the secrets in one stream by ***, however the stream is cut into pieces. It holds back
// bytes that may be the start of a secret until this is clear. The zero value masks nothing. Only one
// goroutine may use it.
type Masker struct {
	m      *matcher
	state  int32
	held   []byte // passed through m and not returned yet
	hidden []span // secrets in held, in order and not overlapping
}

// span covers bytes first to last-1 of held.
type span struct {
	first, last int
	replaced    bool // its replacement was returned
}

// Write takes the next piece and returns the bytes, also of earlier pieces, that are ready. The result is
// valid until the next call.
func (k *Masker) Write(data []byte) []byte {
	if k.m == nil {
		return data
	}
	for _, b := range data {
		k.held = append(k.held, b)
		k.state = k.m.next(k.state, b)
		if n := int(k.m.nodes[k.state].matchLen); n > 0 {
			k.hide(span{first: max(0, len(k.held)-n), last: len(k.held)})
		}
	}
	return k.emit(len(k.held) - int(k.m.nodes[k.state].depth))
}

// hide adds a span. It ends after all others.
func (k *Masker) hide(s span) {
	for len(k.hidden) > 0 {
		last := k.hidden[len(k.hidden)-1]
		if last.last <= s.first {
			break
		}
		s.first = min(s.first, last.first)
		s.replaced = s.replaced || last.replaced
		k.hidden = k.hidden[:len(k.hidden)-1]
	}
	k.hidden = append(k.hidden, s)
}

// emit removes the first n bytes from held and returns them masked.
func (k *Masker) emit(n int) []byte {
	var out []byte
	pos := 0
	for len(k.hidden) > 0 && k.hidden[0].first < n {
		s := k.hidden[0]
		out = append(out, k.held[pos:s.first]...)
		if !s.replaced {
			out = append(out, replacement...)
		}
		pos = min(s.last, n)
		if s.last > n { // its rest follows without another replacement
			k.hidden[0] = span{first: n, last: s.last, replaced: true}
			break
		}
		k.hidden = k.hidden[1:]
	}
	out = append(out, k.held[pos:n]...)
	k.held = append(k.held[:0], k.held[n:]...)
	for i := range k.hidden {
		k.hidden[i].first -= n
		k.hidden[i].last -= n
	}
	return out
}

// Flush returns the held bytes: the stream ended before they became a secret.
func (k *Masker) Flush() []byte {
	if k.m == nil {
		return nil
	}
	k.state = 0
	return k.emit(len(k.held))
}

// maskable returns the strings to mask: each value of at least minValue bytes without trailing newlines, and each of its lines, since
// programs print line by line.
func maskable(values [][]byte, minValue int) [][]byte {
	var all [][]byte
	for _, v := range values {
		v = bytes.TrimRight(v, "\r\n")
		if len(v) >= minValue {
			all = append(all, v)
		}
		for line := range bytes.Lines(v) {
			line = bytes.TrimSpace(line)
			if len(line) >= minMasked && len(line) < len(v) {
				all = append(all, line)
			}
		}
	}
	return all
}
