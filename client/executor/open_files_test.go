package executor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestAnOutputMustBeClosed: what a worker has not closed may still be in its buffers, and must not be committed.
func TestAnOutputMustBeClosed(t *testing.T) {
	for written, counts := range map[string]bool{
		"a.txt": true, "a.txt/inner": true, "a.txt.gz": true, "a.csv": true,
		"ab.txt": false, "b.txt": false,
	} {
		t.Run(written, func(t *testing.T) {
			dir := t.TempDir()
			out, path := filepath.Join(dir, "a.txt"), filepath.Join(dir, written)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			f, err := os.Create(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := checkOutClosed(out); (err != nil) != counts || counts && !strings.Contains(err.Error(), written) {
				t.Errorf("while it is open: got %v, want an error with its name: %t", err, counts)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if err := checkOutClosed(out); err != nil {
				t.Errorf("after it was closed: %v", err)
			}
		})
	}
}
