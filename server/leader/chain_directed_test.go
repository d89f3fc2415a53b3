package leader

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/notify"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// directed plays a history that random ones seldom reach, after each job that can has run.
func directed(t *testing.T, name string, jobs []chainJob, play func(*chainSim)) {
	t.Run(name, func(t *testing.T) {
		playChain(t, 0, func(*rand.Rand) []chainJob { return jobs }, func(w *chainSim) {
			w.pass(time.Minute)
			play(w)
		})
	})
}

// TestSlowBranches: branches that are slower than their forks, and out of step, still meet.
func TestSlowBranches(t *testing.T) {
	outOfStep := func(branch, quiet string) func(*chainSim) {
		return func(w *chainSim) {
			w.pause(branch)
			for range 3 {
				w.change("a")
				w.pass(5 * time.Second)
			}
			w.resume(branch)
			w.flood(quiet)
		}
	}
	slow := func(follows string) chainJob { return chainJob{follows: follows, seconds: 20, keep: 1} }
	root := chainJob{bucket: 1, seconds: 1, keep: 1}
	nested := []chainJob{root, {follows: "a", bucket: 1}, slow("b"), slow("b"), {follows: "acd"}}
	directed(t, "one fork", []chainJob{root, slow("a"), slow("a"), {follows: "bc"}}, outOfStep("c", ""))
	directed(t, "fork below a fork", nested, outOfStep("d", ""))
	directed(t, "quiet upper fork", nested, outOfStep("d", "a"))
	directed(t, "two forks", []chainJob{root, root, slow("a"), slow("b"), slow("ad"), slow("bc"), {follows: "ef"}}, outOfStep("e", ""))
}

// TestUnchangedBranch: a branch whose result stays the same holds up no day.
func TestUnchangedBranch(t *testing.T) {
	jobs := []chainJob{{dated: true}, {follows: "a", coarse: true}, {follows: "a", seconds: 20}, {follows: "b"}, {follows: "cd"}}
	directed(t, "one leader", jobs, func(w *chainSim) { w.backfill(0) })
	directed(t, "elections", jobs, func(w *chainSim) { w.backfill(4) })
}

// TestBlockedJoin: a join notifies once, also while its own data start runs and leaders change.
func TestBlockedJoin(t *testing.T) {
	for message, stop := range map[string]func(*chainSim){
		`job "b" has failed`: func(w *chainSim) { w.update(func() { w.job("b").broken = true }) },
		`job "b" is paused`:  func(w *chainSim) { w.pause("b") },
	} {
		directed(t, message, []chainJob{{bucket: 1}, {follows: "a"}, {follows: "a"}, {follows: "bc", bucket: 1}}, func(w *chainSim) {
			stop(w)
			w.change("a")
			w.pass(55 * time.Second)
			w.wantEvents("d", "", "")
			for range 3 {
				w.pass(2 * time.Minute)
				w.change("a")
				w.change("d")
				w.elect()
			}
			w.pass(2 * time.Minute)
			w.wantEvents("d", "failed", message)
			if got := len(w.runsOf("d")); got != 4 {
				t.Errorf("got %d runs of the join, want one for each change of its own data", got)
			}
			w.repair()
			w.checkContract(false)
			w.wantEvents("d", "failed recovered", "")
		})
	}
}

// TestRepeatedRuns: which runs start although their data are the same.
func TestRepeatedRuns(t *testing.T) {
	lookup := []chainJob{{bucket: 1}, {bucket: 1, follows: "a"}}
	deleteNewest := func(w *chainSim, name string) {
		w.try(&fsm.DeleteRun{Run: string(w.newest(name, "").id)})
		w.settle()
	}
	directed(t, "a quiet week", lookup, func(w *chainSim) {
		w.settle()
		w.change("b")
		w.checkContract(false)
		w.wantRuns(1, 2)
	})
	directed(t, "once", lookup, func(w *chainSim) {
		deleteNewest(w, "a")
		w.wantRuns(2, 1)
		w.wantEvents("b", "", "")
		deleteNewest(w, "a")
		w.wantRuns(2, 1)
		w.wantEvents("b", "failed", "only once")
	})
	directed(t, "no older result meanwhile", []chainJob{{bucket: 1, seconds: 20}, lookup[1]}, func(w *chainSim) {
		w.change("a")
		w.pass(time.Minute)
		w.try(&fsm.DeleteRun{Run: string(w.newest("b", "").id)})
		deleteNewest(w, "a")
		w.wantRuns(3, 2)
	})
	directed(t, "one attempt", []chainJob{{bucket: 1, attempts: 1}, lookup[1]}, func(w *chainSim) {
		deleteNewest(w, "a")
		w.wantRuns(1, 1)
		w.wantEvents("b", "failed", "attempts = 1")
	})
	directed(t, "paused", lookup, func(w *chainSim) {
		w.pause("a")
		deleteNewest(w, "a")
		w.wantEvents("b", "failed", "paused")
		w.resume("a")
		w.checkContract(false)
		w.wantRuns(2, 1)
	})
	directed(t, "not needed", []chainJob{{bucket: 1}, {follows: "a"}, {follows: "a"}, {follows: "bc"}}, func(w *chainSim) {
		for _, j := range w.jobs {
			deleteNewest(w, j.name)
			w.submit(j)
		}
		w.elect()
		w.checkContract(false)
		w.wantRuns(1, 1, 1, 1)
	})
	directed(t, "all nodes", []chainJob{{bucket: 1}, {follows: "a"}, {bucket: 1}, {follows: "c", lookups: "b"}}, func(w *chainSim) {
		w.loseNode()
		w.loseNode()
		w.change("c")
		w.pass(80 * time.Second)
		w.wantRuns(1, 1, 2, 1) // the nodes may return
		w.checkContract(false)
		w.wantRuns(2, 2, 2, 2)
		w.wantEvents("d", "", "")
	})
	directed(t, "lost while it is read", []chainJob{{bucket: 1}, {follows: "a", seconds: 20}}, func(w *chainSim) {
		w.change("a")
		w.pass(10 * time.Second)
		w.loseResult(w.newest("a", "").id)
		w.checkContract(false)
		w.wantRuns(3, 3)
	})
	directed(t, "corrected", []chainJob{{bucket: 1, broken: true}}, func(w *chainSim) {
		w.submit(w.job("a"))
		w.settle()
		w.wantRuns(2)
		for range 2 { // the second time, it is healthy
			w.repair()
			w.checkContract(false)
			w.wantRuns(3)
		}
	})
}

