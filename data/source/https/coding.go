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

// beginning is how many bytes are read to detect double compression.
const beginning = 4096

// encodingOf returns the normalized Content-Encoding of a response, or "".
func encodingOf(h http.Header) string {
	var all []string
	for _, name := range strings.Split(strings.ToLower(strings.Join(h.Values("Content-Encoding"), ",")), ",") {
		if name = strings.TrimPrefix(strings.TrimSpace(name), "x-"); name != "" && name != "identity" {
			all = append(all, name)
		}
	}
	return strings.Join(all, ",")
}

// toUndo returns the coding to decode. Many servers send x.gz with Content-Encoding: gzip; such a file stays as it
// is.
func (w *web) toUndo(ctx context.Context, u *url.URL, encoding string) (string, error) {
	if encoding == "" {
		return "", nil
	}
	c := codings[encoding]
	named := slices.Contains(c.suffixes, strings.ToLower(path.Ext(u.Path)))
	switch {
	case named && c.magic == "":
		return "", nil
	case named:
		twice, err := w.packedTwice(ctx, u, encoding, c.magic)
		if err != nil || !twice {
			return "", err
		}
	case c.magic == "":
		return "", sheaf.Invalid.Errorf("%s is sent with Content-Encoding %q, which is not supported", plain(u), encoding).
			WithField("source").WithHint("store the file without it, or with gzip")
	}
	return encoding, nil
}

// packedTwice reports whether the server compressed an already compressed file once more.
func (w *web) packedTwice(ctx context.Context, u *url.URL, encoding, magic string) (bool, error) {
	resp, err := w.get(ctx, u, http.Header{"Range": {fmt.Sprintf("bytes=0-%d", beginning-1)}})
	if err != nil {
		return false, err
	}
	defer func() { _ = resp.Body.Close() }()
	begin, err := io.ReadAll(io.LimitReader(resp.Body, beginning))
	if err != nil {
		return false, classed(u, err)
	}
	r, err := archive.Decompress(ctx, encoding, bytes.NewReader(begin), archive.Limits{})
	if err != nil {
		return false, nil // then there is nothing to decode
	}
	defer func() { _ = r.Close() }()
	got := make([]byte, len(magic))
	_, err = io.ReadFull(r, got)
	return err == nil && string(got) == magic, nil
}
