package statedir

import (
	"errors"
	"testing"
	"time"
)

// TestBriefHolderIsAwaited: a run beside a plan found the state locked, and repeated all work.
func TestBriefHolderIsAwaited(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	plan, err := OpenShared("job")
	if err != nil {
		t.Fatal(err)
	}
	plan.MarkBrief()
	time.AfterFunc(2*lockTimeout, func() { plan.Close() })
	run, err := OpenShared("job")
	if err != nil {
		t.Fatalf("got %v, want the directory after the plan", err)
	}
	defer run.Close()
	if _, err := OpenShared("job"); !errors.Is(err, ErrLocked) {
		t.Errorf("got %v beside a run, want it locked", err)
	}
}
