package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/sheaf"
)

// progressEvery is the interval between progress messages of a long download.
const progressEvery = 10 * time.Second

// download writes a run's result to a directory.
func (e *env) download(ctx context.Context, c *api.Client, run, dir string, o downloadOptions) error {
	s, _, err := c.Summary(ctx, run, api.Read{})
	if err != nil {
		return err
	}
	id := string(s.ID)
	// The streams end with this context, even if nobody has read them to the end.
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	manifest, err := manifestOf(ctx, c, id, o)
	if err != nil {
		return err
	}
	defer manifest.Close()
	var lostLogs sheaf.Ranges
	src := result.Source{
		Run: s.ID, Manifest: manifest, Incomplete: o.partial || s.Status != sheaf.RunSucceeded, NoneSucceeded: s.Partitions.Succeeded == 0,
		Fetch: func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
			return c.File(ctx, id, p, f.Output, pathOf(f, p), offset)
		},
		Partitions: partitionsOf(ctx, c, id, o.partitions, &lostLogs),
	}
	e.fromHere(&src)
	if o.partitions == nil && reduceEnded(s) {
		src.Reduce = e.copyReduceLog(c, s)
	}
	table, err := newTable(ctx, c, s.ID, o.partitions)
	if err != nil {
		return err
	}
	if table != nil {
		defer table.stop()
		src.Partitions, src.Table = table.following(src.Partitions), table
	}
	if !o.partial {
		src.SHA256 = s.ResultSHA
	}
	if o.flat {
		if src.Flat, err = unmergedOutputs(ctx, c, id, o.partial); err != nil {
			return err
		}
	}
	said := time.Now()
	src.Progress = func(p result.Summary) {
		if time.Since(said) > progressEvery {
			said = time.Now()
			e.hint("%s, %s", counted(int(p.Files), "file"), humanize.IBytes(uint64(p.Bytes)))
		}
	}
	sum, err := result.Write(ctx, dir, src)
	e.reportEarlier(dir, sum)
	if errors.Is(err, context.Canceled) {
		return &outcome{code: exitInterrupts, text: "interrupted: run the same command again to continue"}
	}
	if err != nil {
		var said *sheaf.Error
		if errors.As(err, &said) && said.Hint == "" && !o.partial && (said.Class == sheaf.NotFound || s.Unreached > 0) {
			said.Hint = fmt.Sprintf("`agent job retry -lost %s` makes lost outputs again", e.named(s.ID))
		}
		return fmt.Errorf("write result to %s: %w", dir, err)
	}
	if sum.Renamed > 0 && src.Flat == nil {
		e.hint("%s renamed, because this system cannot store all names: manifest.json has the original ones",
			counted(int(sum.Renamed), "file"))
	}
	if len(lostLogs) > 0 {
		e.warn(fmt.Sprintf("the logs of %s are missing (%s): the nodes that kept them are unavailable",
			counted(lostLogs.Len(), "failed partition"), shorten(lostLogs.String(), 60)))
	}
	if sum.Unlinked > 0 {
		e.warn(counted(int(sum.Unlinked), "link") +
			" missing: this system or your rights do not allow symbolic links; manifest.json lists them")
	}
	e.hint("%s: %s of output, %s, plus the logs", dir, counted(int(sum.Files), "file"), humanize.IBytes(uint64(sum.Bytes)))
	return nil
}

// pathOf returns the path of a part in the partition's output.
func pathOf(f sheaf.File, p sheaf.Part) string { return cmp.Or(p.Path, f.Path) }

// fromHere lets a result take its files from an agent in this process, if there is one.
func (e *env) fromHere(src *result.Source) {
	if e.local == nil {
		return
	}
	src.Local = func(f sheaf.File, p sheaf.Part) (*os.File, error) {
		return e.local(src.Run, p.Partition, p.Attempt, f.Output, pathOf(f, p))
	}
	fetch := src.Fetch
	src.Fetch = func(ctx context.Context, f sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
		r, err := p.Open(offset, 0, func(offset, _ int64) (io.ReadCloser, error) {
			file, err := src.Local(f, p)
			if err != nil {
				return nil, err
			}
			_, err = file.Seek(offset, io.SeekStart)
			return file, err
		})
		if err != nil { // the agent says what is wrong
			return fetch(ctx, f, p, offset)
		}
		return r, nil
	}
}

