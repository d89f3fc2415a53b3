package leader

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
)

var chainSeeds = flag.Uint64("chain-seeds", 1, "how many histories of each kind TestChains and TestChainsAfterUpgrade play")

// plainJobs draws jobs that follow each other, and change their result with each input.
func plainJobs(r *rand.Rand) []chainJob {
	jobs := make([]chainJob, 4+r.IntN(4))
	for i := range jobs {
		j := &jobs[i]
		j.seconds, j.keep = []int{1, 1, 7, 20, 20}[r.IntN(5)], []int{0, 0, 1, 2}[r.IntN(4)]
		for _, up := range r.Perm(i)[:min(i, []int{0, 1, 1, 1, 2, 2, 2, 3}[r.IntN(8)])] {
			j.follows += string(rune('a' + up))
		}
		if j.follows == "" || r.IntN(5) == 0 {
			j.bucket = 1
		}
	}
	return jobs
}

// mixedJobs adds unchanged results, schedules, inputs outside on_change, and jobs that must not be repeated.
func mixedJobs(r *rand.Rand) []chainJob {
	jobs := plainJobs(r)
	for i := range jobs {
		j := &jobs[i]
		j.coarse = r.IntN(4) == 0
		if up := string(rune('a' + r.IntN(i+1))); int(up[0]-'a') < i && r.IntN(3) == 0 && !strings.Contains(j.follows, up) {
			j.lookups = up
		}
		switch r.IntN(12) {
		case 0:
			j.schedule, j.bucket, j.lookups, j.follows = true, 1, j.lookups+j.follows, ""
		case 1:
			j.schedule, j.polls = true, j.bucket > 0
		case 2:
			j.attempts = 1
		}
	}
	return jobs
}

// backfilledJobs are started for days, which only the first job knows.
func backfilledJobs(r *rand.Rand) []chainJob {
	jobs := plainJobs(r)
	for i := range jobs {
		jobs[i].coarse = r.IntN(4) == 0
	}
	jobs[0].dated = true
	return jobs
}

// dailyJobs pass the day on.
func dailyJobs(r *rand.Rand) []chainJob {
	jobs := backfilledJobs(r)
	for i := range jobs {
		for _, up := range jobs[i].follows {
			if jobs[up-'a'].dated || jobs[up-'a'].dayFrom != "" {
				jobs[i].dayFrom = string(up)
			}
		}
	}
	return jobs
}

// disturb plays changes, failures, corrections, pauses, retries, quiet times and elections. With losses, results and nodes vanish too.
func (w *chainSim) disturb(losses bool) {
	for range 40 {
		j := w.jobs[w.rand.IntN(len(w.jobs))]
		switch n, newest, runs := w.rand.IntN(24), w.newest(j.name, ""), w.runsOf(j.name); {
		case n < 9:
			if j.bucket == 0 {
				j = w.jobs[0]
			}
			w.note("change", j.name)
			w.change(j.name)
		case n < 13:
			w.update(func() { j.broken = n == 9 })
			w.submit(j)
		case n < 14:
			w.pause(j.name)
		case n < 16:
			w.resume(j.name)
		case n < 17:
			w.elect()
		case n < 18:
			w.pass(4 * time.Minute)
		case n < 21 && len(runs) > 0:
			w.retry(runs[max(0, len(runs)-1-(n-18))])
		case !losses || newest.id == "":
		case n < 22:
			w.loseResult(newest.id)
		case n < 23:
			w.loseNode()
		default:
			w.try(&fsm.DeleteRun{Run: string(newest.id)})
		}
		w.pass(time.Duration(1+w.rand.IntN(15)) * time.Second)
	}
	w.checkContract(true)
}

// repair corrects and resumes all jobs.
func (w *chainSim) repair() {
	for _, j := range w.jobs {
		w.update(func() { j.broken = false })
		w.submit(j)
		w.resume(j.name)
	}
}

