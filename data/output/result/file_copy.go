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

// errMismatch is returned if a file that is only being verified has the wrong content.
var errMismatch = errors.New("the content is different")

// fileCopy assembles a file from its parts. It reuses the data from an earlier attempt if the digests of the parts match, and
// resumes an incomplete part where it ends.
type fileCopy struct {
	w        *writer
	line     *output.Line
	buf      []byte
	existing *os.File  // existing data, from the beginning of the file
	unread   int64     // unused bytes of the existing data
	dst      *os.File  // nil only verifies the existing data; otherwise the same file as existing
	upload   io.Writer // if set, it gets the content instead of dst, and there is no existing data

	existingSize int64 // length of the existing data; beyond it, zeros need not be written
	trailingHole bool  // the last write may have left a hole at the end
	fileHash     hash.Hash
	offset       int64 // offset of the next part
	fetched      int64
	mismatch     bool // verification failed
	isResumed    bool // the current part has not come in one transfer

	prefetched *transfer // of the current part, if it was prefetched
}

// verifiesOnly reports whether nothing is fetched.
func (c *fileCopy) verifiesOnly() bool { return c.dst == nil && c.upload == nil }

// run copies the file and returns its digest.
func (c *fileCopy) run(ctx context.Context) (string, error) {
	c.fileHash, c.existingSize = sha256.New(), c.unread
	each := func(p sheaf.Part) error { return c.copyPart(ctx, p) }
	if !c.verifiesOnly() && c.line.Count > 1 {
		f := c.newPrefetcher(ctx)
		defer f.close()
		each = func(p sheaf.Part) error {
			c.prefetched = f.next()
			return c.copyPart(ctx, p)
		}
	}
	if err := c.line.Each(each); err != nil {
		if errors.Is(err, errMismatch) {
			c.mismatch = true
			return "", nil
		}
		return "", err
	}
	sum := hex.EncodeToString(c.fileHash.Sum(nil))
	if c.line.SHA256 != "" && c.line.SHA256 != sum {
		if c.verifiesOnly() {
			c.mismatch = true
			return "", nil
		}
		return "", sheaf.Conflict.Errorf("the file has the digest %s, not %s", sum, c.line.SHA256)
	}
	if c.dst != nil && (c.existingSize > c.offset || c.trailingHole) {
		return sum, c.dst.Truncate(c.offset)
	}
	return sum, nil
}

// copyPart copies one part and verifies its size and digest.
func (c *fileCopy) copyPart(ctx context.Context, p sheaf.Part) error {
	sum, reusable := c.line.Hash(p), min(c.unread, p.Size)
	before := c.fileHash
	c.isResumed = reusable > 0
	if c.dst != nil { // the part may have to start again
		var err error
		if before, err = cloneHash(before); err != nil {
			return err
		}
	}
	if reusable > 0 {
		if err := c.hashExisting(sum, io.NewSectionReader(c.existing, c.offset, reusable), reusable); err != nil {
			return err
		}
		c.unread -= reusable
	}
	if !c.verifiesOnly() && reusable < p.Size {
		if err := c.fetch(ctx, p, reusable, sum); err != nil {
			return err
		}
	}
	got := hex.EncodeToString(sum.Sum(nil))
	if got != p.SHA256 && c.verifiesOnly() {
		return errMismatch
	}
	// The existing data may be corrupt, and so may the beginning that a node has sent before it noticed. Then another node has the rest.
	for restarts := 0; got != p.SHA256 && c.isResumed && c.dst != nil && restarts < 2; restarts++ {
		var err error
		if c.fileHash, err = cloneHash(before); err != nil {
			return err
		}
		sum, c.unread, c.isResumed = c.line.Hash(p), 0, false
		c.existingSize = max(c.existingSize, c.offset+p.Size)
		if err := c.fetch(ctx, p, 0, sum); err != nil {
			return err
		}
		got = hex.EncodeToString(sum.Sum(nil))
	}
	if got != p.SHA256 {
		var cause error
		if onCorrupt := c.w.src.OnCorrupt; onCorrupt != nil {
			cause = onCorrupt(ctx, c.line.File, p)
		}
		return sheaf.Conflict.Errorf("partition %d, attempt %d: the bytes have the digest %s, not %s",
			p.Partition, p.Attempt, got, p.SHA256).WithCause(cause).WithRemedy(sheaf.RemedyRetryLost, string(c.w.src.Run))
	}
	c.offset += p.Size
	return nil
}

