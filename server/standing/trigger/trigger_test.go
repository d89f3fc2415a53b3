package trigger

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

var begin = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func triggeredJob(source string, poll, settle time.Duration) *sheaf.Job {
	return &sheaf.Job{
		Inputs:  []sheaf.Input{{Name: "in", Source: source}},
		Trigger: &sheaf.Trigger{OnChange: []string{"in"}, Poll: sheaf.Duration(poll), Settle: sheaf.Duration(settle)},
	}
}

func digest(s string) []state.InputDigest {
	return []state.InputDigest{{Input: "in", Digest: []byte(s)}}
}

// simulate polls a job whenever it is due, and returns when runs start, in seconds. content returns the data of a
// second, and each run takes 5 seconds.
func simulate(job *sheaf.Job, x *state.Standing, until int, content func(second int) string) (started, polls []int) {
	j := New(x, job, true, begin)
	ends := begin
	for now := begin; now.Before(begin.Add(time.Duration(until) * time.Second)); now = now.Add(time.Second) {
		if now.Equal(ends) && j.Pending() {
			j.Wake(now)
		}
		if j.Next().IsZero() || now.Before(j.Next()) {
			continue
		}
		second := int(now.Sub(begin) / time.Second)
		polls = append(polls, second)
		data := digest(content(second))
		if j.Observe(x.Data, data, true, now.Before(ends), now) {
			started = append(started, second)
			x.Data, ends = data, now.Add(5*time.Second)
			j.Started()
		}
	}
	return started, polls
}

// TestStartsWhenDataSettle: a run starts once the data stay the same, or after ten times as long, and once for each change.
func TestStartsWhenDataSettle(t *testing.T) {
	for name, c := range map[string]struct {
		settle  time.Duration
		content func(second int) string
		want    []int
	}{
		"unchanged":       {0, func(int) string { return "old" }, nil},
		"changed":         {0, func(s int) string { return fmt.Sprint(s > 50) }, []int{7, 65}},
		"settled at once": {10 * time.Second, func(int) string { return "new" }, []int{12}},
		"uploads":         {10 * time.Second, func(s int) string { return fmt.Sprint(min(s, 50)) }, []int{70}},
		"endless uploads": {10 * time.Second, func(s int) string { return fmt.Sprint(s) }, []int{102}},
		"back again": {30 * time.Second, func(s int) string {
			if s < 20 {
				return "new"
			}
			return "old"
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			x := &state.Standing{Namespace: "default", Name: "job", Data: digest("old")}
			got, polls := simulate(triggeredJob("s3://a/", 20*time.Second, c.settle), x, 110, c.content)
			if len(got) != len(c.want) {
				t.Fatalf("got starts at %v, want about %v; polls at %v", got, c.want, polls)
			}
			for i := range got {
				if d := got[i] - c.want[i]; d < -10 || d > 20 { // the job's own times to poll
					t.Errorf("got starts at %v, want about %v; polls at %v", got, c.want, polls)
				}
			}
		})
	}
}

// TestDefaultWaitsForWriter: without settle, a file that is still growing starts no run. A marker or a job's result is whole at once.
func TestDefaultWaitsForWriter(t *testing.T) {
	marked := triggeredJob("/in", time.Minute, 0)
	marked.Trigger.When = "_SUCCESS"
	for name, c := range map[string]struct {
		job      *sheaf.Job
		min, max int
	}{
		"files":       {triggeredJob("/in", time.Minute, 0), 305, 310},
		"quick polls": {triggeredJob("/in", 2*time.Second, 0), 12, 14},
		"marker":      {marked, 2, 2},
		"result":      {triggeredJob("job://first/out", time.Minute, 0), 2, 2},
	} {
		growth := 5 * int(time.Duration(c.job.Trigger.Poll).Seconds())
		got, _ := simulate(c.job, &state.Standing{Name: "job"}, 400, func(s int) string { return fmt.Sprint(min(s, growth)) })
		if len(got) == 0 || got[0] < c.min || got[0] > c.max {
			t.Errorf("%s: got starts at %v, want the first between %d and %d", name, got, c.min, c.max)
		}
	}
}

