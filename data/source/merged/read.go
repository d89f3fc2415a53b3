package merged

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"time"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// Open opens a file. Its parts are read from their own locations.
func (s *Source) Open(ctx context.Context, rel, identity string) (source.File, error) {
	meta, e, err := s.lookup(ctx, rel)
	if err == nil {
		err = source.CheckFile(e, identity, "run the job again")
	}
	if err != nil {
		return nil, err
	}
	return &file{ctx: ctx, open: s.cfg.Open, fetchShared: s.cfg.FetchShared, corrupt: s.cfg.Corrupt, meta: meta, entry: e}, nil
}

// OpenStored opens a file that this node stores as a whole, with the mode and the time of its entry. It returns nil for any other, and
// after an error, which Open then reports.
func (s *Source) OpenStored(ctx context.Context, rel, identity string) *intact.File {
	meta, e, err := s.lookup(ctx, rel)
	if err != nil || s.cfg.OpenStored == nil || source.CheckFile(e, identity, "") != nil || len(meta.Parts) != 1 {
		return nil
	}
	f := s.cfg.OpenStored(ctx, meta, meta.Parts[0])
	if f == nil {
		return nil
	}
	if f.Mode = 0o644; e.Exec {
		f.Mode = 0o755
	}
	if e.MTime != 0 {
		f.Modified = time.Unix(0, e.MTime)
	}
	return f
}

// file is an open file of a result.
type file struct {
	ctx         context.Context // of Open, since Read has none
	open        OpenFunc
	fetchShared FetchSharedFunc
	corrupt     func(ctx context.Context, f *sheaf.File, p sheaf.Part) error
	meta        *sheaf.File
	entry       sheaf.Entry

	next      int           // index of the next part
	body      io.ReadCloser // the current part; nil between parts
	sum       hash.Hash     // hash of the data read from the current part
	remaining int64         // bytes left of the current part
}

func (f *file) Entry() sheaf.Entry { return f.entry }

// Host returns nil: the file is not a local file.
func (*file) Host() *os.File { return nil }

// Check always succeeds: a result never changes, and Read verifies each part.
func (*file) Check() error { return nil }

func (f *file) Read(b []byte) (int, error) {
	for {
		if f.body == nil {
			if f.next == len(f.meta.Parts) {
				return 0, io.EOF
			}
			p := f.meta.Parts[f.next]
			body, err := f.open(f.ctx, f.meta, p, 0, 0)
			if err != nil {
				return 0, f.wrapError(p, err)
			}
			f.body, f.sum, f.remaining = body, f.meta.Hash(p), p.Size
			f.next++
		}
		if len(b) == 0 {
			return 0, nil
		}
		p := f.meta.Parts[f.next-1]
		n, err := f.body.Read(b)
		f.sum.Write(b[:n])
		f.remaining -= int64(n)
		if f.remaining < 0 {
			return 0, f.corruptError(p)
		}
		switch {
		case errors.Is(err, io.EOF):
			if got := hex.EncodeToString(f.sum.Sum(nil)); f.remaining != 0 || got != p.SHA256 {
				return 0, f.corruptError(p)
			}
			err = f.closePart()
		case err != nil:
			err = f.wrapError(p, err)
		}
		if n > 0 || err != nil {
			return n, err
		}
	}
}

// FetchShared writes and verifies the whole file with the help of its other readers.
func (f *file) FetchShared(ctx context.Context, to *os.File) error {
	if f.fetchShared == nil {
		return errors.ErrUnsupported
	}
	return f.fetchShared(ctx, f.meta, to, func(content io.Reader) error {
		for _, p := range f.meta.Parts {
			sum := f.meta.Hash(p)
			if _, err := io.CopyN(sum, content, p.Size); err != nil {
				return err
			}
			if hex.EncodeToString(sum.Sum(nil)) != p.SHA256 {
				return errors.New("a node has sent a corrupt block") // it may be any peer, so the holder is not blamed
			}
		}
		return nil
	})
}

func (f *file) wrapError(p sheaf.Part, err error) error {
	return fmt.Errorf("read %q, from partition %d: %w", f.entry.Path, p.Partition, err)
}

func (f *file) corruptError(p sheaf.Part) error {
	if f.corrupt != nil {
		return f.corrupt(f.ctx, f.meta, p)
	}
	return sheaf.Unavailable.Errorf("%q is corrupt: the output of partition %d differs from the committed one", f.meta.Path, p.Partition)
}

func (f *file) closePart() error {
	if f.body == nil {
		return nil
	}
	err := f.body.Close()
	f.body = nil
	return err
}

// ReadAt reads a range. It verifies only parts that it reads completely.
func (f *file) ReadAt(b []byte, off int64) (int, error) {
	if off < 0 || off >= f.meta.Size {
		if len(b) == 0 && off >= 0 {
			return 0, nil
		}
		return 0, io.EOF
	}
	n := 0
	for _, p := range f.meta.Parts {
		if off >= p.Size {
			off -= p.Size
			continue
		}
		want := min(int64(len(b)-n), p.Size-off)
		if want == 0 {
			break
		}
		m, err := f.readPart(p, b[n:n+int(want)], off)
		n += m
		if err != nil {
			return n, f.wrapError(p, err)
		}
		off = 0
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) readPart(p sheaf.Part, b []byte, off int64) (int, error) {
	body, err := f.open(f.ctx, f.meta, p, off, int64(len(b)))
	if err != nil {
		return 0, err
	}
	defer func() { _ = body.Close() }() // only read
	return io.ReadFull(body, b)
}

func (f *file) Close() error { return f.closePart() }
