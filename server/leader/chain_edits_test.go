package leader

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// submitWith stores a version with settings that chainJob lacks.
func (w *chainSim) submitWith(name string, edit func(*sheaf.Job)) {
	w.job(name).version++
	job, c := w.job(name).spec(), &fsm.WriteStanding{What: fsm.WriteStanding_WHAT_PUT, Namespace: "default", Name: name}
	edit(&job)
	c.JobJson, _ = json.Marshal(job)
	if job.Periodic != nil {
		next, _ := periodic.Next(&job, time.Now())
		c.NextMs = next.UnixMilli()
	}
	w.apply(c)
	synctest.Wait()
}

// request does what Server.StartStanding does. Without digests, their survey has timed out.
func (w *chainSim) request(name, day string, digests bool) {
	values := sheaf.Params{}
	if day != "" {
		values["day"] = day
	}
	w.requestWith(name, values, digests)
}

func (w *chainSim) requestWith(name string, values sheaf.Params, digests bool) {
	w.startWith(name, standing.Start{Params: values}, digests)
	w.pass(time.Second)
}

func (w *chainSim) startWith(name string, start standing.Start, digests bool) {
	x := w.standing(name)
	start.Time, start.ByRequest = time.Now(), true
	job, slice, err := w.term.Triggers.Prepare(x, start)
	if err != nil {
		w.t.Fatal(err)
	}
	c := &fsm.StartStanding{Namespace: "default", Name: name, Version: x.Version, Run: string(sheaf.NewRunID(name)), Slice: slice}
	if c.JobJson, _ = json.Marshal(job); digests {
		c.Data = w.term.Triggers.InputDigests(w.t.Context(), x, job)
	}
	w.apply(c)
	synctest.Wait()
}

func (w *chainSim) wantSomeResult(name, days string) {
	for _, day := range days {
		if w.newest(name, string(day)).id == "" {
			events, _ := w.notifications(name)
			w.t.Errorf("DAY: job %s has no result for day %c; events %v, blocked by %q", name, day, events, w.standing(name).BlockedBy)
		}
	}
}

func dailyDiamond() []chainJob {
	return []chainJob{{dated: true}, {follows: "a", dayFrom: "a"}, {follows: "a", dayFrom: "a"}, {follows: "bc", dayFrom: "b"}}
}

// TestRewiredJobs: results of a version with other inputs, or of a deleted job, agreed with every day.
func TestRewiredJobs(t *testing.T) {
	jobs := []chainJob{{dated: true}, {follows: "a", dayFrom: "a"}, {follows: "a", dayFrom: "a"},
		{follows: "a", dayFrom: "a", seconds: 20}, {follows: "cd", dayFrom: "c"}}
	directed(t, "step inserted", jobs, func(w *chainSim) {
		w.startDay("1")
		w.pass(time.Minute)
		old := w.newest("d", "1")
		w.update(func() { w.job("d").follows, w.job("d").dayFrom = "b", "b" })
		w.submit(w.job("d"))
		w.pass(time.Minute)
		for _, day := range "2345" {
			w.startDay(string(day))
			w.settle()
		}
		if w.store.Snapshot().Run(old.id) != nil {
			w.t.Errorf("got run %s of the old version, want it deleted", old.id)
		}
	})
	directed(t, "input reused", []chainJob{{bucket: 1}, {follows: "a"}}, func(w *chainSim) {
		w.try(&fsm.DeleteRun{Run: string(w.newest("a", "").id)})
		w.submitWith("b", func(job *sheaf.Job) {
			job.Inputs = []sheaf.Input{{Name: "old", Source: "job://a/o", Mount: "/old"}, {Name: "a", Source: "job://z/o", Mount: "/a"}}
			job.Trigger.OnChange = []string{"old", "a"}
		})
		w.settle()
		w.wantEvents("b", "failed", `job "z"`)
	})
	directed(t, "branch deleted", dailyDiamond(), func(w *chainSim) {
		w.startDay("1")
		w.pass(time.Minute)
		w.writeJob(fsm.WriteStanding_WHAT_DELETE, w.job("c"))
		w.startDay("2")
		w.settle()
		w.wantEvents("d", "failed", `job "c" is deleted`)
	})
}

