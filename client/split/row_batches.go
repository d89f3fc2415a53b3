package split

import (
	"slices"

	"github.com/sheaf-run/agent/data/rows"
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

	valueBytes, keyBytes int64 // of the open batch

	groupBy []int    // its columns
	group   []string // their values in the open batch
}

func newRowBatcher(job *sheaf.Job, whole *shard.View, sink func(*shard.View) error) *rowBatcher {
	s := job.Split
	b := &rowBatcher{split: s, sink: sink}
	for _, name := range s.GroupColumns() {
		b.groupBy, b.group = append(b.groupBy, slices.Index(s.Columns(), name)), append(b.group, "")
	}
	if s.Listed != nil {
		b.files = shard.NewListedFiles(job)
	} else {
		b.view, b.inputs = shard.View{Atoms: slices.Clone(whole.Atoms), Bytes: whole.Bytes}, len(whole.Atoms)
		b.inputBytes = whole.Bytes
	}
	return b
}

// add adds the next row, which has that key. The rows of a group follow each other.
func (b *rowBatcher) add(row rows.Row, key string) error {
	v := &b.view
	if !b.split.Batched() {
		if err := b.addAtoms(row); err != nil {
			return err
		}
		return b.emit(key)
	}
	var size int64
	for _, value := range row.Values {
		size += int64(len(value))
	}
	if b.endsBefore(row.Values, size) {
		if err := b.flush(); err != nil {
			return err
		}
	}
	for i, column := range b.groupBy {
		b.group[i] = row.Values[column]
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
func (b *rowBatcher) addAtoms(row rows.Row) error {
	v := &b.view
	switch {
	case b.files != nil:
		a, err := b.files.Atom(row.Values)
		v.Atoms, v.Bytes = append(v.Atoms, a), v.Bytes+a.Size
		return err
	case len(v.Keys) > 0:
		v.Atoms = append(v.Atoms, placeholderAtoms()...)
	}
	if v.Atoms = append(v.Atoms, row.Members...); b.samples == nil {
		return nil
	}
	return b.samples.add(v, row)
}

// endsBefore reports whether a row belongs to the next batch.
func (b *rowBatcher) endsBefore(row []string, size int64) bool {
	if b.groupBy != nil {
		return !slices.EqualFunc(b.groupBy, b.group, func(column int, value string) bool { return row[column] == value })
	}
	s := b.split
	isFull := s.BatchSize > 0 && len(b.view.Keys) >= s.BatchSize
	tooLarge := s.MaxBytes > 0 && b.valueBytes+size > int64(s.MaxBytes)
	return isFull || tooLarge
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
