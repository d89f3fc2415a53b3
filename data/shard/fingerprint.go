package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Fingerprint identifies the input of a partition: the paths and identities of its atoms, their order and their
// grouping. Partitions with equal fingerprints, stamps and tasks have the same output. It is the first half of a
// sha256: for ten million partitions, the probability of a collision is 1 in 10^24.
type Fingerprint [16]byte

// Fingerprinter computes the fingerprints of a job's shards.
type Fingerprinter struct {
	// Programs is a digest of the program that the task runs, for the stamps. ProgramsReadIndex adds the partition's index.
	Programs          [sha256.Size]byte
	ProgramsReadIndex bool
	// ProgramsModifiedMs is when the files of the command line last changed. Runs without stamps or traces that began before it are
	// outdated.
	ProgramsModifiedMs int64

	indexed  bool              // the task knows its partition's index
	count    int               // number of partitions without a split, which tasks know; else 0
	sources  map[string]string // URL by input
	items    bool              // each partition has an item of its own, which its task can refer to
	columns  []int             // the order of a row's values by the names of their columns
	names    []string          // of the columns, in this order
	batch    string            // for batches of rows, whose keys are hashed as they are: group_by, and the columns in their order
	repeats  map[uint64]uint32 // how many rows have had a fingerprint, by its first half
	projects bool              // the rows of a batch are hashed by their columns too
	sum      hash.Hash
	buf      []byte

	hasFrame      bool           // see UseVersions
	versions      *Fingerprinter // computes the second IDs; nil if they equal the first
	byVersion     bool           // this is such a one
	mixesVersions bool           // versions take the place of old stamps
}

// NewFingerprinter returns a Fingerprinter for a job.
func NewFingerprinter(job *sheaf.Job) *Fingerprinter {
	f := &Fingerprinter{indexed: sheaf.RefersTo(&job.Task, "partition.index") || sheaf.RefersTo(&job.Task, "item.number"),
		sources: map[string]string{}, sum: sha256.New()}
	if job.Split == nil {
		f.indexed, f.count = true, job.Count
	}
	if s := job.Split; s != nil {
		f.items = s.Each || s.Columns() != nil
		f.setColumns(s.Columns(), job.UsedColumns())
		if s.Batched() && s.Columns() != nil {
			f.batch = sheaf.RowKey(slices.Concat([]string{s.GroupBy}, s.GroupAlso, s.Columns()))
		}
		if f.projects = job.HasSamples(); f.projects && f.batch != "" {
			f.batch = sheaf.RowKey(append([]string{s.GroupBy}, s.GroupAlso...))
		}
		if s.From != nil && s.From.Key != nil && sheaf.RefersTo(&job.Task, "item.key") {
			f.batch = sheaf.RowKey(s.From.Key)
		}
	}
	for _, in := range job.Inputs {
		f.sources[in.Name] = in.Source
		if _, output, ok := sheaf.CutResult(in.Source); ok {
			f.sources[in.Name] = sheaf.ResultURL("", output) // of any run: all atoms have digests
		} else if _, _, ok := sheaf.CutUpload(in.Source); ok {
			f.sources[in.Name] = sheaf.UploadURL("", "") // likewise
		}
	}
	return f
}

// setColumns sorts the used columns by name, so that moved columns change no fingerprint.
func (f *Fingerprinter) setColumns(names, used []string) {
	if len(names) > 0 {
		f.columns = []int{}
	}
	for i, name := range names {
		if slices.Contains(used, name) {
			f.columns = append(f.columns, i)
		}
	}
	slices.SortStableFunc(f.columns, func(a, b int) int { return strings.Compare(names[a], names[b]) })
	for _, i := range f.columns {
		f.names = append(f.names, names[i])
	}
}

func (f *Fingerprinter) putRow(key string) {
	row := sheaf.RowValues(key)
	f.putUint(uint64(len(f.columns)))
	for i, c := range f.columns {
		f.putString(f.names[i])
		if sheaf.IsMixed(row[c]) {
			row[c] = sheaf.Mixed // the rest has the numbers of rows
		}
		f.putString(row[c])
	}
}