// TestSharedTable: days were lost that two branches had read with different versions of a table.
func TestSharedTable(t *testing.T) {
	jobs := sharedTable()
	early := []chainJob{{dated: true}, {bucket: 1}, {follows: "a"}, {follows: "ab"}, {follows: "abc"}, {follows: "bd"}}
	directed(t, "before the first day", early, func(w *chainSim) {
		w.settle()
		w.wantEvents("e", "", "")
		w.wantEvents("f", "", "")
	})
	directed(t, "changes in a backfill", jobs, func(w *chainSim) {
		w.startDays()
		w.pass(25 * time.Second)
		w.change("b")
		w.settle()
		w.wantSomeResult("e", "123456")
	})
	directed(t, "one day", jobs, func(w *chainSim) {
		w.startDay("1")
		w.startDay("2")
		w.startDay("3")
		w.pass(3 * time.Second)
		w.change("b")
		w.pass(30 * time.Second)
		w.startDay("4")
		w.settle()
		w.wantSomeResult("e", "1234")
	})
	directed(t, "changes after one step is repeated", jobs, func(w *chainSim) {
		w.startDay("1")
		w.startDay("2")
		w.pass(time.Minute)
		w.request("c", "1", true)
		w.pass(20 * time.Second)
		w.change("b")
		w.settle()
		w.wantEvents("e", "", "")
	})
}

// TestOlderDayEndsLast: a slow run on old data replaced the newer result of its day in the followers.
func TestOlderDayEndsLast(t *testing.T) {
	directed(t, "scheduled default", dailyDiamond()[:2], func(w *chainSim) {
		today := func(job *sheaf.Job) {
			value := "${schedule.date}"
			job.Templated, job.Parameters[0].Default = true, &value
		}
		w.submitWith("a", today)
		w.job("a").seconds = 60
		w.request("a", "", true)
		w.job("a").seconds = 1
		w.submitWith("a", today)
		day := w.runsOf("a")[0].day
		want := w.startDay(day)
		w.settle()
		w.wantDays(map[string]map[string]string{day: want})
	})
	directed(t, "successor deleted", []chainJob{{dated: true, keep: 1}, {follows: "a", dayFrom: "a"}}, func(w *chainSim) {
		w.job("a").seconds = 100
		w.startDay("1")
		w.job("a").seconds = 1
		want := w.startDay("1")
		w.startDay("2")
		w.settle()
		w.wantDays(map[string]map[string]string{"1": want})
	})
}

// TestFeedbackInput: a job waited forever for itself to make its lost input again.
func TestFeedbackInput(t *testing.T) {
	for name, lookup := range map[string]string{"own result": "a", "result of its follower": "b"} {
		directed(t, name, []chainJob{{bucket: 1}, {follows: "a"}}, func(w *chainSim) {
			w.update(func() { w.job("a").lookups = lookup })
			w.submit(w.job("a"))
			w.change("a")
			w.pass(time.Minute)
			w.loseNode()
			w.loseNode()
			w.change("a")
			w.checkContract(true)
		})
	}
}

// TestStartWithoutDigests: its run stood for the data of the run before it.
func TestStartWithoutDigests(t *testing.T) {
	directed(t, "reverted", []chainJob{{bucket: 1}, {follows: "a", seconds: 40}}, func(w *chainSim) {
		w.pause("b")
		w.change("a")
		w.pass(10 * time.Second)
		w.request("b", "", false)
		w.resume("b")
		w.update(func() { w.job("a").bucket-- })
		w.checkContract(true)
	})
}

// TestInvalidDay: a value that gives no valid job holds up no later day, and notifies.
func TestInvalidDay(t *testing.T) {
	directed(t, "in a path", dailyDiamond()[:2], func(w *chainSim) {
		w.submitWith("b", dayInPath)
		w.pause("b")
		for _, day := range []string{"1", "..", "2", "."} {
			w.startDay(day)
		}
		w.resume("b")
		w.pass(10 * time.Second)
		w.wantSomeResult("b", "12")
		w.pass(2 * time.Minute)
		w.wantEvents("b", "failed failed", "leads out of the folder")
	})
}