// fetch downloads a part, starting at an offset. It resumes interrupted transfers.
func (c *fileCopy) fetch(ctx context.Context, p sheaf.Part, from int64, sum hash.Hash) error {
	for stalls := 0; from < p.Size; {
		n, err := c.stream(ctx, p, from, sum)
		from += n
		c.fetched += n
		switch {
		case err == nil:
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case n > 0:
			stalls, c.isResumed = 0, true
		}
		stalls++
		if stalls >= maxStalledAttempts || !isResumable(err) {
			if onCorrupt := c.w.src.OnCorrupt; onCorrupt != nil && errors.Is(err, io.ErrUnexpectedEOF) { // the file may be too short
				return errors.Join(err, onCorrupt(ctx, c.line.File, p))
			}
			return err
		}
	}
	return nil
}

// isResumable reports whether a transfer was interrupted, so that it can resume.
func isResumable(err error) bool {
	_, isRemote := errors.AsType[*sheaf.Error](err)
	_, isLocal := errors.AsType[*os.PathError](err) // a local error, such as a full disk
	return !isRemote && !isLocal && !errors.Is(err, io.ErrClosedPipe)
}

// stream copies one transfer and returns its number of bytes.
func (c *fileCopy) stream(ctx context.Context, p sheaf.Part, from int64, sum hash.Hash) (n int64, err error) {
	r, err := c.open(ctx, p, from)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	for n < p.Size-from {
		k, err := r.Read(c.buf[:min(int64(len(c.buf)), p.Size-from-n)])
		if k > 0 {
			if err := c.write(c.buf[:k], c.offset+from+n); err != nil {
				return n, err
			}
			c.fileHash.Write(c.buf[:k])
			sum.Write(c.buf[:k])
			n += int64(k)
		}
		switch remaining := p.Size - from - n; {
		case remaining == 0:
		case errors.Is(err, io.EOF):
			return n, fmt.Errorf("partition %d, attempt %d: the transfer ended %d bytes early: %w",
				p.Partition, p.Attempt, remaining, io.ErrUnexpectedEOF)
		case err != nil:
			return n, err
		}
	}
	return n, nil
}

// write writes fetched bytes, with holes for zeros unless they replace existing data.
func (c *fileCopy) write(b []byte, offset int64) error {
	if c.upload != nil {
		_, err := c.upload.Write(b)
		return err
	}
	c.trailingHole = b[len(b)-1] == 0
	if offset >= c.existingSize {
		return sparse.WriteAt(c.dst, b, offset)
	}
	_, err := c.dst.WriteAt(b, offset)
	return err
}

// hashExisting hashes n bytes of existing data.
func (c *fileCopy) hashExisting(sum hash.Hash, r io.Reader, n int64) error {
	for n > 0 {
		k, err := io.ReadFull(r, c.buf[:min(int64(len(c.buf)), n)])
		if err != nil {
			return fmt.Errorf("read existing data: %w", err)
		}
		c.fileHash.Write(c.buf[:k])
		sum.Write(c.buf[:k])
		n -= int64(k)
	}
	return nil
}

// cloneHash returns a copy of a hash with its state.
func cloneHash(h hash.Hash) (hash.Hash, error) {
	state, err := h.(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil {
		return nil, err
	}
	next := sha256.New()
	return next, next.(encoding.BinaryUnmarshaler).UnmarshalBinary(state)
}
