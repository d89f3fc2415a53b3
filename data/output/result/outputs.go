package result

import (
	"cmp"
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"slices"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxInFlight limits the files that are being fetched or wait to be listed in order.
	maxInFlight = maxBatchParts
	// maxStalledAttempts is how many consecutive requests for a part may return no bytes before the download fails.
	maxStalledAttempts = 3
)

// download is a file to fetch.
type download struct {
	line    *output.Line
	name    string // path in the directory
	sum     string
	parts   string // see [entry.PartsSHA256]; only with a keeper
	reused  bool
	fetched int64 // bytes
	done    chan struct{}

	prefetched *transfer // of its only part; may be nil
}

// writeOutputs writes the outputs. It fetches files concurrently and lists them in the manifest's order.
func (w *writer) writeOutputs(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	todo := make(chan *download, maxInFlight)
	ordered := make(chan *download, maxInFlight)
	var links []*download
	g.Go(func() error {
		defer close(todo)
		defer close(ordered)
		var waiting []*download
		var next batch
		flush := func() error {
			b, downloads := next, waiting
			next, waiting = batch{}, nil
			g.Go(func() error { w.prefetch(ctx, b); return nil })
			for _, j := range downloads {
				if !send(ctx, ordered, j) || j.line.Link == "" && !send(ctx, todo, j) {
					return ctx.Err()
				}
			}
			return nil
		}
		err := w.eachLine(func(l *output.Line) error {
			j := &download{line: l, name: w.names.file(w.destPath(&l.File, l.Path)), done: make(chan struct{})}
			if l.Link != "" {
				links = append(links, j)
				close(j.done)
			}
			part, isWanted := w.findSmallPart(j)
			if j.prefetched, waiting = next.add(l.File, part, isWanted), append(waiting, j); next.isFull() {
				return flush()
			}
			return nil
		})
		if err != nil {
			return err
		}
		return flush()
	})
	for range Workers {
		g.Go(func() error {
			buf := make([]byte, 256<<10)
			var destDir *directory
			defer func() { destDir.close() }()
			for j := range todo {
				isKept, err := w.keeper.keepOutput(w.dest, j)
				if err = cmp.Or(ctx.Err(), err); err != nil {
					return err
				}
				if isKept {
					close(j.done)
					continue
				}
				if destDir, err = w.openParent(j.name, destDir); err != nil {
					return fmt.Errorf("create directory of %q: %w", j.name, err)
				}
				if err := w.fetchFile(ctx, j, buf, destDir); err != nil {
					return err
				}
				close(j.done)
			}
			return nil
		})
	}
	g.Go(func() error {
		for j := range ordered {
			select {
			case <-j.done:
			case <-ctx.Done():
				return ctx.Err()
			}
			if err := w.addToList(j); err != nil {
				return err
			}
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return err
	}
	for _, j := range links {
		if err := w.createLink(&j.line.File, j.name); err != nil {
			return err
		}
	}
	return nil
}

func send(ctx context.Context, to chan<- *download, j *download) bool {
	select {
	case to <- j:
		return true
	case <-ctx.Done():
		return false
	}
}

// findSmallPart returns the only part of a small file, and whether that should come in a batch: no file here may have its content.
func (w *writer) findSmallPart(j *download) (part sheaf.Part, isWanted bool) {
	if w.src.FetchSmall == nil || w.isResumed || j.line.Count != 1 || j.line.Size > smallPart {
		return part, false
	}
	if w.reuse {
		if old, err := w.dest.root.Lstat(j.name); err == nil && old.Size() == j.line.Size {
			return part, false
		}
	}
	err := j.line.Each(func(p sheaf.Part) error { part = p; return nil })
	return part, err == nil
}

func (w *writer) addToList(j *download) error {
	w.keeper.noteJoined(j)
	w.sum.Files++
	w.sum.Bytes += j.line.Size
	if j.reused {
		w.sum.Kept++
	} else {
		w.sum.Fetched += j.fetched
	}
	if w.src.Progress != nil {
		w.src.Progress(w.sum)
	}
	e := entry{Size: j.line.Size, SHA256: j.sum, Link: j.line.Link}
	if original := w.outputDir(j.line.Output) + "/" + j.line.Path; original != j.name {
		e.Original = original
		w.sum.Renamed++
	}
	return w.list.addOutput(j.name, e, j.line)
}

// eachLine reads the merged manifest.
func (w *writer) eachLine(fn func(*output.Line) error) error {
	return output.Lines(w.spool, w.spoolSize, func(l *output.Line) error {
		if err := checkFile(l); err != nil || slices.Contains(w.src.Omitted, l.Output) {
			return err
		}
		return fn(l)
	})
}

func checkFile(l *output.Line) error {
	if err := sheaf.CheckName("output", l.Output); err != nil {
		return err
	}
	if err := output.CheckPath(l.Path); err != nil {
		return err
	}
	if l.PartBytes != l.Size || l.Size < 0 {
		return fmt.Errorf("the parts of %q have %d of its %d bytes", output.Clip(l.Path), l.PartBytes, l.Size)
	}
	return nil
}
