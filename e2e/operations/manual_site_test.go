package operations

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestManualAsSite builds the site of `make site`. Its links lead somewhere, and its search needs no other host.
func TestManualAsSite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := func(env string, args ...string) {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Env = append(os.Environ(), env)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: got %v\n%s", args, err, out)
		}
	}
	run("PYTHONDONTWRITEBYTECODE=1", "mkdocs", "build", "--strict", "-f", "../../tools/site/mkdocs.yml", "-d", dir)
	files, _ := filepath.Glob(dir + "/*.html")
	texts := map[string]string{}
	for _, file := range files {
		texts[filepath.Base(file)] = harness.ReadFile(t, file)
	}
	for name, text := range texts {
		for _, link := range regexp.MustCompile(`href="([a-z-]+\.html)#([^"]+)"`).FindAllStringSubmatch(text, -1) {
			if !strings.Contains(texts[link[1]], `id="`+link[2]+`"`) {
				t.Errorf("%s: got %s, which leads to no heading", name, link[0])
			}
		}
	}
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer server.Close()
	run("PAGE="+server.URL, "node", "../page/site.mjs")
}
