package client

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// TestExpectedOutputs: a client checks the outputs that the log places on it, and reports the missing ones
// in one message.
func TestExpectedOutputs(t *testing.T) {
	l := newFakeLeader(t)
	cfg := l.config(withSpy)
	l.start(cfg)
	l.run("r", spyJob(map[string]any{"write": "precious"}, withOutput), 4)
	l.assign("r", 0, 4, 1)
	l.waitFor("all results", func() bool { return len(l.results) == 4 })
	e := &wire.Expected{Outputs: executions("r", wire.Kind_KIND_PARTITION, 0, 4, 1)}
	for _, id := range []string{"r.0.1", "r.1.1", "r.2.1", "r.3.1"} {
		digest := l.result(id).digest
		e.Digests = append(e.Digests, digest[:]...)
	}
	expect := func(e *wire.Expected) { l.send(&wire.FromServer{Body: &wire.FromServer_Expected{Expected: e}}) }
	digest := l.result("r.0.1").digest
	// This output exists, so the next report belongs to the second request.
	expect(&wire.Expected{Outputs: executions("r", wire.Kind_KIND_PARTITION, 0, 1, 1), Digests: digest[:]})
	expect(&wire.Expected{Outputs: &wire.Executions{Run: "r"}, MergeAttempt: 1})
	l.waitFor("the merged manifest is missing", func() bool { return len(l.missing) == 1 })
	if got := l.missing[0]; got.GetMergeAttempt() != 1 || len(got.GetOutputs().GetFirst()) != 0 {
		t.Errorf("got report %v, want only merge attempt 1", got)
	}
	for _, attempt := range []string{"1.1", "2.1"} {
		if err := os.RemoveAll(filepath.Dir(filepath.Dir(outputFile(cfg, attempt)))); err != nil {
			t.Fatal(err)
		}
	}
	expect(e)
	l.waitFor("outputs are missing", func() bool { return len(l.missing) == 2 })
	if o := l.missing[1].GetOutputs(); len(o.GetFirst()) != 1 || o.First[0] != 1 || o.Count[0] != 2 || o.Attempt[0] != 1 ||
		l.missing[1].GetReason() == "" {
		t.Errorf("got report %v, want partitions 1 and 2", l.missing[1])
	}
}
