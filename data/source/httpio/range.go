package httpio

import (
	"fmt"
	"io"
	"net/http"

	"github.com/sheaf-run/agent/sheaf"
)

// rangeBody is a part of a body.
type rangeBody struct {
	io.ReadCloser
	skip      int64 // bytes to skip first
	remaining int64 // bytes left to read
}

// ExtractRange returns the bytes from..to-1 of a file of size bytes, from the response to a request for them. Servers may
// ignore a range request, so the response may contain more than the range, or the whole file. length is the
// response's length, or -1 if unknown. If the response lacks these bytes, ExtractRange closes the body and returns an error.
func ExtractRange(body io.ReadCloser, header http.Header, length, from, to, size int64) (io.ReadCloser, error) {
	first, last := int64(0), size-1
	switch contentRange := header.Get("Content-Range"); {
	case contentRange != "":
		if n, _ := fmt.Sscanf(contentRange, "bytes %d-%d", &first, &last); n != 2 {
			first, last = size, size
		}
	case length == to-from: // a range without its header
		first, last = from, to-1
	}
	if first > from || last < from || length >= 0 && length != last-first+1 {
		_ = body.Close() // nothing was read
		return nil, sheaf.Unavailable.Errorf("requested bytes %d-%d of %d, got %d bytes with Content-Range %q", from, to-1, size, length,
			header.Get("Content-Range")).WithField("source").WithHint("check proxies between this client and the service")
	}
	return &rangeBody{ReadCloser: body, skip: from - first, remaining: to - from}, nil
}

func (s *rangeBody) Read(p []byte) (int, error) {
	if s.skip > 0 {
		n, err := io.CopyN(io.Discard, s.ReadCloser, s.skip)
		s.skip -= n
		if err != nil {
			return 0, err
		}
	}
	if s.remaining == 0 {
		return 0, io.EOF
	}
	n, err := s.ReadCloser.Read(p[:min(int64(len(p)), s.remaining)])
	s.remaining -= int64(n)
	return n, err
}
