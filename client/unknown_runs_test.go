package client

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// TestUnknownRunsAreKept: a client keeps the results of a run that the servers do not know, and deletes those of
// a run that the servers report as deleted.
func TestUnknownRunsAreKept(t *testing.T) {
	l := newFakeLeader(t)
	cfg := l.config(withSpy)
	l.start(cfg)
	for _, id := range []string{"r", "gone"} {
		l.run(id, spyJob(map[string]any{"write": "precious"}, withOutput), 1)
		l.assign(id, 0, 1, 1)
		l.result(id + ".0.1")
	}
	if hello := l.disconnect(); len(hello.GetKept()) != 2 {
		t.Fatalf("got runs %v, want two", hello.GetKept())
	}
	l.send(&wire.FromServer{Body: &wire.FromServer_End{End: &wire.RunEnd{Run: "r", Unknown: true}}})
	l.send(&wire.FromServer{Body: &wire.FromServer_End{End: &wire.RunEnd{Run: "gone", Delete: true}}})
	waitForRemoval(t, filepath.Join(cfg.DataDir, "store", "runs", "gone"))
	if b, err := os.ReadFile(outputFile(cfg, "0.1")); err != nil || string(b) != "precious" {
		t.Errorf("unknown run: got output %q, %v, want it kept", b, err)
	}
}