// unmergedOutputs returns a function that reports whether the result has a folder per partition for an output.
func unmergedOutputs(ctx context.Context, c *api.Client, run string, partial bool) (func(output string) bool, error) {
	if partial {
		return func(string) bool { return true }, nil
	}
	got, _, err := c.Run(ctx, run, api.Read{})
	if err != nil {
		return nil, err
	}
	return func(output string) bool {
		return slices.ContainsFunc(got.Job.Outputs, func(o sheaf.Output) bool { return o.Name == output && o.Merge == sheaf.MergeNone })
	}, nil
}

// manifestOf returns the merged manifest, byte for byte as it was sealed. For a partial result, it combines the
// partitions' own manifests, with each partition's files in a directory named after its number.
func manifestOf(ctx context.Context, c *api.Client, run string, o downloadOptions) (io.ReadCloser, error) {
	if !o.partial {
		return c.ResultManifest(ctx, run)
	}
	r, w := io.Pipe()
	go func() {
		w.CloseWithError(unmerged(ctx, c, run, o, func(files []sheaf.File) error {
			var lines []byte
			for _, f := range files {
				lines = append(f.AppendJSON(lines), '\n')
			}
			_, err := w.Write(lines)
			return err
		}))
	}()
	return r, nil
}

// unmerged passes each partition's files to each, with paths in a directory named after the partition's number.
func unmerged(ctx context.Context, c *api.Client, run string, o downloadOptions, each func([]sheaf.File) error) error {
	return c.Records(ctx, run, o.partitions, false, func(r api.Record) error {
		for i, f := range r.Files {
			part := sheaf.Part{Partition: r.Partition, Attempt: r.Attempt, Path: f.Path, Size: f.Size, SHA256: f.SHA256}
			r.Files[i].Path = fmt.Sprintf("%d/%s", r.Partition, f.Path)
			r.Files[i].Parts = []sheaf.Part{part}
		}
		return each(r.Files)
	})
}

// partitionsOf streams the partitions' logs and exit codes. It passes on records with long logs in pieces as they
// arrive, stdout first. It adds the partitions whose logs are lost to lost.
func partitionsOf(ctx context.Context, c *api.Client, run string, of sheaf.Ranges, lost *sheaf.Ranges) iter.Seq2[result.Partition, error] {
	return func(yield func(result.Partition, error) bool) {
		ctx, stop := context.WithCancel(ctx)
		pieces := make(chan api.Record)
		failed := make(chan error, 1)
		go func() {
			defer close(pieces)
			failed <- c.Records(ctx, run, of, true, func(r api.Record) error {
				select {
				case pieces <- r:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			})
		}()
		defer func() {
			stop()
			for range pieces {
			}
		}()
		for first := range pieces {
			if n := len(*lost); first.LogsLost && n > 0 && (*lost)[n-1].Last == first.Partition-1 {
				(*lost)[n-1].Last++
			} else if first.LogsLost {
				*lost = append(*lost, sheaf.Range{First: first.Partition, Last: first.Partition})
			}
			rec := &recordReader{pieces: pieces, out: first.Stdout, err: first.Stderr, more: first.More}
			p := result.Partition{Index: first.Partition, Attempt: first.Attempt, ExitCode: first.ExitCode, Stdout: stdoutOf{rec},
				Stderr:  stderrOf{rec},
				Missing: [2]int64{first.StdoutMissing, first.StderrMissing}}
			if !yield(p, nil) {
				return
			}
			rec.skip()
		}
		if err := <-failed; err != nil {
			yield(result.Partition{}, err)
		}
	}
}

// recordReader returns a record's logs as they arrive. Stdout is read before stderr; stderr that arrives in the
// meantime is buffered.
type recordReader struct {
	pieces   <-chan api.Record
	out, err []byte
	more     bool
}

func (r *recordReader) next() bool {
	if !r.more {
		return false
	}
	p, ok := <-r.pieces
	if !ok {
		r.more = false
		return false
	}
	r.out, r.err, r.more = append(r.out, p.Stdout...), append(r.err, p.Stderr...), p.More
	return true
}

func (r *recordReader) skip() {
	for r.next() {
		r.out, r.err = nil, nil
	}
}

func (r *recordReader) read(b []byte, from *[]byte) (int, error) {
	for len(*from) == 0 {
		if !r.next() {
			return 0, io.EOF
		}
	}
	n := copy(b, *from)
	*from = (*from)[n:]
	return n, nil
}

type stdoutOf struct{ *recordReader }

func (s stdoutOf) Read(b []byte) (int, error) { return s.read(b, &s.out) }

type stderrOf struct{ *recordReader }

func (s stderrOf) Read(b []byte) (int, error) { return s.read(b, &s.err) }
