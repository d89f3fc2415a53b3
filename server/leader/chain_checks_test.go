package leader

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// The checks of the model compare contents. They know nothing of lineages.

// checkStart: a run's inputs agree on their ancestors, and with a trigger, none is older than what its job has read before.
func (w *chainSim) checkStart(run *chainRun) {
	if !w.isExplained(len(w.jobs)-1, run.inputs) {
		w.t.Errorf("MIXED: no single run of each job explains the inputs of run %s", run.id)
	}
	for _, read := range run.reads {
		if read.job == w.job(run.job).dayFrom && read.day != run.day {
			w.t.Errorf("run %s: got day %q, want %q", run.id, run.day, read.day)
		}
	}
	if isDayUnknown := w.jobs[0].dated && run.day == ""; isDayUnknown || !w.job(run.job).isTriggered() {
		return
	}
	for _, earlier := range w.runsOf(run.job) {
		for i, read := range earlier.reads {
			if earlier.day == run.day && earlier.shop == run.shop && read.day == run.reads[i].day && read.number > run.reads[i].number {
				w.t.Errorf("OLDER: run %s reads %s after %s", run.id, run.reads[i].id, read.id)
			}
		}
	}
}

// isExplained reports whether one run of each job up to the i-th has the contents in need, and has read those of the others.
func (w *chainSim) isExplained(i int, need map[string]string) bool {
	if i < 0 {
		return true
	}
	name, tried := w.jobs[i].name, map[string]bool{}
	if need[name] == "" {
		return w.isExplained(i-1, need)
	}
	for _, r := range slices.Backward(w.history) {
		if r.job != name || r.content != need[name] || tried[fmt.Sprint(r.inputs)] {
			continue
		}
		tried[fmt.Sprint(r.inputs)] = true
		next, agrees := maps.Clone(need), true
		for up, content := range r.inputs {
			agrees, next[up] = agrees && (need[up] == "" || need[up] == content), content
		}
		if agrees && w.isExplained(i-1, next) {
			return true
		}
	}
	return false
}

func (w *chainSim) runsOf(name string) []*chainRun {
	return slices.DeleteFunc(slices.Clone(w.history), func(r *chainRun) bool { return r.job != name })
}

// newest returns the last successful run of a job, for a day unless that is "". Without one, it returns an empty record.
func (w *chainSim) newest(name, day string) *chainRun {
	for _, r := range slices.Backward(w.history) {
		if r.job == name && r.succeeded && (day == "" || r.day == day) {
			return r
		}
	}
	return &chainRun{}
}

// fromNothing returns the result of each job on the present data. A job with only a schedule gives its newest.
func (w *chainSim) fromNothing() map[string]string {
	want := map[string]string{}
	for _, j := range w.jobs {
		inputs := map[string]string{}
		for up := range strings.SplitSeq(j.follows, "") {
			inputs[up] = want[up]
		}
		if want[j.name] = j.compute(j.bucket, inputs); j.schedule && !j.isTriggered() {
			want[j.name] = w.newest(j.name, "").content
		}
	}
	return want
}

// settle waits until only schedules start runs.
func (w *chainSim) settle() {
	for range 8 {
		before := len(w.history)
		w.pass(4 * time.Minute)
		if !slices.ContainsFunc(w.history[before:], func(r *chainRun) bool { return !r.scheduled }) {
			w.pass(time.Until(time.Now().Truncate(2 * time.Minute).Add(230 * time.Second))) // just before the schedules
			return
		}
	}
	w.t.Fatal("RESTLESS: runs start although nothing changes")
}

// notifications returns the events of a job, and their messages.
func (w *chainSim) notifications(name string) (events []string, messages string) {
	for n := range w.store.Snapshot().Notifications() {
		if n.Job == name {
			events, messages = append(events, n.Event), messages+n.Message+"\n"
		}
	}
	return events, messages
}

// checkContract: each triggered job's newest result equals a run from nothing. With excuses, it or a job above it may instead be paused,
// or shown and notified as failed or blocked.
func (w *chainSim) checkContract(excuses bool) {
	w.settle()
	w.note("check, with excuses:", excuses)
	snap, want, excused := w.store.Snapshot(), w.fromNothing(), map[rune]bool{}
	for _, j := range w.jobs {
		x := w.standing(j.name)
		events, _ := w.notifications(j.name)
		isShown := x.FailedMs > 0 || w.isBlocked(j.name) || snap.Run(x.Run) != nil && snap.Run(x.Run).Status == sheaf.RunFailed
		isExcused := excuses && (x.Paused || isShown && len(events) > 0 && events[len(events)-1] == "failed" ||
			strings.ContainsFunc(j.follows+j.lookups, func(up rune) bool { return excused[up] }))
		if excused[rune(j.name[0])] = isExcused; isExcused || !j.isTriggered() {
			continue
		}
		_, unread := w.chainEnv().Status(x)
		status := fmt.Sprint(unread, events, w.term.Triggers.Status("default", j.name).Problem)
		if got := w.newest(j.name, ""); got.content != want[j.name] {
			w.t.Errorf("STALE: job %s: got %q of run %s, want %q: %s", j.name, got.content, got.id, want[j.name], status)
		} else if !excuses && (isShown || len(unread) > 0) {
			w.t.Errorf("ALARM: job %s is up to date, but has failed or waits: %s", j.name, status)
		}
	}
	if !excuses {
		w.checkRetention()
	}
}

// checkRetention: a healthy chain keeps few runs.
func (w *chainSim) checkRetention() {
	for _, j := range w.jobs {
		runs := slices.Collect(w.store.Snapshot().RunsOfJob("default", j.name))
		if len(runs) > 2*len(w.jobs) {
			w.t.Errorf("job %s: got %d runs after their retention, want a few", j.name, len(runs))
		}
	}
}

// wantRuns checks how many runs each job has had.
func (w *chainSim) wantRuns(want ...int) {
	w.t.Helper()
	var got []int
	for _, j := range w.jobs {
		got = append(got, len(w.runsOf(j.name)))
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("got %v runs of the jobs, want %v", got, want)
	}
}

// wantEvents checks the notifications of a job, one of which has a message, and that it is blocked if the last is a failure.
func (w *chainSim) wantEvents(name, want, message string) {
	w.t.Helper()
	events, messages := w.notifications(name)
	if got := strings.Join(events, " "); got != want || !strings.Contains(messages, message) {
		w.t.Errorf("job %s: got the events %q with %q, want %q with %q", name, got, messages, want, message)
	}
	if got := w.isBlocked(name); got != strings.HasSuffix(want, "failed") {
		w.t.Errorf("job %s: got blocked %v after the events %q", name, got, want)
	}
}

// wantDays checks that each job has computed the newest data of each day, and last of all if it knows the day.
func (w *chainSim) wantDays(days map[string]map[string]string) {
	for day, want := range days {
		for _, j := range w.jobs {
			found := slices.ContainsFunc(w.runsOf(j.name), func(r *chainRun) bool { return r.succeeded && r.content == want[j.name] })
			if !found || j.dayFrom != "" && w.newest(j.name, day).content != want[j.name] {
				w.t.Errorf("DAY: job %s: got no result for day %s, or not its newest, want %s", j.name, day, want[j.name])
			}
		}
	}
}
