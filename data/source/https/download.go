package https

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/url"
	"strings"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// download reads a whole resource and decodes its content coding. At the end it compares the digest, if the URL has
// one, with the decoded file and with the bytes as sent, since some download tools save one and some the other.
type download struct {
	body io.Closer
	came io.Reader // as the server sent it
	file io.ReadCloser

	url    *url.URL
	want   string // the expected digest, or ""
	sums   [2]hash.Hash
	asSent bool // the digest matches the bytes as sent, not the decoded file
}

// download starts reading a resource.
func (s *site) download(ctx context.Context, r resource, v version) (*download, error) {
	c := &download{url: r.url, want: r.digest, sums: [2]hash.Hash{sha256.New(), sha256.New()}}
	var body io.ReadCloser
	if v.size >= 0 {
		body = s.web.newFile(ctx, r.url, v.of(r), sheaf.Entry{Path: r.name, Size: v.size})
	} else {
		var err error
		if body, err = s.web.all(ctx, r.url, v.of(r)); err != nil {
			return nil, err
		}
	}
	c.body, c.came = body, body
	if c.want != "" {
		c.came = io.TeeReader(body, c.sums[0])
	}
	c.file = io.NopCloser(c.came)
	if v.coding != "" {
		var err error
		if c.file, err = archive.Decompress(ctx, v.coding, c.came, s.limits); err != nil {
			return nil, errors.Join(fmt.Errorf("read %s: %w", plain(r.url), err), body.Close())
		}
	}
	return c, nil
}

func (c *download) Read(p []byte) (int, error) {
	n, err := c.file.Read(p)
	if c.want != "" {
		c.sums[1].Write(p[:n])
	}
	if errors.Is(err, io.EOF) {
		return n, c.ended()
	}
	return n, err
}

// ended compares the digests. It first reads the bytes that the decoder left unread.
func (c *download) ended() error {
	if _, err := io.Copy(io.Discard, c.came); err != nil {
		return err
	}
	if c.want == "" {
		return io.EOF
	}
	came, file := sumOf(c.sums[0]), sumOf(c.sums[1])
	if c.want != came && c.want != file {
		return otherDigest(c.url, file, c.want)
	}
	c.asSent = c.want != file
	return io.EOF
}

// Close ends the transfer.
func (c *download) Close() error { return errors.Join(c.file.Close(), c.body.Close()) }

func sumOf(h hash.Hash) string { return "sha256:" + hex.EncodeToString(h.Sum(nil)) }

// otherDigest returns the error for a file with the wrong digest. A retry would give the same result.
func otherDigest(u *url.URL, is, want string) error {
	return sheaf.Invalid.Errorf(
		"%s has the digest %s, not %s: correct the digest after #sha256= if this is the right file, or else find out who changed it",
		plain(u), is, want).WithField("source")
}

// pack creates the pack of a resource, once per node, and opens it. If a transfer breaks and cannot resume, it starts
// again.
func (s *site) pack(ctx context.Context, v version, name []string,
	make func(ctx context.Context, w io.Writer) error) (*archive.Files, error) {
	for breaks := 0; ; breaks++ {
		path, release, err := s.keep.Make(ctx, strings.Join(name, "\x00"), make)
		if err == nil {
			files, err := archive.Open(path, release)
			if err != nil {
				release()
			}
			return files, err
		}
		if v.size >= 0 || breaks == httpio.MaxResumes || sheaf.ClassOf(err) != sheaf.Unavailable || ctx.Err() != nil {
			return nil, err
		}
	}
}

// one is the name of a single file in its pack.
const one = "file"

// fetched returns a pack of the single file r, for a file that does not support range requests: its server sends it
// without a length or with a content coding. The node that lists the file fetches it.
func (s *site) fetched(ctx context.Context, r resource, v version) (*archive.Files, error) {
	name := []string{"fetched", r.url.String(), cmp.Or(r.digest, v.tag()), v.coding}
	return s.pack(ctx, v, name, func(ctx context.Context, w io.Writer) error {
		if r.digest != "" && v.coding != "" { // find out which of the two the digest is for
			c, err := s.download(ctx, r, v)
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, c)
			if err = errors.Join(err, c.Close()); err != nil {
				return err
			}
			if c.asSent {
				v.coding = ""
			}
		}
		c, err := s.download(ctx, r, v)
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }() // only read
		if err := archive.PackFile(ctx, one, c, w, s.limits); err != nil {
			return fmt.Errorf("fetch %s: %w", plain(r.url), err)
		}
		return nil
	})
}

// fetchedFile is a fetched file, under its own path.
type fetchedFile struct {
	source.File
	entry sheaf.Entry
}

// Entry returns the entry as it was when the file was fetched.
func (f fetchedFile) Entry() sheaf.Entry { return f.entry }
