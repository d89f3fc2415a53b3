package command

import (
	"os"
	"path/filepath"
	"testing"
)

// TestFilesOfPowerShell: `agent … > FILE` writes UTF-16 there, with a byte order mark and other line endings.
func TestFilesOfPowerShell(t *testing.T) {
	wide := func(text string) string {
		out := "\xff\xfe"
		for _, c := range []byte(text) {
			out += string([]byte{c, 0})
		}
		return out
	}
	dir := t.TempDir()
	file := write(t, filepath.Join(dir, "job.hcl"),
		wide("job \"j\" {\r\n  task \"t\" {\r\n    driver = \"exec\"\r\n    config {\r\n      command = \"true\"\r\n    }\r\n  }\r\n}\r\n"))
	if out, _, err := run(t, "job", "validate", file); err != nil {
		t.Errorf("%s, %v", out, err)
	}
	t.Setenv("XDG_CONFIG_HOME", dir)
	if err := os.Mkdir(filepath.Join(dir, "sheaf"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(tokenFile(), []byte(wide("secret\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if token, err := ownToken(); err != nil || token != "secret" {
		t.Errorf("token %q, %v", token, err)
	}
	for _, text := range []string{"", "a", "plain \xff", "é"} {
		if got := string(inUTF8([]byte(text))); got != text {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}
