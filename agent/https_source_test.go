package agent

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestHeaderFile: files saved by Windows editors begin with a BOM, which must not spoil the first header.
func TestHeaderFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "headers")
	c := HTTPSConfig{Pattern: "*", HeaderFile: path}
	write := func(data string) {
		if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("\ufeffAuthorization: Bearer x:y\r\n\r\nUser-Agent: crawler (me@example.org)\r\n")
	h, err := c.host()
	if want := map[string]string{"Authorization": "Bearer x:y", "User-Agent": "crawler (me@example.org)"}; err != nil ||
		!maps.Equal(h.Headers, want) {
		t.Errorf("got %q, %v, want %q", h.Headers, err, want)
	}
	write("A: b\nsecret")
	if _, err := c.host(); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), "line 2") ||
		strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v, want an invalid error that names line 2 without its content", err)
	}
}
