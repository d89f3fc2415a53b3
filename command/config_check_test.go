package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

func TestConfigCheck(t *testing.T) {
	const server, client = "server { enabled = true }\n", "client {\nenabled = true\n"
	for name, c := range map[string]struct {
		first, second, want string
		code                int
	}{
		"valid":       {first: server},
		"replaced":    {first: server, second: server},
		"merged":      {first: server, second: "server { bootstrap_expect = 1 }", want: "b.hcl is merged with settings of earlier files"},
		"ports":       {first: server + "ports { http = 7611 }", want: "set twice", code: 2},
		"no role":     {want: "no role", code: 2},
		"log level":   {first: server + `log_level = "loud"`, want: "log level", code: 2},
		"level":       {first: "server {\nenabled = true\nmax_level = 99\n}", want: "max_level", code: 2},
		"floor":       {first: fmt.Sprintf("server {\nenabled = true\nmax_level = %d\n}", level.Floor-1), want: "max_level", code: 2},
		"held":        {first: fmt.Sprintf("server {\nenabled = true\nmax_level = %d\n}", level.Floor)},
		"secrets key": {first: "server {\nenabled = true\nsecrets_key_file = \"/missing\"\n}", want: "/missing", code: 2},
		"TLS keys":    {first: server + "tls {\nca = \"/a\"\ncert = \"/b\"\nkey = \"/c\"\n}", want: "TLS keys", code: 2},
		"cache":       {first: client + "cache = \"much\"\n}", want: "cache size", code: 2},
		"data_dir":    {first: server, second: `data_dir = "relative"`, want: "not absolute", code: 2},
		"not joined":  {first: `cluster { role = "client" }`, want: "has not joined", code: 2},
	} {
		dir := t.TempDir()
		data := filepath.Join(dir, "data")
		for file, content := range map[string]string{"a.hcl": "data_dir = \"" + data + "\"\n" + c.first, "b.hcl": c.second} {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		r := runCLI(t.Context(), "config", "check", dir)
		code, stderr := r.code, r.diagnostics()
		if code != c.code || !strings.Contains(stderr, c.want) || c.want == "" && stderr != "" {
			t.Errorf("%s: got exit code %d and %q, want %d and %q", name, code, stderr, c.code, c.want)
		}
		if _, err := os.Stat(data); err == nil {
			t.Errorf("%s: got a data directory, want nothing written", name)
		}
	}
}
