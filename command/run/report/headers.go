package report

import (
	"bytes"
	"slices"

	"github.com/sheaf-run/agent/command/run/pieces"
)

// headerFilter drops the header that Sheaf has added to a piece from its stdout, if an earlier piece of the file has printed it too. A
// filter then prints what it would for the whole file.
type headerFilter struct {
	printed map[int]int // how many lines of its header the stdout of each file has

	// These belong to the present task.
	header  [][]byte // nil once its stdout has differed
	file    int
	matched int    // lines
	held    []byte // the beginning of the next one
}

// begin starts the stdout of the piece that is an item.
func (f *headerFilter) begin(set *pieces.Set, item int) {
	if f.printed == nil {
		f.printed = map[int]int{}
	}
	f.header, f.file = set.AddedHeader(item)
	f.matched = 0
}

// pass returns what to print of the next chunk.
func (f *headerFilter) pass(data []byte) (out []byte) {
	if f.header == nil {
		return data
	}
	rest := slices.Concat(f.held, data)
	for f.held = nil; f.matched < len(f.header) && len(f.header[f.matched]) > 0; f.matched++ {
		line := f.header[f.matched]
		if len(rest) < len(line) && bytes.HasPrefix(line, rest) {
			f.held = rest
			return out
		}
		if !bytes.HasPrefix(rest, line) {
			break
		}
		if rest = rest[len(line):]; f.matched >= f.printed[f.file] {
			out, f.printed[f.file] = append(out, line...), f.matched+1
		}
	}
	f.header = nil
	return append(out, rest...)
}

// end returns what is left to print of the task's stdout.
func (f *headerFilter) end() (rest []byte) {
	rest, f.held, f.header = f.held, nil, nil
	return rest
}
