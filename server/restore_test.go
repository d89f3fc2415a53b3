package server_test

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRestoreOfWrongSnapshot: nodes keep the results of runs that a restored snapshot does not know. After the correct
// snapshot is restored, the servers have the nodes check the outputs that it names, and a single retry recreates all missing ones.
// The replaced states are kept.
func TestRestoreOfWrongSnapshot(t *testing.T) {
	dir := tempDir(t)
	h := startHost(t, dir, "")
	f := newFakeClient(t, h, "a", succeed).connect(nil)
	save := func() []byte {
		var b bytes.Buffer
		if err := h.SaveSnapshot(t.Context(), &b); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	restore := func(snapshot []byte) {
		t.Helper()
		if _, err := h.RestoreSnapshot(t.Context(), bytes.NewReader(snapshot), false); err != nil {
			t.Fatal(err)
		}
		<-f.closed
		await(t, "the server leads again", func() bool { return h.VerifyRead(t.Context()) == nil })
		f.connect(&wire.Hello{Kept: []string{"r"}})
	}
	apiErr := save()
	h.submit(t, "r", job(count(3)))
	h.awaitStatus(t, "r", sheaf.RunSucceeded)
	right := save()

	restore(apiErr)
	var deleted bool
	f.await("it hears that the run is unknown", func() (heard bool) {
		deleted, heard = f.ended["r"]
		return heard
	})
	if deleted {
		t.Error("got a deletion of a run that the restored snapshot does not know, want its results kept")
	}
	f.reportsMissing = true
	restore(right)
	h.awaitRun(t, "r", "all outputs count as lost", func(r *state.Run) bool { return r.Lost.Len() == 3 })
	if _, err := h.Retry(t.Context(), "r", server.RetryLost, nil, 0); err != nil {
		t.Fatal(err)
	}
	r := h.awaitStatus(t, "r", sheaf.RunSucceeded)
	for p := range 3 {
		if row := r.Row(p); wire.AttemptCount(row.Attempt) != 2 || row.Attempt < 2*wire.EpochAttempts {
			t.Errorf("partition %d: got %+v, want the second attempt, numbered after two restores", p, row)
		}
	}
	retained, err := filepath.Glob(filepath.Join(dir, "replaced", "*.snap"))
	if err != nil || len(retained) != 2 {
		t.Fatalf("got replaced states %v, %v; want two", retained, err)
	}
	if got, err := server.Inspect(retained[0]); err != nil || got.State.Runs != 1 {
		t.Errorf("first replaced state: got %d runs, %v; want 1", got.State.Runs, err)
	}
}
