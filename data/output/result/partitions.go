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

// tableName is the file about all partitions that replaces a folder for each.
const tableName = "partitions.jsonl"

// outcomesName is the file that a [Table] writes.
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

// partitions writes each partition's logs and exit code, and the combined logs.
func (w *writer) partitions(ctx context.Context) (err error) {
	if w.src.Partitions == nil {
		return nil
	}
	var all [2]*sink
	for i, name := range streams {
		s, err := newSink(w.root, name, 64<<10)
		if err != nil {
			return err
		}
		defer s.f.Close()
		all[i] = s
	}
	var missing [2]int64
	var table *sink
	var each *folders
	if w.src.Flat == nil {
		if each, err = w.newFolders(ctx); err == nil {
			defer func() { err = cmp.Or(err, each.wait()) }()
		}
	} else if table, err = newSink(w.root, tableName, 64<<10); err == nil {
		defer table.f.Close()
	}
	if err != nil {
		return err
	}
	var outcomes *sink
	if w.src.Table != nil {
		if outcomes, err = newSink(w.root, outcomesName, 0); err != nil {
			return err
		}
		defer outcomes.f.Close()
		if err := w.src.Table.Begin(outcomes); err != nil {
			return err
		}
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
			err = addRow(table, p, all, buf)
		default:
			err = each.add(p, all, buf)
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
		if err := w.complete(all[i], name, missing[i]); err != nil {
			return err
		}
	}
	if outcomes != nil {
		if err := cmp.Or(w.src.Table.End(), w.complete(outcomes, outcomesName, 0)); err != nil {
			return err
		}
	}
	if table != nil {
		return w.complete(table, tableName, 0)
	}
	return nil
}

// reduce writes the logs of the reduce.
func (w *writer) reduce(ctx context.Context) error {
	if w.src.Reduce == nil {
		return nil
	}
	for i, name := range reduceLogs {
		s, err := newSink(w.root, name, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(w.src.Reduce(ctx, s, i == 1), w.complete(s, name, 0)); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
	}
	return nil
}

// complete closes a file and lists it.
func (w *writer) complete(s *sink, name string, missing int64) error {
	e, err := s.finish()
	e.Missing = missing
	if err = errors.Join(err, s.f.Close()); err != nil {
		return err
	}
	return w.list.add(name, e, nil)
}

// addRow appends a partition's logs to the combined ones, and a row to the file about all partitions.
func addRow(table *sink, p Partition, all [2]*sink, buf []byte) error {
	from := [2]int64{all[0].size, all[1].size}
	for i, log := range []io.Reader{p.Stdout, p.Stderr} {
		if log == nil {
			continue
		}
		if _, err := io.CopyBuffer(struct{ io.Writer }{all[i]}, struct{ io.Reader }{log}, buf); err != nil {
			return fmt.Errorf("%s of partition %d: %w", streams[i], p.Index, err)
		}
	}
	return json.NewEncoder(table).Encode(row{
		Partition: p.Index, Attempt: p.Attempt, ExitCode: p.ExitCode,
		StdoutOffset: from[0], StdoutSize: all[0].size - from[0], StdoutMissing: p.Missing[0],
		StderrOffset: from[1], StderrSize: all[1].size - from[1], StderrMissing: p.Missing[1],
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
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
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
