package https

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/sheaf"
)

// coding is an HTTP content coding. The client requests files without one, but object stores still send files with
// the coding they were uploaded with.
type coding struct {
	suffixes []string // of files that have this compression themselves
	magic    string   // the first bytes; "" if the coding cannot be decoded
}

var codings = map[string]coding{
	"gzip":     {[]string{".gz", ".tgz", ".taz"}, "\x1f\x8b"},
	"zstd":     {[]string{".zst", ".tzst"}, "\x28\xb5\x2f\xfd"},
	"deflate":  {nil, "x"},
	"br":       {[]string{".br"}, ""},
	"compress": {[]string{".z"}, ""},
	"bzip2":    {[]string{".bz2", ".tbz2", ".tbz"}, ""},
	"xz":       {[]string{".xz", ".txz"}, ""},
}

// sniffBytes is how many bytes are read to detect double compression.
const sniffBytes = 4096

// contentEncoding returns the normalized Content-Encoding of a response, or "".
func contentEncoding(h http.Header) string {
	var all []string
	for _, name := range strings.Split(strings.ToLower(strings.Join(h.Values("Content-Encoding"), ",")), ",") {
		name = strings.TrimPrefix(strings.TrimSpace(name), "x-")
		if name != "" && name != "identity" {
			all = append(all, name)
		}
	}
	return strings.Join(all, ",")
}

// codingToDecode returns the coding to decode. Many servers send x.gz with Content-Encoding: gzip; such a file stays as it
// is.
func (c *client) codingToDecode(ctx context.Context, u *url.URL, encoding string) (string, error) {
	if encoding == "" {
		return "", nil
	}
	spec := codings[encoding]
	hasSuffix := slices.Contains(spec.suffixes, strings.ToLower(path.Ext(u.Path)))
	switch {
	case hasSuffix && spec.magic == "":
		return "", nil
	case hasSuffix:
		twice, err := c.isDoubleCompressed(ctx, u, encoding, spec.magic)
		if err != nil || !twice {
			return "", err
		}
	case spec.magic == "":
		return "", sheaf.Invalid.Errorf("%s is sent with Content-Encoding %q, which is not supported", redact(u), encoding).
			WithField("source").WithHint("store the file without it, or with gzip")
	}
	return encoding, nil
}

// isDoubleCompressed reports whether the server compressed an already compressed file once more.
func (c *client) isDoubleCompressed(ctx context.Context, u *url.URL, encoding, magic string) (bool, error) {
	resp, err := c.get(ctx, u, http.Header{"Range": {fmt.Sprintf("bytes=0-%d", sniffBytes-1)}})
	if err != nil {
		return false, err
	}
	defer func() { _ = resp.Body.Close() }()
	head, err := io.ReadAll(io.LimitReader(resp.Body, sniffBytes))
	if err != nil {
		return false, wrapError(u, err)
	}
	r, err := archive.Decompress(ctx, encoding, bytes.NewReader(head), archive.Limits{})
	if err != nil {
		return false, nil // then there is nothing to decode
	}
	defer func() { _ = r.Close() }()
	got := make([]byte, len(magic))
	_, err = io.ReadFull(r, got)
	return err == nil && string(got) == magic, nil
}
