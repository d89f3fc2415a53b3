package httpio

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// flakyRemote truncates each response after perResponse bytes.
type flakyRemote struct {
	content     string
	perResponse int64
	requests    int
}

func (f *flakyRemote) GetRange(from, to int64, _ bool) (io.ReadCloser, error) {
	f.requests++
	return io.NopCloser(strings.NewReader(f.content[from:min(to, from+f.perResponse)])), nil
}

func (*flakyRemote) WrapError(offset int64, err error) error {
	return fmt.Errorf("at byte %d: %w", offset, err)
}

func TestReaderResumes(t *testing.T) {
	const content = "a file that takes more than MaxResumes requests"
	r := NewReader(t.Context(), &flakyRemote{content: content, perResponse: 2}, int64(len(content)))
	if err := iotest.TestReader(r, []byte(content)); err != nil {
		t.Error(err)
	}
}

func TestReaderFailsWithoutProgress(t *testing.T) {
	remote := &flakyRemote{content: "abc"}
	_, err := NewReader(t.Context(), remote, 3).ReadAt(make([]byte, 2), 1)
	if !errors.Is(err, io.ErrUnexpectedEOF) || remote.requests != MaxResumes+1 {
		t.Errorf("got %v after %d requests, want an unexpected EOF after %d", err, remote.requests, MaxResumes+1)
	}
}