// TestSlicesDoNotWait: a backfill or a new result has other digests for each slice, but no file is being written.
func TestSlicesDoNotWait(t *testing.T) {
	j := New(&state.Standing{Name: "job"}, triggeredJob("/in", time.Minute, 0), true, begin)
	if !j.Observe(digest("monday"), digest("tuesday"), false, false, begin) {
		t.Error("got no start, want one at once")
	}
}

// TestLongRunDoesNotUseUpTheWait: data that had settled while a run was busy must settle again after a further change.
func TestLongRunDoesNotUseUpTheWait(t *testing.T) {
	j := New(&state.Standing{Name: "job"}, triggeredJob("/in", time.Minute, 0), true, begin)
	j.Observe(digest("a"), digest("b"), true, true, begin)
	j.Observe(digest("a"), digest("b"), true, true, begin.Add(time.Minute))
	end := begin.Add(time.Hour)
	if j.Observe(digest("a"), digest("c"), true, false, end) || !j.Observe(digest("a"), digest("c"), true, false, end.Add(defaultQuiet)) {
		t.Errorf("want a start %v after the last change, and none before", defaultQuiet)
	}
}

// TestRunsFollowEachOther: a change during a run starts the next one when it ends, not at the next poll.
func TestRunsFollowEachOther(t *testing.T) {
	job, x := triggeredJob("s3://a/", time.Second, 0), &state.Standing{Name: "job"}
	job.Trigger.When = "_SUCCESS"
	got, _ := simulate(job, x, 30, func(s int) string { return fmt.Sprint(min(s, 12)) })
	if !slices.Equal(got, []int{2, 7, 12}) {
		t.Errorf("got starts at %v, want [2 7 12]", got)
	}
}

// TestPollsAreSpread: thousands of jobs do not poll at the same time, neither after a new leader nor later, and a job that waits
// for a result does not poll without one.
func TestPollsAreSpread(t *testing.T) {
	const jobs = 6000
	job := triggeredJob("s3://a/", time.Minute, 0)
	first, second := map[int]int{}, map[int]int{}
	for i := range jobs {
		x := &state.Standing{Name: fmt.Sprint(i), Data: digest("old")}
		j := New(x, job, false, begin)
		first[int(j.Next().Sub(begin)/time.Second)]++
		j.Observe(x.Data, digest("old"), true, false, j.Next())
		second[int(j.Next().Sub(begin)/time.Second)-60]++
	}
	for s := range 60 {
		if first[s] > 2*jobs/60 || second[s] > 2*jobs/60 {
			t.Errorf("second %d: got %d and %d polls, want at most twice the mean", s, first[s], second[s])
		}
	}
	x := &state.Standing{Name: "next", Data: digest("old")}
	j := New(x, triggeredJob("job://first/out", time.Minute, 0), false, begin)
	if wait := j.Next().Sub(begin); wait > resultsPollWindow {
		t.Errorf("new leader: got a poll after %v, want at most %v", wait, resultsPollWindow)
	}
	if j.Observe(x.Data, digest("old"), true, false, begin); !j.Next().IsZero() {
		t.Errorf("got another poll at %v, want none", j.Next())
	}
}

// TestFailuresAreRecordedOnce: retries back off exponentially, and only a reason that lasts reaches the log, once.
func TestFailuresAreRecordedOnce(t *testing.T) {
	x := &state.Standing{Name: "job"}
	j := New(x, triggeredJob("s3://a/", time.Minute, 0), true, begin)
	recorded, polls := 0, 0
	now := begin
	for ; now.Before(begin.Add(6 * time.Hour)); now = j.Next() {
		polls++
		if j.Failed("no such bucket", now) {
			recorded++
			if now.Sub(begin) < FailureThreshold {
				t.Errorf("got a record after %v, want at least %v", now.Sub(begin), FailureThreshold)
			}
		}
	}
	if recorded != 1 || polls > 50 {
		t.Errorf("got %d polls and %d records, want at most 50 and 1", polls, recorded)
	}
	if j.Observe(x.Data, digest("new"), true, false, now); !j.Observe(x.Data, digest("new"), true, false, now.Add(defaultQuiet)) {
		t.Error("got no start after the failures, want one")
	}
}
