package result

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/tempfile"
	"github.com/sheaf-run/agent/sheaf"
)

// Upload is Write for the BareOutputs of a complete result, and a prefix in a bucket. The files pass through memory. It uploads those
// whose content or ETag differs from the previous manifest.json, deletes what only that lists and still has its ETag, and writes its own
// last. Before that it records what it is about to upload. So after an interruption the next call finds what is left to do.
func Upload(ctx context.Context, dest *bucket.Prefix, src Source) (Summary, error) {
	u := &uploader{dest: dest, w: &writer{src: src, prefetchSlots: make(chan struct{}, maxPrefetches)}, previous: map[string]*object{}}
	spool, err := tempfile.Create("")
	if err != nil {
		return Summary{}, err
	}
	defer spool.Close()
	if _, err := u.w.fillSpool(spool); err != nil {
		return Summary{}, err
	}
	for _, step := range []func(context.Context) error{
		u.checkLinks, u.readPrevious, u.readIntents, u.findIntact, u.writeIntents, u.uploadFiles, u.deleteOthers, u.writeList,
		u.deleteIntents,
	} {
		if err := step(ctx); err != nil {
			return u.w.sum, err
		}
	}
	return u.w.sum, nil
}

// uploader writes one prefix.
type uploader struct {
	dest *bucket.Prefix
	w    *writer // has the source, the merged manifest and the summary

	previous   map[string]*object   // what the previous manifest.json lists, and this result has not
	objects    []*object            // of this result, in the order of the merged manifest
	intents    map[string][]*intent // by name: what interrupted calls were about to upload
	hasIntents bool                 // their object exists
	mu         sync.Mutex           // for the summary
}

// object is what manifest.json says about the content of an object.
type object struct {
	etag, sha256, parts string
	size                int64
	isIntact            bool // the listing has it with that ETag and size
}

// checkLinks fails before anything is written if the result has a link.
func (u *uploader) checkLinks(context.Context) error {
	return u.w.eachLine(func(l *output.Line) error {
		if l.Link == "" {
			return nil
		}
		return sheaf.Invalid.Errorf("%q of output %q is a link, which a bucket cannot store", output.Clip(l.Path), l.Output).
			WithHint("let the task copy its target")
	})
}

// readPrevious reads manifest.json. One that is not Sheaf's lists nothing.
func (u *uploader) readPrevious(ctx context.Context) error {
	_, err := u.dest.Read(ctx, listName, func(body io.Reader) error {
		lines := bufio.NewReaderSize(body, maxListLine)
		line, err := readListLine(lines)
		head, isList := parseHeader(line)
		for isList && err == nil {
			line, err = readListLine(lines)
			if name, e, ok := head.parseEntry(line); ok {
				u.previous[name] = &object{etag: e.ETag, sha256: e.SHA256, parts: e.PartsSHA256, size: e.Size}
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	if err != nil && sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	return nil
}

// findIntact compares the previous manifest and the intents with the objects.
func (u *uploader) findIntact(ctx context.Context) error {
	if len(u.previous)+len(u.intents) == 0 {
		return nil
	}
	return u.dest.List(ctx, func(name, etag string, size int64) {
		o := u.previous[name]
		if o != nil {
			o.isIntact = o.has(etag, size)
		}
		for _, in := range u.intents[name] {
			if in.Size == size && (o == nil || !o.isIntact) {
				in.etag = etag
			}
		}
	})
}

// isKept reports whether an object of the previous manifest, which may be nil, need not be uploaded again.
func (o *object) isKept(next *object) bool {
	return o != nil && o.isIntact && o.parts == next.parts && (o.parts != "" || o.sha256 == next.sha256)
}

func (o *object) has(etag string, size int64) bool { return o.etag == etag && o.size == size }

func (u *uploader) uploadFiles(ctx context.Context) error {
	group := bucket.NewLimiter().NewGroup(ctx)
	err := u.w.eachLine(func(l *output.Line) error {
		name := u.w.destPath(&l.File, l.Path)
		o, err := describe(l)
		if err != nil {
			return err
		}
		old := u.previous[name]
		delete(u.previous, name)
		delete(u.intents, name)
		if old.isKept(o) {
			u.objects = append(u.objects, old)
			u.count(l, true)
			return nil
		}
		u.objects = append(u.objects, o)
		group.Go(l.Size, func() error { return u.uploadFile(ctx, name, l, o) })
		return nil
	})
	return errors.Join(err, group.Wait())
}

// describe returns what the merged manifest says about the content of a file.
func describe(l *output.Line) (*object, error) {
	o, sum, isWhole := &object{size: l.Size}, sha256.New(), l.Count == 1
	err := l.Each(func(p sheaf.Part) error {
		o.sha256, isWhole = p.SHA256, isWhole && p.Offset == 0 && !p.Newline
		_, err := fmt.Fprintln(sum, p.SHA256, p.Size, p.Offset, p.Newline)
		return err
	})
	if !isWhole {
		o.parts = hex.EncodeToString(sum.Sum(nil))
	}
	return o, err
}

func (u *uploader) uploadFile(ctx context.Context, name string, l *output.Line, o *object) (err error) {
	var copying sync.WaitGroup
	o.etag, err = u.dest.Put(ctx, bucket.Object{Name: name, Size: l.Size, Open: func() (io.ReadCloser, error) {
		copying.Wait() // for that of an earlier attempt, whose reader is closed
		r, w := io.Pipe()
		copying.Go(func() {
			c := &fileCopy{w: u.w, line: l, buf: make([]byte, min(l.Size, 256<<10)), upload: w}
			var err error
			o.sha256, err = c.run(ctx)
			w.CloseWithError(err) // the object appears only after its reader has seen the end
		})
		return r, nil
	}})
	copying.Wait()
	if err == nil {
		u.count(l, false)
	}
	return err
}

func (u *uploader) count(l *output.Line, wasKept bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	sum := &u.w.sum
	sum.Files, sum.Bytes = sum.Files+1, sum.Bytes+l.Size
	if wasKept {
		sum.Kept++
	} else {
		sum.Fetched += l.Size
	}
	if u.w.src.Progress != nil {
		u.w.src.Progress(*sum)
	}
}

func (u *uploader) deleteOthers(ctx context.Context) error {
	group := bucket.NewLimiter().NewGroup(ctx)
	for name, o := range u.previous {
		if o.isIntact {
			group.Go(0, func() error {
				_, err := u.dest.Delete(ctx, name, o.has)
				return err
			})
		}
	}
	for name, intents := range u.intents {
		group.Go(0, func() error { return u.deleteOrphan(ctx, name, intents) })
	}
	return group.Wait()
}

func (u *uploader) writeList(ctx context.Context) error {
	f, err := tempfile.Create("")
	if err != nil {
		return err
	}
	defer f.Close()
	list, err := beginList(f, header{Run: u.w.src.Run, BareOutputs: u.w.src.BareOutputs})
	if err != nil {
		return err
	}
	objects := u.objects
	err = u.w.eachLine(func(l *output.Line) error {
		o := objects[0]
		objects = objects[1:]
		return list.addOutput(u.w.destPath(&l.File, l.Path), entry{Size: o.size, SHA256: o.sha256, ETag: o.etag, PartsSHA256: o.parts}, l)
	})
	if err := errors.Join(err, list.finish()); err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	_, err = u.dest.Put(ctx, bucket.Object{Name: listName, Size: size,
		Open: func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(f, 0, size)), nil }})
	return err
}
