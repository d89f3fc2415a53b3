package result

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
)

// streams are the names of the logs.
var streams = [2]string{"stdout", "stderr"}

// reduceLogs are the names of the reduce's logs.
var reduceLogs = [2]string{"reduce.stdout", "reduce.stderr"}

// tableName is the file about all partitions that replaces a directory for each.
const tableName = "partitions.jsonl"

// outcomesName is the file that [Source.Table] writes.
const outcomesName = "results.csv"

// row describes a partition in that file. Its logs are ranges of the combined ones.
type row struct {
	Partition     int    `json:"partition"`
	Attempt       uint32 `json:"attempt"`
	ExitCode      int    `json:"exit_code"`
	StdoutOffset  int64  `json:"stdout_offset"`
	StdoutSize    int64  `json:"stdout_size"`
	StdoutMissing int64  `json:"stdout_missing,omitempty"`
	StderrOffset  int64  `json:"stderr_offset"`
	StderrSize    int64  `json:"stderr_size"`
	StderrMissing int64  `json:"stderr_missing,omitempty"`
}

// writePartitions writes each partition's logs and exit code, and the combined logs.
func (w *writer) writePartitions(ctx context.Context) (err error) {
	if w.src.Partitions == nil {
		return w.writeOutcomes()
	}
	var combined [2]*sink
	for i, name := range streams {
		s, err := newSink(w.root, name, 64<<10)
		if err != nil {
			return err
		}
		defer s.f.Close()
		combined[i] = s
	}
	var missing [2]int64
	var table *sink
	var dirs *partitionDirs
	if w.src.Flat == nil {
		if dirs, err = w.newPartitionDirs(ctx); err == nil {
			defer func() { err = cmp.Or(err, dirs.wait()) }()
		}
	} else if table, err = newSink(w.root, tableName, 64<<10); err == nil {
		defer table.f.Close()
	}
	if err != nil {
		return err
	}
	last := -1
	buf := make([]byte, 64<<10)
	for p, err := range w.src.Partitions {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil && p.Index <= last {
			err = fmt.Errorf("partition %d came after %d", p.Index, last)
		}
		switch {
		case err != nil:
		case table != nil:
			err = addRow(table, p, combined, buf)
		default:
			err = dirs.add(p, combined, buf)
		}
		if err != nil {
			return fmt.Errorf("write logs of partitions: %w", err)
		}
		last = p.Index
		for i := range missing {
			missing[i] += p.Missing[i]
		}
	}
	for i, name := range streams {
		if err := w.closeAndList(combined[i], name, missing[i]); err != nil {
			return err
		}
	}
	if err := w.writeOutcomes(); err != nil {
		return err
	}
	if table != nil {
		return w.closeAndList(table, tableName, 0)
	}
	return nil
}

func (w *writer) writeOutcomes() error {
	if w.src.Table == nil {
		return nil
	}
	outcomes, err := newSink(w.root, outcomesName, 0)
	if err != nil {
		return err
	}
	defer outcomes.f.Close()
	return cmp.Or(w.src.Table(outcomes), w.closeAndList(outcomes, outcomesName, 0))
}

// writeReduceLogs writes the logs of the reduce.
func (w *writer) writeReduceLogs(ctx context.Context) error {
	if w.src.Reduce == nil {
		return nil
	}
	for i, name := range reduceLogs {
		s, err := newSink(w.root, name, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(w.src.Reduce(ctx, s, i == 1), w.closeAndList(s, name, 0)); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
	}
	return nil
}

// closeAndList closes a file and lists it.
func (w *writer) closeAndList(s *sink, name string, missing int64) error {
	e, err := s.finish()
	e.Missing = missing
	if err = errors.Join(err, s.f.Close()); err != nil {
		return err
	}
	return w.list.add(name, e, nil)
}

// addRow appends a partition's logs to the combined ones, and a row to the file about all partitions.
func addRow(table *sink, p Partition, combined [2]*sink, buf []byte) error {
	from := [2]int64{combined[0].size, combined[1].size}
	for i, log := range []io.Reader{p.Stdout, p.Stderr} {
		if log == nil {
			continue
		}
		if _, err := io.CopyBuffer(struct{ io.Writer }{combined[i]}, struct{ io.Reader }{log}, buf); err != nil {
			return fmt.Errorf("%s of partition %d: %w", streams[i], p.Index, err)
		}
	}
	return json.NewEncoder(table).Encode(row{
		Partition: p.Index, Attempt: p.Attempt, ExitCode: p.ExitCode,
		StdoutOffset: from[0], StdoutSize: combined[0].size - from[0], StdoutMissing: p.Missing[0],
		StderrOffset: from[1], StderrSize: combined[1].size - from[1], StderrMissing: p.Missing[1],
	})
}

// sink is a file that is hashed while it is written.
type sink struct {
	f    *os.File
	buf  *bufio.Writer // nil if there are only a few writes
	sum  hash.Hash
	size int64
}

func newSink(root *os.Root, name string, buffer int) (*sink, error) {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o666)
	if err != nil {
		return nil, err
	}
	s := &sink{f: f, sum: sha256.New()}
	if buffer > 0 {
		s.buf = bufio.NewWriterSize(f, buffer)
	}
	return s, nil
}

// Write appends to the file.
func (s *sink) Write(b []byte) (n int, err error) {
	s.sum.Write(b)
	s.size += int64(len(b))
	if s.buf != nil {
		return s.buf.Write(b)
	}
	return s.f.Write(b)
}

func (s *sink) finish() (entry, error) {
	var err error
	if s.buf != nil {
		err = s.buf.Flush()
	}
	return entry{Size: s.size, SHA256: hex.EncodeToString(s.sum.Sum(nil))}, err
}
