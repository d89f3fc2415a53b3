package jobtest

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// ReadTree returns the bytes of all files below a directory, by path, except for lock files, whose content is
// meaningless.
func ReadTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		all[path] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// DiffTrees describes how two results of ReadTree differ, one path per line.
func DiffTrees(a, b map[string]string) (diff string) {
	for path := range b {
		if _, ok := a[path]; !ok {
			diff += path + " is new\n"
		}
	}
	for path, content := range a {
		if now, ok := b[path]; !ok {
			diff += path + " is gone\n"
		} else if now != content {
			diff += path + " has changed\n"
		}
	}
	return diff
}

// ListFiles lists the files below a directory.
func ListFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		rel, err := filepath.Rel(dir, path)
		files = append(files, rel)
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return files
}

// SHA256Hex returns the digest of a content.
func SHA256Hex(content string) string {
	sum := sha256.Sum256([]byte(content))
	return hex.EncodeToString(sum[:])
}

// CheckPublished compares the files in a directory with the expected digests of one output's files. It must contain
// nothing else.
func CheckPublished(t *testing.T, dir, run string, want map[string]string) {
	t.Helper()
	var manifest struct {
		Run, List  string
		Files      int
		ListSHA256 string `json:"list_sha256"`
	}
	if err := json.Unmarshal([]byte(harness.ReadFile(t, dir, run, "manifest.json")), &manifest); err != nil {
		t.Fatal(err)
	}
	list := harness.ReadFile(t, dir, run, manifest.List)
	if manifest.Run != run || SHA256Hex(list) != manifest.ListSHA256 || manifest.Files != len(want) {
		t.Errorf("got manifest %+v, want %d files", manifest, len(want))
	}
	named := map[string]bool{"manifest.json": true, manifest.List: true, filepath.Join(filepath.Dir(manifest.List), "result.json"): true}
	lines := strings.Split(strings.TrimSpace(list), "\n")
	if len(lines) != len(want) {
		t.Errorf("got %d listed files, want %d", len(lines), len(want))
	}
	for _, line := range lines {
		var f struct{ Path, SHA256, Name string }
		if err := json.Unmarshal([]byte(line), &f); err != nil {
			t.Fatal(err)
		}
		named[f.Name] = true
		if got := SHA256Hex(harness.ReadFile(t, dir, run, f.Name)); got != want[f.Path] || f.SHA256 != got {
			t.Errorf("%s: got digest %s, listed as %s, want %s", f.Path, got, f.SHA256, want[f.Path])
		}
	}
	for _, path := range ListFiles(t, dir) {
		if rel, ok := strings.CutPrefix(path, run+"/"); !ok || !named[rel] {
			t.Errorf("%s was left behind", path)
		}
	}
}
