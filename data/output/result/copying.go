package result

import (
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/sparse"
	"github.com/sheaf-run/agent/sheaf"
)

// errMissed is returned if a file that is only being checked has the wrong content.
var errMissed = errors.New("the content is different")

// copying creates a file from its parts. It reuses the data from an earlier attempt if the digests of the parts
// match, and resumes an incomplete part where it ends.
type copying struct {
	w     *writer
	line  *output.Line
	buf   []byte
	there *os.File // existing data, from the beginning of the file
	left  int64    // unused bytes of the existing data
	to    *os.File // nil only checks the existing data; otherwise the same file as there

	had     int64 // length of the existing data; behind it, zeros need not be written
	short   bool  // the last write may have left a hole at the end
	whole   hash.Hash
	at      int64 // offset of the next part
	fetched int64
	missed  bool // a check failed

	ready *transfer // of the current part, if it was fetched before
}

// do returns the digest of the whole file.
func (c *copying) do(ctx context.Context) (string, error) {
	c.whole, c.had = sha256.New(), c.left
	each := func(p sheaf.Part) error { return c.part(ctx, p) }
	if c.to != nil && c.line.Count > 1 {
		f := c.newPrefetch(ctx)
		defer f.close()
		each = func(p sheaf.Part) error {
			c.ready = <-f.next
			return c.part(ctx, p)
		}
	}
	if err := c.line.Each(each); err != nil {
		if errors.Is(err, errMissed) {
			c.missed = true
			return "", nil
		}
		return "", err
	}
	sum := hex.EncodeToString(c.whole.Sum(nil))
	if c.line.SHA256 != "" && c.line.SHA256 != sum {
		if c.to == nil {
			c.missed = true
			return "", nil
		}
		return "", sheaf.Conflict.Errorf("the file has the digest %s, not %s", sum, c.line.SHA256)
	}
	if c.to != nil && (c.had > c.at || c.short) {
		return sum, c.to.Truncate(c.at)
	}
	return sum, nil
}

// part copies one part and verifies its size and digest.
func (c *copying) part(ctx context.Context, p sheaf.Part) error {
	sum, have := c.line.Hash(p), min(c.left, p.Size)
	before := c.whole
	if have > 0 && c.to != nil { // the existing data may be damaged
		var err error
		if c.whole, err = clone(before); err != nil {
			return err
		}
	}
	if have > 0 {
		if err := c.add(sum, io.NewSectionReader(c.there, c.at, have), have); err != nil {
			return err
		}
		c.left -= have
	}
	if c.to != nil && have < p.Size {
		if err := c.fetch(ctx, p, have, sum); err != nil {
			return err
		}
	}
	got := hex.EncodeToString(sum.Sum(nil))
	if got != p.SHA256 && c.to == nil {
		return errMissed
	}
	if got != p.SHA256 && have > 0 { // the existing data is damaged, and the rest of it may be too
		c.whole, sum, c.left = before, c.line.Hash(p), 0
		c.had = max(c.had, c.at+p.Size)
		if err := c.fetch(ctx, p, 0, sum); err != nil {
			return err
		}
		got = hex.EncodeToString(sum.Sum(nil))
	}
	if got != p.SHA256 {
		return sheaf.Conflict.Errorf("partition %d, attempt %d: the bytes have the digest %s, not %s",
			p.Partition, p.Attempt, got, p.SHA256).WithHint("try again, or run the partition again with agent job retry -partition")
	}
	c.at += p.Size
	return nil
}

// fetch downloads a part from an offset on. It resumes broken transfers.
func (c *copying) fetch(ctx context.Context, p sheaf.Part, from int64, sum hash.Hash) error {
	for failed := 0; from < p.Size; {
		n, err := c.stream(ctx, p, from, sum)
		from += n
		c.fetched += n
		switch {
		case err == nil:
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case n > 0:
			failed = 0
		}
		if failed++; failed >= stubborn || !broken(err) {
			return err
		}
	}
	return nil
}

// broken reports whether a transfer was interrupted, so that it can resume.
func broken(err error) bool {
	_, answered := errors.AsType[*sheaf.Error](err)
	_, here := errors.AsType[*os.PathError](err) // a local error, such as a full disk
	return !answered && !here
}

// stream copies one transfer and returns its number of bytes.
func (c *copying) stream(ctx context.Context, p sheaf.Part, from int64, sum hash.Hash) (n int64, err error) {
	r, err := c.open(ctx, p, from)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	for n < p.Size-from {
		k, err := r.Read(c.buf[:min(int64(len(c.buf)), p.Size-from-n)])
		if k > 0 {
			if err := c.write(c.buf[:k], c.at+from+n); err != nil {
				return n, err
			}
			c.whole.Write(c.buf[:k])
			sum.Write(c.buf[:k])
			n += int64(k)
		}
		switch left := p.Size - from - n; {
		case left == 0:
		case errors.Is(err, io.EOF):
			return n, fmt.Errorf("partition %d, attempt %d: the transfer ended %d bytes early: %w",
				p.Partition, p.Attempt, left, io.ErrUnexpectedEOF)
		case err != nil:
			return n, err
		}
	}
	return n, nil
}

// write writes fetched bytes, with holes for zeros unless they replace existing data.
func (c *copying) write(b []byte, offset int64) error {
	c.short = b[len(b)-1] == 0
	if offset >= c.had {
		return sparse.WriteAt(c.to, b, offset)
	}
	_, err := c.to.WriteAt(b, offset)
	return err
}

// add reads n bytes of existing data.
func (c *copying) add(sum hash.Hash, r io.Reader, n int64) error {
	for n > 0 {
		k, err := io.ReadFull(r, c.buf[:min(int64(len(c.buf)), n)])
		if err != nil {
			return fmt.Errorf("read existing data: %w", err)
		}
		c.whole.Write(c.buf[:k])
		sum.Write(c.buf[:k])
		n -= int64(k)
	}
	return nil
}

// clone returns a copy of a hash with its state.
func clone(h hash.Hash) (hash.Hash, error) {
	state, err := h.(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil {
		return nil, err
	}
	next := sha256.New()
	return next, next.(encoding.BinaryUnmarshaler).UnmarshalBinary(state)
}
