package split

import (
	"hash/maphash"
	"slices"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// maxBatchBytes bounds the memory for the rows of one partition. Linux passes at most 6 MiB to a program, and a task need not use
// every column.
const maxBatchBytes = 32 << 20

// rowOverhead is what each row counts in addition to its values: Linux counts as much for each argument.
const rowOverhead = 9

// rowBatcher collects rows in shards. The key of a shard is its first row. In a batch, each row is a datum with the row as its key,
// and the first datum has the inputs. If the rows name files, each datum has its own file instead.
type rowBatcher struct {
	split      *sheaf.Split
	sink       func(*shard.View) error
	view       shard.View
	inputs     int                // number of their atoms
	files      *shard.ListedFiles // nil unless the rows name files
	samples    *sampleFiles       // nil unless an input has files
	inputBytes int64
	stats      shard.Stats
	rows       int

	valueBytes, keyBytes int64 // of the open batch

	column int    // of group_by, or -1
	group  string // of the open batch
	seed   maphash.Seed
	groups map[uint64]struct{} // hashes of the groups so far
}

func newRowBatcher(job *sheaf.Job, whole *shard.View, sink func(*shard.View) error) *rowBatcher {
	s := job.Split
	b := &rowBatcher{split: s, sink: sink, column: slices.Index(s.Columns(), s.GroupBy), seed: maphash.MakeSeed(),
		groups: map[uint64]struct{}{}}
	if s.Listed != nil {
		b.files = shard.NewListedFiles(job)
	} else {
		b.view, b.inputs = shard.View{Atoms: slices.Clone(whole.Atoms), Bytes: whole.Bytes}, len(whole.Atoms)
		b.inputBytes = whole.Bytes
	}
	return b
}

// add adds the next row, which has that key.
func (b *rowBatcher) add(row []string, key string) error {
	v := &b.view
	b.rows++
	if !b.split.Batched() {
		if err := b.addAtoms(row); err != nil {
			return err
		}
		return b.emit(key)
	}
	var size int64
	for _, value := range row {
		size += int64(len(value))
	}
	if b.endsBefore(row, size) {
		if err := b.flush(); err != nil {
			return err
		}
	}
	if len(v.Keys) == 0 {
		if err := b.beginGroup(row); err != nil {
			return err
		}
	}
	if err := b.addAtoms(row); err != nil {
		return err
	}
	v.Keys = append(v.Keys, key)
	v.Ends = append(v.Ends, int32(len(v.Atoms)))
	b.valueBytes += size
	b.keyBytes += int64(len(key)) + rowOverhead
	if b.keyBytes > maxBatchBytes {
		return sheaf.TooLarge.Errorf("the rows of partition %d are too long for a command line", b.stats.Partitions).
			WithField("split.rows").WithLimit(sheaf.Size(maxBatchBytes).String()).WithHint("use smaller batches or groups")
	}
	return nil
}

// addAtoms adds the atoms of the next row to the view.
func (b *rowBatcher) addAtoms(row []string) error {
	v := &b.view
	switch {
	case b.files != nil:
		a, err := b.files.Atom(row)
		v.Atoms, v.Bytes = append(v.Atoms, a), v.Bytes+a.Size
		return err
	case len(v.Keys) > 0:
		v.Atoms = append(v.Atoms, placeholderAtoms()...)
	}
	if b.samples == nil {
		return nil
	}
	return b.samples.add(v, b.rows, row)
}

// endsBefore reports whether a row belongs to the next batch.
func (b *rowBatcher) endsBefore(row []string, size int64) bool {
	if b.column >= 0 {
		return row[b.column] != b.group
	}
	s := b.split
	isFull := s.BatchSize > 0 && len(b.view.Keys) >= s.BatchSize
	tooLarge := s.MaxBytes > 0 && b.valueBytes+size > int64(s.MaxBytes)
	return isFull || tooLarge
}

// beginGroup rejects a group that has appeared before: its tasks would each see a part, and take it for the whole.
func (b *rowBatcher) beginGroup(row []string) error {
	if b.column < 0 {
		return nil
	}
	b.group = row[b.column]
	sum := maphash.String(b.seed, b.group)
	if _, seen := b.groups[sum]; seen {
		return sheaf.Invalid.Errorf("the rows of group %q are not consecutive: row %d continues it", b.group, b.rows).
			WithField("split.group_by").WithHintf("sort the rows by %q", b.split.GroupBy)
	}
	b.groups[sum] = struct{}{}
	return nil
}

// flush emits the open batch, if there is one.
func (b *rowBatcher) flush() error {
	if len(b.view.Keys) == 0 {
		return nil
	}
	return b.emit(b.view.Keys[0])
}

// emit passes the view on as the next shard, and empties it.
func (b *rowBatcher) emit(key string) error {
	v := &b.view
	v.Index, v.Key = b.stats.Partitions, key
	b.stats.Add(v)
	err := b.sink(v)
	v.Atoms, v.Keys, v.Ends = v.Atoms[:b.inputs], v.Keys[:0], v.Ends[:0]
	b.valueBytes, b.keyBytes, v.Bytes = 0, 0, b.inputBytes
	return err
}
