package harness

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// RandomFiles returns a new directory with files of random bytes, named 0, 1 and so on.
func RandomFiles(t testing.TB, count, size int) string {
	t.Helper()
	dir, content := TempDir(t), make([]byte, size)
	for i := range count {
		_, _ = rand.Read(content) // never fails
		WriteFile(t, filepath.Join(dir, fmt.Sprint(i)), string(content))
	}
	return dir
}

// CheckPublished checks that the manifest in a published run's directory names exactly the files of wantDir, with their digests.
func CheckPublished(t testing.TB, dir, wantDir string) {
	t.Helper()
	digest := func(path ...string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(ReadFile(t, path...)))) }
	var manifest struct{ List string }
	if err := json.Unmarshal([]byte(ReadFile(t, dir, "manifest.json")), &manifest); err != nil {
		t.Fatal(err)
	}
	got, want := map[string]string{}, map[string]string{}
	for line := range strings.Lines(ReadFile(t, dir, manifest.List)) {
		var f struct{ Path, SHA256, Name string }
		if err := json.Unmarshal([]byte(line), &f); err != nil {
			t.Fatal(err)
		}
		if got[f.Path] = digest(dir, f.Name); got[f.Path] != f.SHA256 {
			t.Errorf("object %s: got digest %s, want %s as listed", f.Name, got[f.Path], f.SHA256)
		}
	}
	entries, err := os.ReadDir(wantDir)
	for _, e := range entries {
		want[e.Name()] = digest(wantDir, e.Name())
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("published in %s: got %.8s, want %.8s (%v)", dir, got, want, err)
	}
}
