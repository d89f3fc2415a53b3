package publish

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// partsReader reads the parts of a merged file one after the other, and verifies the digest of each.
type partsReader struct {
	ctx  context.Context // of the write, since Read has none
	in   *Input
	file *sheaf.File
	next int
	sum  hash.Hash // of the whole file

	part      io.ReadCloser
	partHash  hash.Hash // of the current part
	remaining int64     // bytes left of the current part
}

// unavailableError is the error for a part that is currently unreadable. Its node may come back, or the servers may schedule a
// new execution for the output, which cancels the attempt.
type unavailableError struct{ error }

func (u *unavailableError) Unwrap() error { return u.error }

// Read reads the next bytes. It returns the last byte of a part only after the part was verified.
func (j *partsReader) Read(b []byte) (int, error) {
	for {
		if j.part == nil {
			if j.next == len(j.file.Parts) {
				return 0, io.EOF
			}
			if err := j.open(); err != nil {
				return 0, err
			}
			continue
		}
		if len(b) == 0 {
			return 0, nil
		}
		n, err := j.part.Read(b)
		j.partHash.Write(b[:n])
		j.sum.Write(b[:n])
		j.remaining -= int64(n)
		p := j.file.Parts[j.next]
		switch {
		case j.remaining < 0:
			return 0, j.corrupt(p, fmt.Sprintf("it has more than its %d bytes", p.Size))
		case err != nil && !errors.Is(err, io.EOF):
			return 0, j.unavailable(p, err)
		case errors.Is(err, io.EOF) && j.remaining > 0:
			return 0, j.corrupt(p, fmt.Sprintf("%d of its %d bytes are missing", j.remaining, p.Size))
		}
		if j.remaining == 0 {
			if got := hex.EncodeToString(j.partHash.Sum(nil)); got != p.SHA256 {
				return 0, j.corrupt(p, fmt.Sprintf("its digest is %s, not %s", got, p.SHA256))
			}
			_ = j.part.Close() // already read to its end
			j.part = nil
			j.next++
		}
		if n > 0 {
			return n, nil
		}
	}
}

// open opens the next part that is not empty.
func (j *partsReader) open() error {
	p := j.file.Parts[j.next]
	if p.Size == 0 {
		j.next++
		return nil
	}
	part, err := j.in.Open(j.ctx, j.file, p)
	if err != nil {
		return j.unavailable(p, err)
	}
	j.part, j.partHash, j.remaining = part, j.file.Hash(p), p.Size
	return nil
}

func (j *partsReader) unavailable(p sheaf.Part, err error) error {
	return &unavailableError{fmt.Errorf("read the output of partition %d (attempt %d, node %s): %w", p.Partition, p.Attempt, p.Node, err)}
}

func (j *partsReader) corrupt(p sheaf.Part, reason string) error {
	j.in.OnCorrupt(j.file, p)
	return j.unavailable(p, errors.New(reason))
}

// Close closes the current part.
func (j *partsReader) Close() error {
	if j.part == nil {
		return nil
	}
	return j.part.Close()
}
