package sheaf

import (
	"crypto/sha256"
	"hash"
	"io"
	"strings"
)

// IsWhole reports whether the merged file has the partition's file as it is.
func (p Part) IsWhole() bool { return p.Offset == 0 && !p.Newline }

// Open reads bytes of the part as they appear in the merged file, from an offset on; length 0 reads to its end. open reads the
// partition's file in the same way.
func (p Part) Open(offset, length int64, open func(offset, length int64) (io.ReadCloser, error)) (io.ReadCloser, error) {
	if p.IsWhole() {
		return open(offset, length)
	}
	end, last := p.Size, p.Size // last is where the partition's file ends
	if p.Newline {
		last--
	}
	if length > 0 && length < end-offset {
		end = offset + length
	}
	body := io.NopCloser(io.Reader(strings.NewReader("")))
	if offset < last {
		limit := int64(0) // to the end, so that readers detect a file that is too long
		if end < last {
			limit = end - offset
		}
		var err error
		if body, err = open(p.Offset+offset, limit); err != nil {
			return nil, err
		}
	}
	if end <= last || offset > last {
		return body, nil
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(body, strings.NewReader("\n")), body}, nil
}

// Hash returns a hash for all bytes of a part as they appear in the merged file f. Its sum is the part's SHA256 if the
// partition's file is intact.
func (f *File) Hash(p Part) hash.Hash {
	h := sha256.New()
	if p.Offset > 0 && p.Size > 0 {
		_, _ = io.WriteString(h, f.Header) // never fails
	}
	if !p.Newline {
		return h
	}
	return &prefixHash{h, p.Size - 1}
}

// prefixHash hashes a file without the newline that follows it.
type prefixHash struct {
	hash.Hash
	remaining int64
}

func (u *prefixHash) Write(b []byte) (int, error) {
	prefix := b[:min(int64(len(b)), max(0, u.remaining))]
	u.remaining -= int64(len(b))
	_, err := u.Hash.Write(prefix)
	return len(b), err
}