// TestLostDay: a day of a branch is made again from the run above it. If that is lost too, the other days continue.
func TestLostDay(t *testing.T) {
	jobs := []chainJob{{dated: true}, {follows: "a", dayFrom: "a"}, {follows: "a", dayFrom: "a"}, {follows: "bc", dayFrom: "b"}}
	lose := func(w *chainSim, names ...string) map[string]map[string]string {
		w.pause("d")
		days := w.startDays()
		w.settle()
		for _, name := range names {
			w.loseResult(w.newest(name, "3").id)
		}
		w.resume("d")
		w.settle()
		return days
	}
	directed(t, "of a branch", jobs, func(w *chainSim) {
		w.wantDays(lose(w, "b"))
		w.wantRuns(6, 7, 6, 6)
		w.wantEvents("d", "", "")
	})
	directed(t, "and of the fork", jobs, func(w *chainSim) {
		days := lose(w, "a", "b")
		delete(days, "3")
		w.wantDays(days)
		w.wantRuns(6, 6, 6, 5)
		w.wantEvents("d", "failed", "day=3")
	})
}

// TestLostUploadBlocks: no run can start without it, and the job said so only in its status.
func TestLostUploadBlocks(t *testing.T) {
	directed(t, "with its node", []chainJob{{bucket: 1}}, func(w *chainSim) {
		digest := make([]byte, sha256.Size)
		w.apply(&fsm.WriteUpload{Step: &fsm.WriteUpload_BeginPack_{
			BeginPack: &fsm.WriteUpload_BeginPack{Run: "pack", Namespace: "default", Sha256: digest}}})
		w.apply(&fsm.WriteUpload{Step: &fsm.WriteUpload_CommitPack_{
			CommitPack: &fsm.WriteUpload_CommitPack{Run: "pack", Node: w.nodes[0], OutputDigest: digest}}})
		w.apply(&fsm.WriteUpload{Step: &fsm.WriteUpload_Put_{Put: &fsm.WriteUpload_Put{Namespace: "default", Packs: digest, Indexes: 1}}})
		w.submitWith("a", func(job *sheaf.Job) {
			job.Inputs = append(job.Inputs, sheaf.Input{Name: "up", Source: state.NewUpload("default", digest, 1).URL, Mount: "/up"})
		})
		w.loseNode()
		w.pass(2 * time.Minute)
		w.wantEvents("a", "failed", "upload")
	})
}

// TestCatchUpBesideLaterJob: each start that was caught up waited a minute if another job was due later.
func TestCatchUpBesideLaterJob(t *testing.T) {
	directed(t, "ten starts", []chainJob{{schedule: true}, {dated: true}}, func(w *chainSim) {
		w.submitWith("a", func(job *sheaf.Job) { job.Periodic.CatchUp = sheaf.CatchUpAll })
		w.stop()
		w.sleep(20 * time.Minute)
		w.startTerm()
		w.pass(40 * time.Second)
		w.wantRuns(10, 0)
	})
}

func TestNotificationHasTheDay(t *testing.T) {
	directed(t, "of a follower", []chainJob{{dated: true}, {follows: "a", dayFrom: "a", badDay: "1"}}, func(w *chainSim) {
		w.startDay("1")
		w.pass(10 * time.Second)
		var got []string
		for n := range w.store.Snapshot().Notifications() {
			m := notify.Message(state.Cluster{}, "", n)
			got = append(got, m.Job, m.Event, m.Params.String())
		}
		if want := []string{"b", "failed", "day=1"}; !slices.Equal(got, want) {
			t.Errorf("got the notifications %q, want %q", got, want)
		}
	})
}
