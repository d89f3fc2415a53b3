package agent

import (
	"strings"
	"testing"
)

// TestFilesMergeBySetting: a second file's server block reset the retention of the first.
func TestFilesMergeBySetting(t *testing.T) {
	got, err := loadFiles(t, "insecure = true\nserver {\n enabled = true\n bootstrap_expect = 3\n retention { runs = 7 }\n}\n",
		"insecure = false\nserver { bootstrap_expect = 5 }\n")
	must(t, err)
	if s := got.Server; got.Insecure || !s.Enabled || s.BootstrapExpect != 5 || s.Retention == nil || s.Retention.Runs != 7 {
		t.Errorf("got insecure %t and %+v, want the later values, and the settings that only the first file has", got.Insecure, s)
	}
	warning := strings.Join(got.warnings, "\n")
	if !strings.Contains(warning, "server.enabled (") || !strings.Contains(warning, "server.retention.runs (") ||
		strings.Contains(warning, "bootstrap_expect") {
		t.Errorf("got the warnings %q, want only the settings of the first file named", warning)
	}
}

// TestMergeWithoutWarning: separate blocks, and lists that add up, hide nothing from the reader of a block's last file.
func TestMergeWithoutWarning(t *testing.T) {
	got, err := loadFiles(t, "server { enabled = true }\nclient {\n file_root \"/a\" {}\n}\n", "client {\n file_root \"/b\" {}\n}\n")
	must(t, err)
	if len(got.warnings) > 0 || len(got.Client.FileRoots) != 2 {
		t.Errorf("got the warnings %q and %d file roots, want none and 2", got.warnings, len(got.Client.FileRoots))
	}
}

func TestBlockTwiceInOneFile(t *testing.T) {
	if _, err := loadFiles(t, "server {}\n", "server {}\nserver {}\n"); err == nil || !strings.Contains(err.Error(), "Duplicate server") {
		t.Errorf("got %v, want an error about the duplicate", err)
	}
}
