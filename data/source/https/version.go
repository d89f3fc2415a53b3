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
	validator    string // "etag:TAG" or "modified:TIME"; "" without either
	etag         string // for If-Match; "" if there is no strong ETag
	size         int64  // bytes; -1 if unknown
	encoding     string // Content-Encoding as sent, see contentEncoding
	coding       string // the coding to decode
	ranges       bool   // the server sends parts of files
	unframed     bool   // the end of the connection ends the response, so truncation goes unnoticed
	fromIdentity bool   // only validator and size are known, from an identity
}

// responseVersion reads the version from a response.
func responseVersion(resp *http.Response) version {
	v := version{size: -1, encoding: contentEncoding(resp.Header)}
	switch resp.StatusCode {
	case http.StatusOK:
		v.size = resp.ContentLength
		v.unframed = v.size < 0 && resp.ProtoMajor == 1 && len(resp.TransferEncoding) == 0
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

// tag returns the identity of a file of this version, or "" if versions cannot be distinguished.
func (v version) tag() string {
	if v.validator == "" {
		return ""
	}
	return fmt.Sprintf("%s:%d", v.validator, v.size)
}

// isSeekable reports whether the server sends the file unencoded and with its length, so that ranges work.
func (v version) isSeekable() bool { return v.size >= 0 && v.coding == "" }

// forResource returns the version that responses must match while r is read. With a digest, ETags are ignored: servers behind
// one name may have different ones.
func (v version) forResource(r resource) version {
	if r.digest != "" {
		v.validator, v.etag = "", ""
	}
	return v
}

// matches reports whether a response has this version, as far as both are known.
func (v version) matches(current version) bool {
	return (v.validator == "" || current.validator == v.validator) && (current.size < 0 || current.size == v.size) &&
		(v.fromIdentity || current.encoding == v.encoding)
}

// probe requests the first byte to learn the version, since some servers do not support HEAD.
func (c *client) probe(ctx context.Context, u *url.URL) (version, error) {
	resp, err := c.get(ctx, u, http.Header{"Range": {"bytes=0-0"}})
	if err != nil {
		return version{}, err
	}
	_ = resp.Body.Close()
	if resp.StatusCode == http.StatusRequestedRangeNotSatisfiable { // an empty file has no first byte
		if resp, err = c.get(ctx, u, nil); err != nil {
			return version{}, err
		}
		_ = resp.Body.Close()
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent {
		return version{}, statusError(u, resp)
	}
	v := responseVersion(resp)
	v.coding, err = c.codingToDecode(ctx, u, v.encoding)
	return v, err
}

// getRange requests the bytes from..to-1 of the version v. It also returns v completed from the response.
func (c *client) getRange(ctx context.Context, u *url.URL, v version, from, to int64) (io.ReadCloser, version, error) {
	header := http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", from, to-1)}}
	if v.etag != "" {
		header.Set("If-Match", v.etag)
	}
	resp, err := c.get(ctx, u, header)
	if err != nil {
		return nil, v, err
	}
	current := responseVersion(resp)
	if v.fromIdentity && current.encoding != "" { // files to decode have another identity
		if current.coding, err = c.codingToDecode(ctx, u, current.encoding); err != nil {
			_ = resp.Body.Close()
			return nil, v, err
		}
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent || !v.matches(current) || current.coding != "" {
		_ = resp.Body.Close()
		return nil, v, replacedError(u, v.tag(), current.tag())
	}
	if v.fromIdentity {
		v.fromIdentity, v.etag, v.encoding = false, current.etag, current.encoding
	}
	body, err := httpio.ExtractRange(resp.Body, resp.Header, resp.ContentLength, from, to, v.size)
	if err != nil {
		return nil, v, fmt.Errorf("read %s: %w", redact(u), err)
	}
	return body, v, nil
}

// getAll requests a whole resource of unknown size.
func (c *client) getAll(ctx context.Context, u *url.URL, v version) (io.ReadCloser, error) {
	resp, err := c.get(ctx, u, nil)
	if err != nil {
		return nil, err
	}
	if current := responseVersion(resp); resp.StatusCode != http.StatusOK || v.validator != "" && current.validator != v.validator ||
		current.encoding != v.encoding {
		_ = resp.Body.Close()
		return nil, replacedError(u, v.tag(), current.tag())
	}
	return &errorWrappingBody{resp.Body, u}, nil
}

// errorWrappingBody is a response body whose errors name the URL.
type errorWrappingBody struct {
	io.ReadCloser
	url *url.URL
}

func (t *errorWrappingBody) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = wrapError(t.url, err)
	}
	return n, err
}

func replacedError(u *url.URL, want, got string) error {
	msg := redact(u) + " was replaced"
	if want != "" && got != "" {
		msg = fmt.Sprintf("%s was %s and is %s", redact(u), want, got)
	}
	return sheaf.Conflict.New(msg).WithCause(source.ErrChanged).WithField("source").
		WithHint("run the job again on files that do not change; where several servers share the name, add the digest: …#sha256=HEX")
}
