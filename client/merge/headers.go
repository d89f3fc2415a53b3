package merge

import (
	"context"
	"fmt"
	"io"
	"iter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/merge"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// Clients record the header of each file in an output with a header. If the run reused outputs of a run without one, or with
// fewer lines, the merge reads the beginning and the end of these files. It also does if the header depends on the dialect, which
// a node of an older version may have misread. If an output states no header, the merge reads the top of those tables that are
// compressed or begin with comments.

const (
	// maxHeaderReads is how many files are read concurrently, to hide the round trips to their nodes.
	maxHeaderReads = 16
	// headerBatch bounds the files of the partitions that wait for headers.
	headerBatch = 4096
)

// withHeaders adds missing headers to the files of partitions. headers has the number of lines by output, or 0 if only its tables
// need their first line.
func (m *Merge) withHeaders(ctx context.Context, headers map[string]int,
	recorded iter.Seq2[merge.Partition, error]) iter.Seq2[merge.Partition, error] {
	return func(yield func(merge.Partition, error) bool) {
		var waiting []merge.Partition
		files := 0
		flush := func() bool {
			if err := m.readHeaders(ctx, headers, waiting); err != nil {
				yield(merge.Partition{}, err)
				return false
			}
			for _, p := range waiting {
				if !yield(p, nil) {
					return false
				}
			}
			clear(waiting)
			waiting, files = waiting[:0], 0
			return true
		}
		for p, err := range recorded {
			if err != nil {
				yield(p, err)
				return
			}
			waiting = append(waiting, p)
			files += 1 + len(p.Files)
			if files >= headerBatch && !flush() {
				return
			}
		}
		flush()
	}
}

func (m *Merge) readHeaders(ctx context.Context, headers map[string]int, partitions []merge.Partition) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxHeaderReads)
	for k := range partitions {
		p := &partitions[k]
		p.Tops = make([]merge.Top, len(p.Files))
		for i := range p.Files {
			f := &p.Files[i]
			lines, isListed := headers[f.Output]
			checksTables := isListed && lines == 0
			if checksTables && output.HasRows(f.Path) {
				lines = 1
			}
			recorded := *f // a copy, because TrimHeader changes it
			isMissing := lines > 0 && !output.TrimHeader(&recorded, lines)
			if !isMissing && (!checksTables || !needsTop(&recorded)) {
				continue
			}
			g.Go(func() (err error) {
				read := m.rangeReader(ctx, f, sheaf.Part{Partition: p.Index, Attempt: p.Attempt, Node: p.Node})
				if isMissing {
					err = readHeader(f, lines, read)
				}
				if err == nil && checksTables && needsTop(f) {
					p.Tops[i], err = readTop(ctx, f.Size, read)
				}
				if err != nil {
					return fmt.Errorf("read the header of %q in the output of partition %d (attempt %d, node %s): %w",
						output.Clip(f.Path), p.Index, p.Attempt, p.Node, err)
				}
				return nil
			})
		}
	}
	return g.Wait()
}

// readHeader reads a file's header, and whether its last line is terminated.
func readHeader(f *sheaf.File, lines int, read func(offset, length int64) ([]byte, error)) error {
	head, err := read(0, min(f.Size, output.MaxHeader))
	if err != nil {
		return err
	}
	tail, err := read(max(f.Size-output.TailSize, 0), min(f.Size, output.TailSize))
	if err != nil {
		return err
	}
	f.Header = output.Header(head, f.Size, lines, f.Path)
	f.NoNewline = output.LacksNewline(f.Header, tail)
	return nil
}

// rangeReader returns a function that reads a range of a partition's file. It retries while the file's node is unreachable.
func (m *Merge) rangeReader(ctx context.Context, f *sheaf.File, p sheaf.Part) func(offset, length int64) ([]byte, error) {
	read := func(offset, length int64) ([]byte, error) {
		r, err := m.openFile(ctx, f, p, offset, length)
		if err != nil {
			return nil, err
		}
		defer func() { _ = r.Close() }() // only read
		b := make([]byte, length)
		_, err = io.ReadFull(r, b)
		return b, err
	}
	var since time.Time
	return func(offset, length int64) ([]byte, error) {
		for {
			b, err := read(offset, length)
			if err == nil || ctx.Err() != nil || !mayBecomeAvailable(&since) {
				return b, err
			}
			if err := wait.Sleep(ctx, retryDelay); err != nil {
				return nil, err
			}
		}
	}
}
