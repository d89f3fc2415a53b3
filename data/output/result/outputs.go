package result

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// ahead is the most files that are being fetched or wait to be listed in order.
	ahead = 64
	// stubborn is how many times in a row a part is requested without receiving a byte, before the download fails.
	stubborn = 3
)

// job is a file to fetch.
type job struct {
	line    *output.Line
	name    string // path in the folder
	sum     string
	kept    bool
	fetched int64 // bytes
	done    chan struct{}
}

// outputs writes the outputs. It fetches files concurrently and lists them in the manifest's order.
func (w *writer) outputs(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	todo := make(chan *job, ahead)
	ordered := make(chan *job, ahead)
	var links []*job
	g.Go(func() error {
		defer close(todo)
		defer close(ordered)
		return w.manifest(func(l *output.Line) error {
			j := &job{line: l, name: w.names.file(w.inFolder(&l.File, l.Path)), done: make(chan struct{})}
			if l.Link != "" {
				links = append(links, j)
				close(j.done)
			}
			select {
			case ordered <- j:
			case <-ctx.Done():
				return ctx.Err()
			}
			if l.Link != "" {
				return nil
			}
			select {
			case todo <- j:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
	for range Workers {
		g.Go(func() error {
			buf := make([]byte, 256<<10)
			var at *directory
			defer func() { at.close() }()
			for j := range todo {
				err := ctx.Err()
				if err != nil {
					return err
				}
				if at, err = w.directoryOf(j.name, at); err != nil {
					return fmt.Errorf("make directory of %q: %w", j.name, err)
				}
				if err := w.file(ctx, j, buf, at); err != nil {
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
			if err := w.listed(j); err != nil {
				return err
			}
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return err
	}
	for _, j := range links {
		if err := w.link(&j.line.File, j.name); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) listed(j *job) error {
	w.sum.Files++
	w.sum.Bytes += j.line.Size
	if j.kept {
		w.sum.Kept++
	} else {
		w.sum.Fetched += j.fetched
	}
	if w.src.Progress != nil {
		w.src.Progress(w.sum)
	}
	e := entry{Size: j.line.Size, SHA256: j.sum, Link: j.line.Link}
	if original := "outputs/" + j.line.Output + "/" + j.line.Path; original != j.name {
		e.Original = original
		w.sum.Renamed++
	}
	if j.line.Count > 1 {
		return w.list.add(j.name, e, j.line.Each)
	}
	if err := j.line.Each(func(p sheaf.Part) error { e.of(p.Partition, p.Attempt); return nil }); err != nil {
		return err
	}
	return w.list.add(j.name, e, nil)
}

// manifest reads the merged manifest.
func (w *writer) manifest(fn func(*output.Line) error) error {
	return output.Lines(w.spool, w.spooled, func(l *output.Line) error {
		if err := checkFile(l); err != nil {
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
