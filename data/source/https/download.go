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
	body    io.Closer
	raw     io.Reader // as the server sent it
	decoded io.ReadCloser

	url        *url.URL
	wantDigest string // the expected digest, or ""
	sums       [2]hash.Hash
	rawMatches bool // the digest matches the bytes as sent, not the decoded file
}

// download starts reading a resource.
func (s *baseSource) download(ctx context.Context, r resource, v version) (*download, error) {
	dl := &download{url: r.url, wantDigest: r.digest, sums: [2]hash.Hash{sha256.New(), sha256.New()}}
	var body io.ReadCloser
	if v.size >= 0 {
		body = s.client.newFile(ctx, r.url, v.forResource(r), sheaf.Entry{Path: r.name, Size: v.size})
	} else {
		var err error
		if body, err = s.client.getAll(ctx, r.url, v.forResource(r)); err != nil {
			return nil, err
		}
	}
	dl.body, dl.raw = body, body
	if dl.wantDigest != "" {
		dl.raw = io.TeeReader(body, dl.sums[0])
	}
	dl.decoded = io.NopCloser(dl.raw)
	if v.coding != "" {
		var err error
		if dl.decoded, err = archive.Decompress(ctx, v.coding, dl.raw, s.limits); err != nil {
			return nil, errors.Join(fmt.Errorf("read %s: %w", redact(r.url), err), body.Close())
		}
	}
	return dl, nil
}

func (dl *download) Read(p []byte) (int, error) {
	n, err := dl.decoded.Read(p)
	if dl.wantDigest != "" {
		dl.sums[1].Write(p[:n])
	}
	if errors.Is(err, io.EOF) {
		return n, dl.verify()
	}
	return n, err
}

// verify compares the digests. It first reads the bytes that the decoder left unread.
func (dl *download) verify() error {
	if _, err := io.Copy(io.Discard, dl.raw); err != nil {
		return err
	}
	if dl.wantDigest == "" {
		return io.EOF
	}
	rawSum, file := hashIdentity(dl.sums[0]), hashIdentity(dl.sums[1])
	if dl.wantDigest != rawSum && dl.wantDigest != file {
		return digestMismatchError(dl.url, file, dl.wantDigest)
	}
	dl.rawMatches = dl.wantDigest != file
	return io.EOF
}

// Close aborts the transfer.
func (dl *download) Close() error { return errors.Join(dl.decoded.Close(), dl.body.Close()) }

func hashIdentity(h hash.Hash) string { return "sha256:" + hex.EncodeToString(h.Sum(nil)) }

// digestMismatchError returns the error for a file with the wrong digest. A retry would give the same result.
func digestMismatchError(u *url.URL, got, want string) error {
	return sheaf.Invalid.Errorf(
		"%s has the digest %s, not %s: correct the digest after #sha256= if this is the right file, or else find out who changed it",
		redact(u), got, want).WithField("source")
}

// pack creates the pack of a resource, once per node, and opens it. If a transfer is interrupted and cannot resume, it starts
// again.
func (s *baseSource) pack(ctx context.Context, v version, name []string,
	create func(ctx context.Context, w io.Writer) error) (*archive.Files, error) {
	for attempt := 0; ; attempt++ {
		path, release, err := s.cache.GetOrCreate(ctx, strings.Join(name, "\x00"), create)
		if err == nil {
			files, err := archive.Open(path, release)
			if err != nil {
				release()
			}
			return files, err
		}
		if v.size >= 0 || attempt == httpio.MaxResumes || sheaf.ClassOf(err) != sheaf.Unavailable || ctx.Err() != nil {
			return nil, err
		}
	}
}

// singleMember is the name of a single file in its pack.
const singleMember = "file"

// fetchToPack returns a pack of the single file r, for a file that does not support range requests: its server sends it
// without a length or with a content coding. The node that lists the file fetches it.
func (s *baseSource) fetchToPack(ctx context.Context, r resource, v version) (*archive.Files, error) {
	name := []string{"fetched", archive.Version, r.url.String(), cmp.Or(r.digest, v.tag()), v.coding}
	return s.pack(ctx, v, name, func(ctx context.Context, w io.Writer) error {
		if r.digest != "" && v.coding != "" { // find out which of the two the digest is for
			dl, err := s.download(ctx, r, v)
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, dl)
			if err = errors.Join(err, dl.Close()); err != nil {
				return err
			}
			if dl.rawMatches {
				v.coding = ""
			}
		}
		dl, err := s.download(ctx, r, v)
		if err != nil {
			return err
		}
		defer func() { _ = dl.Close() }() // only read
		if err := archive.PackFile(ctx, singleMember, dl, w, s.limits); err != nil {
			return fmt.Errorf("fetch %s: %w", redact(r.url), err)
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
