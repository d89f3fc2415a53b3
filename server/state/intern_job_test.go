package state_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRunsShareTheirJob: runs of the same job hold its files once, also after a restart.
func TestRunsShareTheirJob(t *testing.T) {
	s := state.New(&state.MemoryChunks{})
	for i := range 3 {
		job := &sheaf.Job{Name: "j", Namespace: "default",
			Task: sheaf.Task{Files: []sheaf.JobFile{{Path: "tool", Data: bytes.Repeat([]byte("x"), 1000)}}}}
		b, err := json.Marshal(job)
		if err != nil {
			t.Fatal(err)
		}
		txn := s.Begin(uint64(i+1), 1)
		txn.InsertRun(&state.Run{ID: sheaf.RunID(fmt.Sprint("r", i)), Job: job, JobJSON: b, Status: sheaf.RunSucceeded})
		txn.Commit()
	}
	var image bytes.Buffer
	if err := s.Snapshot().Persist(&image, s.Chunks()); err != nil {
		t.Fatal(err)
	}
	restored := state.New(&state.MemoryChunks{})
	if err := restored.Restore(&image); err != nil {
		t.Fatal(err)
	}
	for _, snap := range []*state.Snapshot{s.Snapshot(), restored.Snapshot()} {
		first := snap.Run("r0")
		for _, id := range []sheaf.RunID{"r1", "r2"} {
			r := snap.Run(id)
			if &r.JobJSON[0] != &first.JobJSON[0] || &r.Job.Task.Files[0].Data[0] != &first.Job.Task.Files[0].Data[0] {
				t.Errorf("run %s: got a copy of the job, want it shared", id)
			}
		}
	}
}
