package nodes

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestDataDirectories: a data directory that belongs to another agent or is unusable is rejected with the reason, and
// nothing in it changes.
func TestDataDirectories(t *testing.T) {
	t.Parallel()
	server, client := harness.ServerBlock(), harness.ClientBlock(`drivers = ["mock"]`)
	inRegion := func(region, roles string) string { return fmt.Sprintf("region = %q\n%s", region, roles) }
	start := func(dir, body string, join ...string) harness.Result {
		return jobtest.StartRejected(t, harness.Config{DataDir: dir, Body: body, Join: join})
	}
	a := harness.StartAgent(t, harness.Config{Body: inRegion("here", server+client)})
	if r := start(a.DataDir, inRegion("here", server)); r.Code == 0 || !strings.Contains(r.Stderr, "in use by another agent") {
		t.Errorf("in use, started as a server: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
	if r := start(a.DataDir, inRegion("here", client)); r.Code == 0 || !strings.Contains(r.Stderr, "another process uses") {
		t.Errorf("in use, started as a client: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
	a.Stop()
	a.Start() // the rejected agents have not corrupted its directory
	a.Stop()

	before := jobtest.ReadTree(t, a.DataDir)
	if r := start(a.DataDir, inRegion("elsewhere", server)); r.Code == 0 || !strings.Contains(r.Stderr, `belongs to region "here"`) {
		t.Errorf("another region: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
	if diff := jobtest.DiffTrees(before, jobtest.ReadTree(t, a.DataDir)); diff != "" {
		t.Errorf("another region: the directory changed:\n%s", diff)
	}

	identity := filepath.Join(a.DataDir, "server", "raft", "identity.json")
	content, err := os.ReadFile(identity)
	if err != nil {
		t.Fatal(err)
	}
	newer := regexp.MustCompile(`"format":\d+`).ReplaceAll(content, []byte(`"format":99`))
	if bytes.Equal(newer, content) {
		t.Fatalf("%s has no format: %s", identity, content)
	}
	if err := os.WriteFile(identity, newer, 0o600); err != nil {
		t.Fatal(err)
	}
	before = jobtest.ReadTree(t, a.DataDir)
	if r := start(a.DataDir, inRegion("here", server)); r.Code == 0 || !strings.Contains(r.Stderr, "written by a newer version") {
		t.Errorf("newer version: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
	if diff := jobtest.DiffTrees(before, jobtest.ReadTree(t, a.DataDir)); diff != "" {
		t.Errorf("newer version: the directory changed:\n%s", diff)
	}

	// The client of the first cluster starts next to the server of a second one.
	second := harness.StartAgent(t, harness.Config{Name: "second", Body: inRegion("here", server)})
	before = jobtest.ReadTree(t, a.DataDir)
	if r := start(a.DataDir, inRegion("here", client), second.GossipAddress()); r.Code != 1 ||
		!strings.Contains(r.Stderr, "the node belongs to cluster") {
		t.Errorf("another cluster: got exit code %d, want 1 and the expected message\n%s", r.Code, r.Stderr)
	}
	if diff := jobtest.DiffTrees(before, jobtest.ReadTree(t, a.DataDir)); diff != "" {
		t.Errorf("another cluster: the directory changed:\n%s", diff)
	}

	file := filepath.Join(t.TempDir(), "file")
	write(t, file, "precious")
	for name, dir := range map[string]string{"a file": file, "below a file": filepath.Join(file, "x"),
		"where nothing can be made": "/proc/sheaf"} {
		for _, role := range []string{server, client} {
			if r := start(dir, inRegion("here", role)); r.Code == 0 || r.Code == 124 || !strings.Contains(r.Stderr, "data directory") ||
				!strings.Contains(r.Stderr, dir) {
				t.Errorf("%s as data directory of a %.6s: got exit code %d, want a failure and the expected message\n%s",
					name, role, r.Code, r.Stderr)
			}
		}
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "precious" {
		t.Errorf("got %q, %v, want the file unchanged", b, err)
	}
}
