package https

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// version identifies the content that a server has now.
type version struct {
	validator string // "etag:TAG" or "modified:TIME"; "" without either
	etag      string // for If-Match; "" if there is no strong ETag
	size      int64  // bytes; -1 if unknown
	encoding  string // Content-Encoding as sent, see encodingOf
	coding    string // the coding to decode
	ranges    bool   // the server sends parts of files
	unending  bool   // the end of the connection ends the response, so truncation goes unnoticed
	listed    bool   // only validator and size are known, from an identity
}

// versionOf reads the version from a response.
func versionOf(resp *http.Response) version {
	v := version{size: -1, encoding: encodingOf(resp.Header)}
	switch resp.StatusCode {
	case http.StatusOK:
		v.size = resp.ContentLength
		v.unending = v.size < 0 && resp.ProtoMajor == 1 && len(resp.TransferEncoding) == 0
	case http.StatusPartialContent:
		v.ranges = true
		_, total, ok := strings.Cut(resp.Header.Get("Content-Range"), "/")
		if n, err := strconv.ParseInt(total, 10, 64); ok && err == nil && n >= 0 {
			v.size = n
		}
	}
	etag := resp.Header.Get("ETag")
	switch {
	case etag != "":
		v.validator = "etag:" + strings.Trim(strings.TrimPrefix(etag, "W/"), `"`)
		if !strings.HasPrefix(etag, "W/") {
			v.etag = etag
		}
	default:
		if t, err := http.ParseTime(resp.Header.Get("Last-Modified")); err == nil {
			v.validator = "modified:" + t.UTC().Format(time.RFC3339)
		}
	}
	return v
}

// tag returns the identity of a file of this version, or "" if versions cannot be told apart.
func (v version) tag() string {
	if v.validator == "" {
		return ""
	}
	return fmt.Sprintf("%s:%d", v.validator, v.size)
}

// whole reports whether the server sends the file unencoded and with its length, so that ranges work.
func (v version) whole() bool { return v.size >= 0 && v.coding == "" }

// of returns the version that responses must match while r is read. With a digest, ETags are ignored: servers behind
// one name may have different ones.
func (v version) of(r resource) version {
	if r.digest != "" {
		v.validator, v.etag = "", ""
	}
	return v
}

// same reports whether a response has this version, as far as both are known.
func (v version) same(now version) bool {
	return (v.validator == "" || now.validator == v.validator) && (now.size < 0 || now.size == v.size) &&
		(v.listed || now.encoding == v.encoding)
}

// look requests the first byte to learn the version, since some servers do not support HEAD.
func (w *web) look(ctx context.Context, u *url.URL) (version, error) {
	resp, err := w.get(ctx, u, http.Header{"Range": {"bytes=0-0"}})
	if err != nil {
		return version{}, err
	}
	_ = resp.Body.Close()
	if resp.StatusCode == http.StatusRequestedRangeNotSatisfiable { // an empty file has no first byte
		if resp, err = w.get(ctx, u, nil); err != nil {
			return version{}, err
		}
		_ = resp.Body.Close()
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent {
		return version{}, statusError(u, resp)
	}
	v := versionOf(resp)
	v.coding, err = w.toUndo(ctx, u, v.encoding)
	return v, err
}

// from requests the bytes from..to-1 of the version v. It also returns v with everything that the response says.
func (w *web) from(ctx context.Context, u *url.URL, v version, from, to int64) (io.ReadCloser, version, error) {
	header := http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", from, to-1)}}
	if v.etag != "" {
		header.Set("If-Match", v.etag)
	}
	resp, err := w.get(ctx, u, header)
	if err != nil {
		return nil, v, err
	}
	now := versionOf(resp)
	if v.listed && now.encoding != "" { // files to decode have another identity
		if now.coding, err = w.toUndo(ctx, u, now.encoding); err != nil {
			_ = resp.Body.Close()
			return nil, v, err
		}
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent || !v.same(now) || now.coding != "" {
		_ = resp.Body.Close()
		return nil, v, replaced(u, v.tag(), now.tag())
	}
	if v.listed {
		v.listed, v.etag, v.encoding = false, now.etag, now.encoding
	}
	body, err := httpio.ExtractRange(resp.Body, resp.Header, resp.ContentLength, from, to, v.size)
	if err != nil {
		return nil, v, fmt.Errorf("read %s: %w", plain(u), err)
	}
	return body, v, nil
}

// all requests a whole resource of unknown size.
func (w *web) all(ctx context.Context, u *url.URL, v version) (io.ReadCloser, error) {
	resp, err := w.get(ctx, u, nil)
	if err != nil {
		return nil, err
	}
	if now := versionOf(resp); resp.StatusCode != http.StatusOK || v.validator != "" && now.validator != v.validator ||
		now.encoding != v.encoding {
		_ = resp.Body.Close()
		return nil, replaced(u, v.tag(), now.tag())
	}
	return &transfer{resp.Body, u}, nil
}

// transfer is a response body whose errors name the URL.
type transfer struct {
	io.ReadCloser
	url *url.URL
}

func (t *transfer) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = classed(t.url, err)
	}
	return n, err
}

func replaced(u *url.URL, was, is string) error {
	msg := plain(u) + " was replaced"
	if was != "" && is != "" {
		msg = fmt.Sprintf("%s was %s and is %s", plain(u), was, is)
	}
	return sheaf.Conflict.New(msg).WithCause(source.ErrChanged).WithField("source").
		WithHint("run the job again on files that do not change; where several servers share the name, add the digest: …#sha256=HEX")
}
