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

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/sheaf"
)

// coding is an HTTP content coding. The client requests files without one, but object stores still send files with
// the coding they were uploaded with.
type coding struct {
	suffixes  []string // of files that have this compression themselves
	isDecoded bool
}

var codings = map[string]coding{
	"gzip":     {[]string{".gz", ".tgz", ".taz"}, true},
	"zstd":     {[]string{".zst", ".tzst"}, true},
	"deflate":  {nil, true},
	"br":       {[]string{".br"}, false},
	"compress": {[]string{".z"}, false},
	"bzip2":    {[]string{".bz2", ".tbz2", ".tbz"}, false},
	"xz":       {[]string{".xz", ".txz"}, false},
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
	case hasSuffix && !spec.isDecoded:
		return "", nil
	case hasSuffix:
		twice, err := c.isDoubleCompressed(ctx, u, encoding)
		if err != nil || !twice {
			return "", err
		}
	case !spec.isDecoded:
		return "", sheaf.Invalid.Errorf("%s is sent with Content-Encoding %q, which is not supported", redact(u), encoding).
			WithField("source").WithHint("store the file without it, or with gzip")
	}
	return encoding, nil
}

// isDoubleCompressed reports whether the server compressed an already compressed file once more.
func (c *client) isDoubleCompressed(ctx context.Context, u *url.URL, encoding string) (bool, error) {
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
	prefix, _ := io.ReadAll(io.LimitReader(r, decompress.PrefixSize)) // the range ends within the data
	return decompress.Format(prefix) == encoding, nil
}