// TestDeletedDay: it was skipped without a notification, and is made again.
func TestDeletedDay(t *testing.T) {
	jobs := []chainJob{{dated: true}, {follows: "a", dayFrom: "a"}, {follows: "b", dayFrom: "b", seconds: 20}}
	directed(t, "queued", jobs, func(w *chainSim) {
		w.startDays()
		w.pass(15 * time.Second)
		w.try(&fsm.DeleteRun{Run: string(w.newest("b", "4").id)})
		w.settle()
		w.wantSomeResult("c", "123456")
		w.wantEvents("c", "", "")
	})
}

// emptySim has results without files. Runs get no split, which the model cannot play.
type emptySim struct {
	*chainSim
	day string
}

func (e emptySim) Apply(ctx context.Context, command []byte) (any, uint64, error) {
	if split := `"split":{"glob":"*"}`; bytes.Contains(command, []byte(sheaf.ScheduledAtVariable)) {
		command = bytes.ReplaceAll(command, []byte(split), fmt.Appendf(nil, "%-*s", len(split), `"split":null`))
	}
	return e.chainSim.Apply(ctx, command)
}

func (e emptySim) Survey(ctx context.Context, req *wire.SurveyRequest, _ ...grpc.CallOption) (*wire.SurveyReply, error) {
	reply, err := e.chainSim.Survey(ctx, req)
	e.update(func() {
		if err == nil && len(req.Reads) > 0 && e.byID[sheaf.RunID(req.Reads[0])].day == e.day {
			clear(reply.Matched)
		}
	})
	return reply, err
}

// emptyDay gives a job a split that matches no file of a day. Retention no longer runs.
func (w *chainSim) emptyDay(name, day string) {
	w.stop()
	e := emptySim{w, day}
	w.term = newTerm(Config{Log: e, Store: w.store, Node: func(sheaf.NodeID) (wire.NodesClient, error) { return e, nil }})
	ctx, cancel := context.WithCancel(w.t.Context())
	var loops sync.WaitGroup
	loops.Go(func() { _ = w.term.Triggers.Run(ctx) })
	w.stop = func() { cancel(); loops.Wait() }
	w.submitWith(name, func(job *sheaf.Job) { job.Split = &sheaf.Split{Glob: "*"} })
	w.pass(10 * time.Second)
}

// TestEmptyDay: it holds up no later day, even if the join below waits for it.
func TestEmptyDay(t *testing.T) {
	for _, day := range []string{"2", "3", "4"} {
		jobs := dailyDiamond()
		jobs[2].seconds = 20
		directed(t, "day "+day, jobs, func(w *chainSim) {
			w.emptyDay("c", day)
			w.startDays()
			w.settle()
			w.wantSomeResult("c", "156")
			w.wantSomeResult("d", "156")
		})
	}
	jobs := dailyDiamond()
	jobs[2].seconds = 20
	directed(t, "target", jobs, func(w *chainSim) {
		w.emptyDay("c", "4")
		for _, day := range "1234" {
			w.startDay(string(day))
		}
		w.pass(30 * time.Second)
		w.startDay("5")
		w.startDay("6")
		w.settle()
		w.wantSomeResult("c", "12356")
		w.wantSomeResult("d", "12356")
	})
}

// TestLostRunWithCovers: the days that it stood for were skipped.
func TestLostRunWithCovers(t *testing.T) {
	jobs := []chainJob{{dated: true}, {follows: "a", coarse: true}, {follows: "a", dayFrom: "a"}, {follows: "b"},
		{follows: "cd", dayFrom: "c"}}
	directed(t, "repeated", jobs, func(w *chainSim) {
		w.pause("e")
		w.startDays()
		w.settle()
		for _, r := range w.runsOf("d") {
			isOther := func(s *state.Slice) bool { return s.Last.Run != r.id }
			if len(w.standing("d").Slices.Without(isOther).All) > 1 {
				w.loseResult(r.id)
			}
		}
		w.resume("e")
		w.settle()
		w.wantSomeResult("e", "123456")
	})
}
