package httpio

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestExtractRange checks responses that contain the requested range, the whole file, or another range.
func TestExtractRange(t *testing.T) {
	const file = "0123456789"
	for _, c := range []struct {
		body, header string
		length       int64
		want         string // bytes 3-5; "" expects an error
	}{
		{"345", "bytes 3-5/10", 3, "345"},
		{"345", "bytes 3-5/*", -1, "345"},
		{"345", "", 3, "345"},
		{file, "", 10, "345"},
		{file, "", -1, "345"},
		{"1234567", "bytes 1-7/10", 7, "345"},
		{"34", "bytes 3-4/10", 2, "34"}, // the rest takes another request
		{"456", "bytes 4-6/10", 3, ""},
		{"345", "bytes 3-9/10", 3, ""},
		{"345", "lines 3-5", 3, ""},
		{"01234", "", 5, ""},
	} {
		header := http.Header{}
		if c.header != "" {
			header.Set("Content-Range", c.header)
		}
		r, err := ExtractRange(io.NopCloser(strings.NewReader(c.body)), header, c.length, 3, 6, int64(len(file)))
		if c.want == "" {
			if sheaf.ClassOf(err) != sheaf.Unavailable {
				t.Errorf("%+v: got %v, want Unavailable", c, err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		if got, err := io.ReadAll(r); err != nil || string(got) != c.want {
			t.Errorf("%+v: got %q, %v, want %q", c, got, err, c.want)
		}
	}
}
