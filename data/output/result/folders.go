package result

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strconv"

	"golang.org/x/sync/errgroup"
)

// smallLog is the size of the longest log that waits in memory for its file, in bytes.
const smallLog = 32 << 10

// folders writes a folder for each partition. Creating its files takes far longer than reading their content, so small
// ones are created concurrently.
type folders struct {
	w       *writer
	parent  *os.Root
	ctx     context.Context // ends at the first error
	todo    chan *folder
	workers *errgroup.Group
}

// folder has the files of a partition that are not written yet.
type folder struct {
	name  string
	files map[string][]byte
}

// newFolders starts the workers. The caller must call wait.
func (w *writer) newFolders(ctx context.Context) (*folders, error) {
	if err := w.makeDir(partitionsDir); err != nil {
		return nil, err
	}
	parent, err := w.root.OpenRoot(partitionsDir)
	if err != nil {
		return nil, err
	}
	f := &folders{w: w, parent: parent, todo: make(chan *folder, ahead)}
	f.workers, f.ctx = errgroup.WithContext(ctx)
	for range Workers {
		f.workers.Go(func() error {
			for x := range f.todo {
				if err := f.create(x); err != nil {
					return fmt.Errorf("partitions/%s: %w", x.name, err)
				}
			}
			return nil
		})
	}
	return f, nil
}

// wait returns when all files are written.
func (f *folders) wait() error {
	close(f.todo)
	return cmp.Or(f.workers.Wait(), f.parent.Close())
}

func (f *folders) create(x *folder) error {
	if err := ownDir(f.parent, x.name); err != nil {
		return err
	}
	dir, err := f.parent.OpenRoot(x.name)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	for name, content := range x.files {
		file, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|unpolled, 0o644)
		if err != nil {
			return err
		}
		if len(content) > 0 {
			_, err = file.Write(content)
		}
		if err := cmp.Or(err, file.Close()); err != nil {
			return err
		}
	}
	return nil
}

// add lists the files of a partition, and appends its logs to the combined ones.
func (f *folders) add(p Partition, all [2]*sink, buf []byte) error {
	x := &folder{name: strconv.Itoa(p.Index), files: map[string][]byte{}}
	for i, from := range []io.Reader{p.Stdout, p.Stderr} {
		if from == nil {
			from = bytes.NewReader(nil)
		}
		e, err := f.log(x, streams[i], io.TeeReader(from, all[i]), buf)
		if err != nil {
			return fmt.Errorf("partitions/%s/%s: %w", x.name, streams[i], err)
		}
		e.Missing = p.Missing[i]
		if err := f.list(x, streams[i], e, p); err != nil {
			return err
		}
	}
	if err := f.list(x, "exit_code", x.hold("exit_code", []byte(strconv.Itoa(p.ExitCode)+"\n")), p); err != nil {
		return err
	}
	select {
	case f.todo <- x:
		return nil
	case <-f.ctx.Done():
		return context.Cause(f.ctx)
	}
}

func (f *folders) list(x *folder, name string, e entry, p Partition) error {
	e.of(p.Index, p.Attempt)
	return f.w.list.add("partitions/"+x.name+"/"+name, e, nil)
}

// log reads a log. It writes a long one to its file at once.
func (f *folders) log(x *folder, name string, from io.Reader, buf []byte) (entry, error) {
	begin, err := io.ReadAll(io.LimitReader(from, smallLog))
	if err != nil || len(begin) < smallLog {
		return x.hold(name, begin), err
	}
	if err := ownDir(f.parent, x.name); err != nil {
		return entry{}, err
	}
	own, err := newSink(f.parent, x.name+"/"+name, 0)
	if err != nil {
		return entry{}, err
	}
	_, err = io.CopyBuffer(own, struct{ io.Reader }{io.MultiReader(bytes.NewReader(begin), from)}, buf)
	e, unwritten := own.finish()
	return e, cmp.Or(err, unwritten, own.f.Close())
}

// hold keeps the content of a small file for a worker.
func (x *folder) hold(name string, content []byte) entry {
	x.files[name] = content
	sum := sha256.Sum256(content)
	return entry{Size: int64(len(content)), SHA256: hex.EncodeToString(sum[:])}
}
