package result

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime"
	"time"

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
	err     error
	done    chan struct{}
}

// outputs writes the outputs. It fetches files concurrently and lists them in the manifest's order.
func (w *writer) outputs(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	todo := make(chan *job)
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
			var at place
			defer at.leave()
			for j := range todo {
				if j.err = w.file(ctx, j, buf, &at); j.err != nil {
					return j.err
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

// file fetches one file, unless it is already there.
func (w *writer) file(ctx context.Context, j *job, buf []byte, at *place) error {
	if err := at.enter(w, path.Dir(j.name)); err != nil {
		return fmt.Errorf("make directory of %q: %w", j.name, err)
	}
	// An existing link is not followed: the rename replaces it.
	base := path.Base(j.name)
	old, oldErr := at.dir.Lstat(base)
	if oldErr == nil && old.IsDir() {
		if err := w.root.RemoveAll(j.name); err != nil {
			return err
		}
	}
	if done, err := w.taken(j, at.dir, oldErr != nil); done || err != nil {
		return err
	}
	if oldErr == nil && old.Mode().IsRegular() && old.Size() == j.line.Size {
		f, err := at.dir.Open(base)
		if err != nil {
			return err
		}
		c := &copying{w: w, line: j.line, buf: buf, there: f, left: old.Size()}
		j.sum, err = c.do(ctx)
		kept := err == nil && !c.missed
		if kept {
			err = attributes(at.dir, base, f, j.line, old.Mode().Perm())
		}
		f.Close()
		if kept {
			j.kept = true
			return err
		}
	}
	temp := tempName(j.line)
	f, err := w.partial.OpenFile(temp, os.O_RDWR|os.O_CREATE, 0o644)
	if errors.Is(err, fs.ErrPermission) { // an earlier attempt already made it read-only
		if err = w.partial.Remove(temp); err == nil {
			f, err = w.partial.OpenFile(temp, os.O_RDWR|os.O_CREATE, 0o644)
		}
	}
	if err != nil {
		return err
	}
	var st os.FileInfo
	c := &copying{w: w, line: j.line, buf: buf, there: f, to: f}
	if st, err = f.Stat(); err == nil {
		c.left = st.Size()
		j.sum, err = c.do(ctx)
	}
	j.fetched = c.fetched
	if err == nil {
		err = attributes(w.partial, temp, f, j.line, st.Mode().Perm())
	}
	if err2 := f.Close(); err == nil {
		err = err2
	}
	if err == nil {
		err = w.root.Rename(partial+"/"+temp, j.name)
	}
	if err != nil {
		// Keep the data for the next attempt, unless it is wrong.
		if sheaf.ClassOf(err) == sheaf.Conflict {
			_ = w.partial.Remove(temp)
		}
		return fmt.Errorf("fetch %q of output %q: %w", output.Clip(j.line.Path), j.line.Output, err)
	}
	return nil
}

// attributes sets the mode and time of a complete file, the one with that name in dir. For 0644 it leaves the mode to the
// umask. Windows has no such modes.
func attributes(dir *os.Root, name string, f *os.File, l *output.Line, is fs.FileMode) error {
	mode := fs.FileMode(l.Mode)&fs.ModePerm | 0o400 // the owner must be able to read it to write the folder again
	if runtime.GOOS != "windows" && (mode != 0o644 || is&0o111 != 0) {
		if err := f.Chmod(mode); err != nil {
			return err
		}
	}
	if !l.Modified.IsZero() {
		_ = dir.Chtimes(name, time.Time{}, l.Modified) // some file systems do not store times
	}
	return nil
}

// tempName returns the name of an incomplete file. It is the same for each attempt, so that the next one can resume.
func tempName(l *output.Line) string {
	h := sha256.New()
	_, _ = fmt.Fprintf(h, "%s/%s\n%d %d %s", l.Output, l.Path, l.Size, l.Count, l.SHA256)
	return hex.EncodeToString(h.Sum(nil)[:16])
}
