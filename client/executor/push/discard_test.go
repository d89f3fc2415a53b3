package push

import (
	"testing"

	"github.com/sheaf-run/agent/client/execution"
)

// TestOnlyWorthlessResultsAreDiscarded: a node has deleted the objects of an attempt that its first holder had committed late.
func TestOnlyWorthlessResultsAreDiscarded(t *testing.T) {
	rejected, offered, recovered := &execution.Result{}, &execution.Result{}, &execution.Result{Recovered: true}
	p := New(nil, nil, Config{})
	p.offered[offered] = true
	b := &batch{uncommitted: []*execution.Result{rejected, offered, recovered}}
	for name, r := range map[string]*execution.Result{"rejected": rejected, "offered": offered, "recovered": recovered, "committed": {}} {
		if got := p.isWorthless(b, r); got != (r == rejected) {
			t.Errorf("%s: got %v, want %v", name, got, !got)
		}
	}
}
