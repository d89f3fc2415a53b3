package leader

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// sharedTable returns a diamond whose branches, a fast and a slow one, both follow the days and a table.
func sharedTable() []chainJob {
	return []chainJob{{dated: true}, {bucket: 1}, {follows: "ab", dayFrom: "a"}, {follows: "ab", dayFrom: "a", seconds: 20},
		{follows: "cd", dayFrom: "c"}}
}

func dayInPath(job *sheaf.Job) {
	job.Templated, job.Inputs = true, append(job.Inputs, sheaf.Input{Name: "more", Source: "s3://b/${param.day}", Mount: "/more"})
}

// TestSkippedDayKeepsTable: the new table that waited with an empty or invalid day was skipped too.
func TestSkippedDayKeepsTable(t *testing.T) {
	for _, bad := range []string{"2", ".."} {
		directed(t, bad, sharedTable()[:3], func(w *chainSim) {
			if bad == "2" {
				w.emptyDay("c", bad)
			} else {
				w.submitWith("c", dayInPath)
			}
			w.startDay("1")
			w.pass(time.Minute)
			w.startDay(bad)
			w.pass(time.Minute)
			w.change("b")
			w.pass(time.Minute)
			w.startDay("3")
			w.pass(time.Minute)
			w.startDay("4")
			w.checkContract(true)
		})
	}
}

// TestGapOfInvalidDay: a branch skipped that day again and again.
func TestGapOfInvalidDay(t *testing.T) {
	jobs := sharedTable()
	jobs[3].follows, jobs[3].seconds = "a", 0
	directed(t, "invalid day", jobs, func(w *chainSim) {
		w.submitWith("c", dayInPath)
		for _, day := range []string{"1", "..", "2"} {
			w.startDay(day)
			w.pass(10 * time.Second)
		}
		w.pass(90 * time.Second)
		before := w.store.Snapshot().Index()
		w.pass(30 * time.Second)
		if n := w.store.Snapshot().Index() - before; n > 20 {
			w.t.Errorf("got %d log entries in 30 quiet seconds, want a few", n)
		}
	})
}

// TestGapNeedsDeletedInput: the join waited forever for an idle branch.
func TestGapNeedsDeletedInput(t *testing.T) {
	jobs := []chainJob{{dated: true}, {bucket: 1}, {bucket: 1}, {follows: "abc", dayFrom: "a"}, {follows: "ab", dayFrom: "a", seconds: 20},
		{follows: "de", dayFrom: "d"}}
	directed(t, "other input deleted", jobs, func(w *chainSim) {
		w.startDays()
		w.pass(25 * time.Second)
		w.change("b")
		w.pass(20 * time.Second)
		w.try(&fsm.DeleteRun{Run: string(w.newest("c", "").id)})
		w.settle()
		w.wantSomeResult("f", "123456")
		w.wantEvents("d", "", "")
	})
}

// TestGapsBesideBadDay: one failed day kept the others from being repaired.
func TestGapsBesideBadDay(t *testing.T) {
	for name, prepare := range map[string]func(*chainSim){
		"failed day": func(w *chainSim) { w.job("c").badDay = "3" },
		"empty day":  func(w *chainSim) { w.emptyDay("c", "3") },
		"last fails": func(w *chainSim) { w.job("d").badDay = "5" },
	} {
		directed(t, name, sharedTable(), func(w *chainSim) {
			prepare(w)
			w.startDays()
			w.pass(25 * time.Second)
			w.change("b")
			w.settle()
			w.wantSomeResult("e", "1246")
		})
	}
}

// TestOnlyTableIsFork: days were lost whose version of the table the other branch had skipped.
func TestOnlyTableIsFork(t *testing.T) {
	jobs := sharedTable()
	jobs[3] = chainJob{follows: "b", seconds: 50}
	directed(t, "slow", jobs, func(w *chainSim) {
		for _, day := range "12345" {
			w.change("b")
			w.pass(7 * time.Second)
			w.startDay(string(day))
			w.pass(3 * time.Second)
		}
		w.settle()
		w.wantSomeResult("e", "12345")
	})
}

// TestCancelledDay: it ran again after retention had deleted the cancelled run.
func TestCancelledDay(t *testing.T) {
	jobs := dailyDiamond()
	jobs[2].seconds, jobs[2].keep = 20, 2
	directed(t, "stays so", jobs, func(w *chainSim) {
		w.startDays()
		w.pass(20 * time.Second)
		r := w.byID[w.standing("c").Run]
		w.try(&fsm.CancelRun{Run: string(r.id)})
		w.settle()
		if got := w.newest("d", r.day); got.id != "" {
			w.t.Errorf("got run %s for the cancelled day %s, want none", got.id, r.day)
		}
	})
}

// TestDeletedBranch: its last result was joined with all later days.
func TestDeletedBranch(t *testing.T) {
	jobs := []chainJob{{dated: true}, {follows: "a", dayFrom: "a"}, {follows: "a", dayFrom: "a"}, {follows: "c", dayFrom: "c"},
		{follows: "bd", dayFrom: "b"}}
	directed(t, "two steps", jobs, func(w *chainSim) {
		w.startDay("1")
		w.pass(time.Minute)
		w.writeJob(fsm.WriteStanding_WHAT_DELETE, w.job("c"))
		w.writeJob(fsm.WriteStanding_WHAT_DELETE, w.job("d"))
		w.startDay("2")
		w.settle()
		w.startDay("3")
		w.settle()
		w.wantEvents("e", "failed failed", "day=3 is blocked: job \"d\" is deleted")
	})
	jobs = []chainJob{{bucket: 1}, {follows: "a"}, {follows: "a", schedule: true}, {follows: "bc"}}
	directed(t, "also scheduled", jobs, func(w *chainSim) {
		w.settle()
		w.writeJob(fsm.WriteStanding_WHAT_DELETE, w.job("c"))
		w.change("a")
		w.settle()
		w.wantEvents("d", "failed", "deleted")
	})
}
