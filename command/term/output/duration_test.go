package output

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/phrase"
)

// TestFormats checks the table that e2e/page/tour.mjs checks for the web page.
func TestFormats(t *testing.T) {
	var table struct{ Durations, Sizes map[int64]string }
	data, err := os.ReadFile("testdata/formats.json")
	if err == nil {
		err = json.Unmarshal(data, &table)
	}
	if err != nil || len(table.Durations) == 0 || len(table.Sizes) == 0 {
		t.Fatalf("got %v and %v, want both tables", table, err)
	}
	for ms, want := range table.Durations {
		if got := Duration(time.Duration(ms) * time.Millisecond); got != want {
			t.Errorf("%d ms: got %q, want %q", ms, got, want)
		}
	}
	for n, want := range table.Sizes {
		if got := phrase.Bytes(n); got != want {
			t.Errorf("%d bytes: got %q, want %q", n, got, want)
		}
	}
}
