package server_test

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// reportRunning reports an execution as started.
func (f *fakeClient) reportRunning(w execution) {
	f.out <- &wire.FromClient{Body: &wire.FromClient_Running{Running: &wire.Executions{
		Run: string(w.run), Generation: w.generation, First: []uint32{w.partition}, Count: []uint32{1}, Attempt: []uint32{w.attempt}}}}
}

// TestASlowPartitionGetsABackup: a slow partition gets a backup on another node, and the first attempt to finish
// counts. A later result of the other attempt is superseded, and its node must kill it.
func TestASlowPartitionGetsABackup(t *testing.T) {
	for name, backupOutcome := range map[string]sheaf.Outcome{"backup wins": sheaf.OutcomeSucceeded, "original wins": 0,
		"backup fails": sheaf.OutcomeFailed} {
		t.Run(name, func(t *testing.T) {
			h := startHost(t, "", "")
			decide := func(w execution) sheaf.Outcome {
				switch {
				case w.partition == 9 || w.partition == 7 && w.attempt != 2: // a backup that fails may be followed by another
					return 0
				case w.partition == 7:
					return backupOutcome
				}
				return sheaf.OutcomeSucceeded
			}
			fakes := map[sheaf.NodeID]*fakeClient{"a": newFakeClient(t, h, "a", decide).connect(nil),
				"b": newFakeClient(t, h, "b", decide).connect(nil)}
			h.submit(t, "r", job(count(40), func(j *sheaf.Job) { j.Backups = true }))
			r := h.awaitRun(t, "r", "two are left", func(r *state.Run) bool {
				return r.Counts().Succeeded == 38 && r.Counts().Assigned == 2
			})
			first := execution{run: "r", generation: 1, partition: 7, attempt: 1}
			slowID := h.Snapshot().NodeByNumber(r.Row(7).Node).ID
			slow := fakes[slowID]
			slow.reportRunning(first)
			other := fakes[map[sheaf.NodeID]sheaf.NodeID{"a": "b", "b": "a"}[slowID]]
			backup := first
			backup.attempt = 2
			other.await("the backup", func() bool { return other.assigned[backup] == 1 })
			finish := func(f *fakeClient, w execution) {
				res := &wire.Results{Run: "r", Generation: 1, Node: f.id, Session: f.session}
				addResult(res, w, sheaf.OutcomeSucceeded)
				f.out <- &wire.FromClient{Body: &wire.FromClient_Results{Results: res}}
			}
			last := func() *state.Run {
				w := first
				w.partition = 9
				finish(fakes[h.Snapshot().NodeByNumber(r.Row(9).Node).ID], w)
				return h.awaitStatus(t, "r", sheaf.RunSucceeded)
			}
			loser, lost := slow, first
			switch backupOutcome {
			case sheaf.OutcomeFailed:
				h.awaitRun(t, "r", "the backup has failed", func(r *state.Run) bool { return r.Row(7).Failures == 1 })
				finish(slow, first)
				if row := last().Row(7); row.Attempt != 1 || row.Failures != 1 {
					t.Errorf("got %+v, want attempt 1 committed after one failure", row)
				}
				return
			case 0:
				// The node may get the backup before the leader has recorded the reason.
				await(t, "the explanation names the backup and its reason", func() bool {
					e, err := h.Explain("r", 7)
					summary := strings.Join(e.Summary, "; ")
					return err == nil && strings.Contains(summary, "is a backup on node "+other.id) &&
						strings.Contains(summary, "had been running for")
				})
				loser, lost = other, backup
				finish(slow, first)
			}
			lost.generation = 0 // kills have no generation
			loser.await("the end of the loser", func() bool { return loser.kills[lost] })
			if loser == slow {
				finish(slow, first)
				slow.await("its answer", func() bool { return slow.verdicts[wire.Verdict_VERDICT_SUPERSEDED] == 1 })
			}
			r = last()
			if row := r.Row(7); row.Attempt == lost.attempt || r.Backups != 0 || row.Failures+row.Losses != 0 {
				t.Errorf("got %+v and %d backups, want the winner committed at no cost and no backup", row, r.Backups)
			}
		})
	}
}

// TestNoBackupUnlessAllowed: there are no backups unless the job allows them.
func TestNoBackupUnlessAllowed(t *testing.T) {
	h := startHost(t, "", "")
	decide := func(w execution) sheaf.Outcome {
		if w.run == "r" && w.partition == 7 || w.partition == 8 && w.attempt == 1 {
			return 0
		}
		return sheaf.OutcomeSucceeded
	}
	fakes := map[sheaf.NodeID]*fakeClient{"a": newFakeClient(t, h, "a", decide).connect(nil),
		"b": newFakeClient(t, h, "b", decide).connect(nil)}
	for _, id := range []sheaf.RunID{"r", "s"} { // s shows that enough time has passed for a backup
		h.submit(t, id, job(count(40), func(j *sheaf.Job) { j.Backups = id == "s" }))
		p := map[sheaf.RunID]int{"r": 7, "s": 8}[id]
		r := h.awaitRun(t, id, "few are left", func(r *state.Run) bool {
			return r.Counts().Succeeded >= 38 && r.Row(p).State == sheaf.PartitionAssigned
		})
		fakes[h.Snapshot().NodeByNumber(r.Row(p).Node).ID].reportRunning(execution{run: id, generation: 1, partition: uint32(p),
			attempt: 1})
	}
	h.awaitStatus(t, "s", sheaf.RunSucceeded)
	if r := h.Snapshot().Run("r"); r.Backups != 0 || r.Row(7).Fence != 1 {
		t.Errorf("got %+v, want no backup", r.Row(7))
	}
}

// TestQueuedWorkMovesToIdleNode: at the end of a run, executions queued on a busy node move to a new, idle node.
func TestQueuedWorkMovesToIdleNode(t *testing.T) {
	h := startHost(t, "", "")
	a := newFakeClient(t, h, "a", func(w execution) sheaf.Outcome {
		if w.partition < 10 {
			return sheaf.OutcomeSucceeded
		}
		return 0
	})
	a.durationMs = 60_000
	a.isQueued = func(w execution) bool { return w.partition >= 20 }
	a.connect(nil)
	h.submit(t, "r", job(count(30)))
	h.awaitRun(t, "r", "all is placed", func(r *state.Run) bool { return r.Counts().Succeeded == 10 && r.Counts().Assigned == 20 })
	b := newFakeClient(t, h, "b", succeed).connect(nil)
	b.await("the half that waited", func() bool { return len(b.assigned) == 10 })
	h.awaitRun(t, "r", "they are done", func(r *state.Run) bool { return r.Counts().Succeeded == 20 && r.Counts().Assigned == 10 })
}
