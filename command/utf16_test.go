package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
)

// TestUTF16Files: `agent … > FILE` writes UTF-16 there, with a byte order mark and other line endings.
func TestUTF16Files(t *testing.T) {
	wide := func(text string) string {
		out := "\xff\xfe"
		for _, c := range []byte(text) {
			out += string([]byte{c, 0})
		}
		return out
	}
	dir := t.TempDir()
	file := writeFile(t, filepath.Join(dir, "job.hcl"),
		wide("job \"j\" {\r\n  task \"t\" {\r\n    driver = \"exec\"\r\n    config {\r\n      command = \"true\"\r\n    }\r\n  }\r\n}\r\n"))
	if out, _, err := execute(t, "job", "validate", file); err != nil {
		t.Errorf("got %q, %v, want a valid job", out, err)
	}
	t.Setenv("XDG_CONFIG_HOME", dir)
	if err := os.Mkdir(filepath.Join(dir, "sheaf"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(connection.TokenFile(), []byte(wide("secret\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"version":%q}`, r.Header.Get(api.HeaderToken))
	}))
	defer agent.Close()
	t.Setenv("SHEAF_TOKEN", "")
	if got := runCLI(t.Context(), "version", "-address", agent.URL, "-t", "{{.agent}}"); got.out != "secret\n" {
		t.Errorf("got %+v, want the token of the file", got)
	}
}
