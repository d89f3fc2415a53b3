package table

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/sheaf"
)

// pageSize is the number of partitions per page. A page takes about 19 KB, which are copied in a microsecond, and its
// header adds a third of a byte per partition.
const pageSize = 256

// The columns of a page follow each other in one byte slice, little-endian, with one value for each partition of the
// page. A column begins at its offset here times the number of partitions. Snapshots use the same layout.
const (
	colStarted    = 0
	colFence      = 8
	colAttempt    = 12
	colNode       = 16
	colExit       = 20
	colDuration   = 24
	colCPU        = 28
	colPeak       = 32
	colOutput     = 36
	colGeneration = 68
	colState      = 70
	colFailures   = 71
	colLosses     = 72
	colFailure    = 73
	colCopy       = 74
	colContent    = 78
	colInput      = 86
	rowBytes      = 94
)

// rowLengths are the possible sizes of a row. A page lacks its last columns until it needs them.
var rowLengths = [...]int{colCopy, colContent, colInput, rowBytes}

// colCopy has the number of the node in its low bits, and the [Runner] above them.
const (
	runnerShift = 30
	copyMask    = 1<<runnerShift - 1
)

// page holds up to pageSize partitions. Without data, all of them are untouched and in the state fill.
type page struct {
	owner   *token
	data    []byte
	n       uint16
	delayed uint16 // pending partitions with a NotBeforeMs
	copied  uint16 // succeeded partitions with a Copy
	counts  [stateCount]uint16
	fill    sheaf.PartitionState
	digest  atomic.Uint64 // of the encoded page; 0 until computed
}

// uniform makes a page of n untouched partitions in one state.
func uniform(owner *token, n int, s sheaf.PartitionState) *page {
	p := &page{owner: owner, n: uint16(n), fill: s}
	p.counts[s] = uint16(n)
	return p
}

// materialize gives a uniform page its columns.
func (p *page) materialize() {
	n := int(p.n)
	p.data = make([]byte, n*colCopy)
	for i := range 4 * n {
		p.data[colExit*n+i] = 0xff
	}
	if p.fill != 0 {
		for i := range n {
			p.data[colState*n+i] = byte(p.fill)
		}
	}
}

// clone copies the page for owner, who will write to it.
func (p *page) clone(owner *token) *page {
	q := &page{owner: owner, n: p.n, delayed: p.delayed, copied: p.copied, counts: p.counts, fill: p.fill}
	if p.data != nil {
		q.data = append([]byte(nil), p.data...)
	}
	return q
}

func (p *page) u32(col, i int) uint32 {
	return binary.LittleEndian.Uint32(p.data[col*int(p.n)+4*i:])
}

func (p *page) put32(col, i int, v uint32) {
	binary.LittleEndian.PutUint32(p.data[col*int(p.n)+4*i:], v)
}

// holders reads the columns of the holders. The page has data.
func (p *page) holders(i int) Holders {
	h := Holders{Node: p.u32(colNode, i)}
	if p.has(colCopy) {
		v := p.u32(colCopy, i)
		h.Copy, h.Runner = v&copyMask, Runner(v>>runnerShift)
	}
	return h
}

// has reports whether the page has the column.
func (p *page) has(col int) bool { return len(p.data) > col*int(p.n) }

// needs reports whether a value has to be written to a column, which ends at end. It adds the column for a value other than 0.
func (p *page) needs(col, end int, v uint64) bool {
	if size := end * int(p.n); v != 0 && len(p.data) < size {
		p.data = append(make([]byte, 0, size), p.data...)[:size]
	}
	return p.has(col)
}

func (p *page) u64(col, i int) uint64 {
	if !p.has(col) {
		return 0
	}
	return binary.LittleEndian.Uint64(p.data[col*int(p.n)+8*i:])
}

func (p *page) put64(col, i int, v uint64) {
	if p.needs(col, col+8, v) {
		binary.LittleEndian.PutUint64(p.data[col*int(p.n)+8*i:], v)
	}
}

func (p *page) setHolders(i int, h Holders) {
	p.put32(colNode, i, h.Node)
	if v := h.Copy | uint32(h.Runner)<<runnerShift; p.needs(colCopy, colContent, uint64(v)) {
		p.put32(colCopy, i, v)
	}
}

// encoded returns the data of a page that has some. It leaves out empty last columns, as the levels without them do.
func (p *page) encoded() []byte {
	for _, length := range rowLengths {
		if size := length * int(p.n); !slices.ContainsFunc(p.data[size:], func(b byte) bool { return b != 0 }) {
			return p.data[:size]
		}
	}
	return p.data
}

func (p *page) started(i int) int64 {
	return int64(binary.LittleEndian.Uint64(p.data[8*i:]))
}

func (p *page) state(i int) sheaf.PartitionState {
	if p.data == nil {
		return p.fill
	}
	return sheaf.PartitionState(p.data[colState*int(p.n)+i])
}

func (p *page) row(i int) Row {
	if p.data == nil {
		return initialRow(p.fill)
	}
	n, h := int(p.n), p.holders(i)
	r := Row{
		State:      sheaf.PartitionState(p.data[colState*n+i]),
		Fence:      p.u32(colFence, i),
		Attempt:    p.u32(colAttempt, i),
		Node:       h.Node,
		Copy:       h.Copy,
		Runner:     h.Runner,
		Generation: binary.LittleEndian.Uint16(p.data[colGeneration*n+2*i:]),
		Failures:   p.data[colFailures*n+i],
		Losses:     p.data[colLosses*n+i],
		Failure:    sheaf.FailureKind(p.data[colFailure*n+i]),
		ExitCode:   int32(p.u32(colExit, i)),
		StartedMs:  p.started(i),
		DurationMs: p.u32(colDuration, i),
		CPUMs:      p.u32(colCPU, i),
		PeakKiB:    p.u32(colPeak, i),
		Content:    p.u64(colContent, i),
		Input:      p.u64(colInput, i),
	}
	copy(r.Output[:], p.data[colOutput*n+32*i:])
	return r
}

// set writes a row of an owned page. The caller updates the counts.
func (p *page) set(i int, r *Row) {
	n := int(p.n)
	binary.LittleEndian.PutUint64(p.data[8*i:], uint64(r.StartedMs))
	p.put32(colFence, i, r.Fence)
	p.put32(colAttempt, i, r.Attempt)
	p.setHolders(i, r.Holders())
	p.put32(colExit, i, uint32(r.ExitCode))
	p.put32(colDuration, i, r.DurationMs)
	p.put32(colCPU, i, r.CPUMs)
	p.put32(colPeak, i, r.PeakKiB)
	p.put64(colContent, i, r.Content)
	p.put64(colInput, i, r.Input)
	copy(p.data[colOutput*n+32*i:colOutput*n+32*i+32], r.Output[:])
	binary.LittleEndian.PutUint16(p.data[colGeneration*n+2*i:], r.Generation)
	p.data[colState*n+i] = byte(r.State)
	p.data[colFailures*n+i] = r.Failures
	p.data[colLosses*n+i] = r.Losses
	p.data[colFailure*n+i] = byte(r.Failure)
}

// hash returns the page's digest. It is computed once; two goroutines that compute it at the same time store the same
// value.
func (p *page) hash() uint64 {
	if d := p.digest.Load(); d != 0 {
		return d
	}
	var d uint64
	if p.data == nil {
		d = xxh3.Hash([]byte{byte(p.fill), byte(p.n), byte(p.n >> 8)})
	} else {
		d = xxh3.Hash(p.encoded())
	}
	d = max(d, 1)
	p.digest.Store(d)
	return d
}
