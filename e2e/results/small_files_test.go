package results

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestSmallFilesShareRequests: each small file cost a request. An agent without the route for several still delivers all.
func TestSmallFilesShareRequests(t *testing.T) {
	t.Parallel()
	const partitions = 20
	a := harness.StartDev(t)
	a.MustRun("job", "run", "-id", "small", jobspec(t, jobtest.ShellJob("small", partitions,
		`echo $SHEAF_PARTITION_INDEX > "$SHEAF_OUTPUT_OUT/a, b+$SHEAF_PARTITION_INDEX"`, `output "out" { path = "/out" }`)))
	target, err := url.Parse(a.Address)
	if err != nil {
		t.Fatal(err)
	}
	for hasRoute, want := range map[bool]int32{true: 0, false: partitions} {
		var singles atomic.Int32
		proxy := httputil.NewSingleHostReverseProxy(target)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if path.Base(r.URL.Path) == "files" && !hasRoute {
				http.NotFound(w, r)
				return
			}
			if path.Base(r.URL.Path) == "file" {
				singles.Add(1)
			}
			proxy.ServeHTTP(w, r)
		}))
		dir := filepath.Join(t.TempDir(), "result")
		a.MustRun("job", "results", "-address", server.URL, "-o", dir, "small")
		server.Close()
		for i := range partitions {
			if got := read(t, dir, "outputs", "out", "a, b+"+strconv.Itoa(i)); got != strconv.Itoa(i)+"\n" {
				t.Errorf("file %d: got %q", i, got)
			}
		}
		if got := singles.Load(); got != want {
			t.Errorf("with the route: %t: got %d requests for single files, want %d", hasRoute, got, want)
		}
	}
}