// Fingerprint returns the fingerprint of a shard. Later runs compare theirs with it, so any change to the hashed data would
// make all outputs be computed again. Call it once for each shard, in their order.
func (f *Fingerprinter) Fingerprint(v *View) Fingerprint {
	f.sum.Reset()
	f.buf = append(f.buf[:0], 1) // version of this format
	if f.items {
		f.buf[0] = 2
	}
	if f.indexed {
		f.buf = binary.AppendUvarint(append(f.buf, 1), uint64(v.Index))
	} else {
		f.buf = append(f.buf, 0)
	}
	if f.count > 0 {
		f.putUint(uint64(f.count))
	}
	if f.columns != nil {
		f.putRow(v.Key)
	} else {
		f.putString(v.Key)
	}
	if f.batch != "" {
		f.putString(f.batch)
	}
	f.putUint(uint64(len(v.Keys)))
	for _, k := range v.Keys {
		if f.projects && k != "" { // a broadcast input has no key
			f.putRow(k)
		} else {
			f.putString(k)
		}
	}
	end := 0
	for i := range v.Atoms {
		a := &v.Atoms[i]
		kind := byte(0)
		if a.Dir {
			kind |= kindDir
		}
		if v.Ends != nil && end < len(v.Ends) && int(v.Ends[end]) == i+1 {
			kind |= kindEnds
			end++
		}
		tag, global := memberPrint(a.Tag), a.Tag != "" && !a.Dir
		if sheaf.IsPiece(tag) {
			tag, global = sheaf.PieceContent(tag)
		}
		if f.byVersion && a.Version != 0 {
			tag, global = withoutTime(a), false
		}
		if tag != "" {
			kind |= kindTag
		}
		f.buf = append(f.buf, kind)
		f.putString(a.Path)
		f.putString(a.Input)
		f.putUint(uint64(a.Size))
		f.putString(tag)
		if tag == "" {
			f.buf = binary.AppendVarint(f.buf, a.MTime)
		}
		if !global {
			// Sizes and times identify a file only within one source. A directory's identity may depend on them.
			f.putString(f.sources[a.Input])
		}
		if len(f.buf) >= hashBufferSize {
			f.sum.Write(f.buf)
			f.buf = f.buf[:0]
		}
	}
	f.sum.Write(f.buf)
	var sum [sha256.Size]byte
	f.sum.Sum(sum[:0])
	if f.columns != nil && !f.indexed { // equal rows are replicates: each has a result of its own
		if f.repeats == nil || v.Index == 0 {
			f.repeats = map[uint64]uint32{}
		}
		key := binary.BigEndian.Uint64(sum[:])
		f.repeats[key]++
		if f.repeats[key] > 1 {
			sum = sha256.Sum256(binary.BigEndian.AppendUint32(sum[:], f.repeats[key]))
		}
	}
	return Fingerprint(sum[:16])
}

func (f *Fingerprinter) putString(s string) {
	f.putUint(uint64(len(s)))
	f.buf = append(f.buf, s...)
}

func (f *Fingerprinter) putUint(n uint64) { f.buf = binary.AppendUvarint(f.buf, n) }

// Fingerprints returns the fingerprints of the partitions that begin in a chunk, and the first of these partitions. A
// manifest may have been written without fingerprints. The rest of the chunk is not checked.
func Fingerprints(chunk []byte) (first int, prints []Fingerprint, err error) {
	c, err := openChunk(chunk)
	if err != nil {
		return 0, nil, err
	}
	col := c.col[colPrints].rest
	if len(col) == 0 {
		return c.first, nil, nil
	}
	if len(col) != c.started*len(Fingerprint{}) {
		return 0, nil, errCorrupt
	}
	prints = make([]Fingerprint, c.started)
	for i := range prints {
		prints[i] = Fingerprint(col[i*len(Fingerprint{}):])
	}
	return c.first, prints, nil
}