// flood changes the buckets, except that of quiet, faster than most jobs run. Each job must still get new data.
func (w *chainSim) flood(quiet string) {
	for range 2 {
		first := len(w.history)
		for range 80 {
			for _, j := range w.jobs {
				if j.bucket > 0 && j.name != quiet {
					w.change(j.name)
				}
			}
			w.pass(5 * time.Second)
		}
		for _, j := range w.jobs {
			for up := range strings.SplitSeq(j.follows, "") {
				contents := map[string]bool{}
				for _, r := range w.history[first:] {
					if r.job == j.name {
						contents[r.inputs[up]] = true
					}
				}
				if len(contents) < 2 && up != quiet {
					w.t.Errorf("STARVED: job %s has read nothing new of %s", j.name, up)
				}
			}
		}
	}
	w.checkContract(false)
}

// startDays starts the first job for six days together.
func (w *chainSim) startDays() map[string]map[string]string {
	w.pass(3 * time.Minute)
	days := map[string]map[string]string{}
	for day := range strings.SplitSeq("123456", "") {
		days[day] = w.startDay(day)
	}
	return days
}

func (w *chainSim) backfill(elections int) {
	days := w.startDays()
	for range elections {
		w.pass(30 * time.Second)
		w.elect()
	}
	w.checkContract(false)
	w.wantDays(days)
}

// failDay has one job fail for one day of a backfill. The others complete, and so does that day with late data.
func (w *chainSim) failDay() {
	bad, day := w.jobs[w.rand.IntN(len(w.jobs))], fmt.Sprint(1+w.rand.IntN(6))
	bad.badDay = day
	days := w.startDays()
	w.pass(time.Duration(w.rand.IntN(40)) * time.Second)
	if late := fmt.Sprint(1 + w.rand.IntN(6)); late != day {
		days[late] = w.startDay(late)
	}
	w.elect()
	w.settle()
	delete(days, day)
	w.wantDays(days)
	w.update(func() { bad.badDay = "" })
	w.submit(bad)
	days[day] = w.startDay(day)
	w.settle()
	w.wantDays(days)
}

// changeTables changes the other data during a backfill. No day is lost, and no job fails.
func (w *chainSim) changeTables() {
	w.startDays()
	for range 8 {
		if j := w.jobs[w.rand.IntN(len(w.jobs))]; j.polls {
			w.note("change", j.name)
			w.change(j.name)
		}
		w.pass(time.Duration(1+w.rand.IntN(20)) * time.Second)
	}
	w.settle()
	for _, j := range w.jobs {
		if w.wantEvents(j.name, "", ""); j.dayFrom != "" {
			w.wantSomeResult(j.name, "123456")
		}
	}
}

// TestChains: in random graphs of jobs, no run mixes versions of an ancestor, and each job catches up or is known not to.
func TestChains(t *testing.T) {
	for kind, c := range map[string]struct {
		jobs func(*rand.Rand) []chainJob
		play func(*chainSim)
	}{
		"faults":   {mixedJobs, func(w *chainSim) { w.disturb(false); w.repair(); w.checkContract(false) }},
		"losses":   {mixedJobs, func(w *chainSim) { w.disturb(true); w.repair(); w.checkContract(true) }},
		"flood":    {plainJobs, func(w *chainSim) { w.flood("") }},
		"backfill": {backfilledJobs, func(w *chainSim) { w.backfill(w.rand.IntN(5)) }},
		"tables":   {dailyJobs, (*chainSim).changeTables},
		"feeds":    {feedJobs, (*chainSim).playFeeds},
		"days":     {dailyJobs, (*chainSim).failDay},
	} {
		for seed := range *chainSeeds {
			t.Run(fmt.Sprint(kind, "-", seed), func(t *testing.T) {
				t.Parallel()
				playChain(t, seed, c.jobs, c.play)
			})
		}
	}
}
