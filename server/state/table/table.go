// Package table holds the partitions of one run as columns, in copy-on-write pages of 256. A Table never changes. An
// Edit makes the next version: it copies a page the first time it writes to it, and then changes the copy in place.
// Untouched pages are not stored, so a table of ten million pending partitions takes a few kilobytes. Each page, each
// group of 256 pages and the table count their partitions by state, so that a search for pending partitions never
// scans the whole table.
//
// Any number of goroutines may read a Table; an Edit belongs to one.
package table

import (
	"encoding/hex"
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// Digest is the SHA-256 of an output's manifest. All zeros means none.
type Digest [32]byte

// Row holds all columns of one partition.
type Row struct {
	State      sheaf.PartitionState
	Fence      uint32 // highest attempt ever placed; never decreases
	Attempt    uint32 // valid (assigned), committed (succeeded) or failed (pending, failed); 0 if it has no result
	Node       uint32 // number of that attempt's node; for a pending partition, its last node; 0 if there is none
	Copy       uint32 // number of a second node that stores a succeeded or failed attempt; 0 if there is none
	Runner     Runner
	Generation uint16 // raised by every invalidation and retry of a committed output
	Failures   uint8  // attempts that count against retry.attempts
	Losses     uint8  // within this generation
	Failure    sheaf.FailureKind
	ExitCode   int32  // of the last attempt that ended; -1 if there is none
	StartedMs  int64  // of the last attempt that ended, Unix, client's clock; for a pending partition see NotBeforeMs
	DurationMs uint32 // of the last attempt that ended
	CPUMs      uint32
	PeakKiB    uint32
	Output     Digest
	Content    uint64 // digest of the output's files without their times; 0 if the client has reported none
	Input      uint64 // of a downstream partition: digest of the upstream contents that it was released with
}

// NotBeforeMs returns the cluster time before which a pending partition is not placed again; 0 if it may be placed immediately.
func (r Row) NotBeforeMs() int64 {
	if r.State != sheaf.PartitionPending {
		return 0
	}
	return r.StartedMs
}

// Waiting is the state of a partition whose upstream partitions have not all succeeded. Only the table has it: everyone else sees pending.
const Waiting = sheaf.PartitionState(sheaf.PartitionStates)

const stateCount = sheaf.PartitionStates + 1

// Counts holds the number of partitions in each state.
type Counts [stateCount]int

// States is a set of states.
type States uint8

// Set returns the set of the given states.
func Set(states ...sheaf.PartitionState) States {
	var s States
	for _, x := range states {
		s |= 1 << x
	}
	return s
}

// Has reports whether x is in the set.
func (s States) Has(x sheaf.PartitionState) bool { return s>>x&1 != 0 }

// NodeCount counts the partitions of a table that one node holds.
type NodeCount struct {
	Node      uint32
	Assigned  uint32 // valid attempts in the columns, without backups
	Committed uint32 // succeeded partitions whose output is stored there
	Copies    uint32 // succeeded partitions whose Copy is there
}

// initialRow returns the row of an untouched partition.
func initialRow(s sheaf.PartitionState) Row { return Row{State: s, ExitCode: -1} }

// groupSize is the number of pages per group: small enough to copy a group for one partition, and large enough that
// ten million partitions need only 153 groups.
const groupSize = 256

// Table holds the partitions of a run.
type Table struct {
	n       int
	groups  []*group // nil if the group has no stored page
	counts  Counts
	delayed int         // pending partitions with a NotBeforeMs
	nodes   []NodeCount // ascending by node, without nodes whose counts are zero
}

// group is a row of groupSize pages. The last group may have fewer.
type group struct {
	owner   *token
	pages   []*page // nil if every partition of the page is pending and untouched
	counts  [stateCount]uint32
	delayed uint32
}

// token identifies the Edit that may write in place.
type token struct {
	index uint64 // see Edit.Stamp
}

// New returns a table of n pending partitions.
func New(n int) *Table {
	t := &Table{n: n, groups: make([]*group, (n+groupSize*pageSize-1)/(groupSize*pageSize))}
	t.counts[sheaf.PartitionPending] = n
	return t
}

// Len returns the number of partitions.
func (t *Table) Len() int { return t.n }

// Counts returns the number of partitions in each state.
func (t *Table) Counts() Counts { return t.counts }

// NodeCounts returns the counts of each node, ascending by node. The caller must not change the slice.
func (t *Table) NodeCounts() []NodeCount { return t.nodes }

// OnNode returns the counts of one node.
func (t *Table) OnNode(node uint32) NodeCount {
	if i, ok := findNode(t.nodes, node); ok {
		return t.nodes[i]
	}
	return NodeCount{Node: node}
}

// IsFresh reports whether partition i is pending and was never placed. It is much faster than Row.
func (t *Table) IsFresh(i int) bool {
	p, k := t.page(i/pageSize), i%pageSize
	return p == nil || p.state(k) == sheaf.PartitionPending && (p.data == nil || p.u32(colFence, k) == 0)
}

// State returns the state of partition i. It is much faster than Row.
func (t *Table) State(i int) sheaf.PartitionState {
	if p := t.page(i / pageSize); p != nil {
		return p.state(i % pageSize)
	}
	return sheaf.PartitionPending
}

// Row returns partition i.
func (t *Table) Row(i int) Row {
	if p := t.page(i / pageSize); p != nil {
		return p.row(i % pageSize)
	}
	if uint(i) >= uint(t.n) {
		panic(fmt.Sprintf("table: partition %d of %d", i, t.n))
	}
	return initialRow(sheaf.PartitionPending)
}

// page returns page k, or nil if it is untouched.
func (t *Table) page(k int) *page {
	if g := t.groups[k/groupSize]; g != nil {
		return g.pages[k%groupSize]
	}
	return nil
}

// pageCount returns the number of pages, including untouched ones.
func (t *Table) pageCount() int { return (t.n + pageSize - 1) / pageSize }

// pageLen returns the number of partitions in page k.
func (t *Table) pageLen(k int) int { return min(pageSize, t.n-k*pageSize) }

// groupLen returns the number of partitions in group g.
func (t *Table) groupLen(g int) int {
	return min(groupSize*pageSize, t.n-g*groupSize*pageSize)
}

// String returns the digest in hex.
func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// MarshalText writes the digest in hex.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText reads 64 hex digits.
func (d *Digest) UnmarshalText(b []byte) error {
	if len(b) != 2*len(d) {
		return fmt.Errorf("digest of %d characters, not %d", len(b), 2*len(d))
	}
	_, err := hex.Decode(d[:], b)
	return err
}
