package leader

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// This part of the model has several first jobs, and real dates.

// feedDays are from a Monday to the Tuesday of the next week.
var feedDays = []string{"1999-11-01", "1999-11-02", "1999-11-05", "1999-11-06", "1999-11-07", "1999-11-08", "1999-11-09"}

// feedJobs draws followers of daily orders (a), rates (b), a weekly model (c) and a table without days (d).
func feedJobs(r *rand.Rand) []chainJob {
	hasShops := r.IntN(3) == 0
	jobs := []chainJob{{dated: true, weekdays: "*", hasShops: hasShops}, {dated: true, weekdays: []string{"*", "1-5"}[r.IntN(2)]},
		{dated: true, weekdays: "1"}, {bucket: 1}}
	leads := "a"
	for range 2 + r.IntN(3) {
		lead := string(leads[r.IntN(len(leads))])
		j := chainJob{follows: lead, dayFrom: lead, hasShops: hasShops, coarse: r.IntN(5) == 0, seconds: []int{1, 1, 7, 20}[r.IntN(4)],
			keep: []int{0, 0, 2}[r.IntN(3)]}
		for _, i := range r.Perm(len(jobs))[:1+r.IntN(3)] {
			if up := string(rune('a' + i)); up != lead {
				j.follows += up
			}
		}
		leads, jobs = leads+string(rune('a'+len(jobs))), append(jobs, j)
	}
	return jobs
}

// gives reports whether a job has a result of its own for a day.
func (j *chainJob) gives(day string) bool {
	date, _ := time.Parse(time.DateOnly, day)
	switch j.weekdays {
	case "1":
		return date.Weekday() == time.Monday
	case "1-5":
		return date.Weekday() != time.Saturday && date.Weekday() != time.Sunday
	}
	return j.dated || j.dayFrom != ""
}

// valuesFor lists the slices that a job should have for some days.
func (j *chainJob) valuesFor(days ...string) (list []sheaf.Params) {
	for _, day := range days {
		if j.hasShops {
			list = append(list, sheaf.Params{"day": day, "shop": "x"}, sheaf.Params{"day": day, "shop": "y"})
		} else if j.gives(day) {
			list = append(list, sheaf.Params{"day": day})
		}
	}
	return list
}

// checkDates: a run reads its own day and shop, and no lookup from its future.
func (w *chainSim) checkDates(run *chainRun) {
	if w.jobs[0].weekdays == "" {
		return
	}
	for _, read := range run.reads {
		if w.job(read.job).gives(run.day) && read.day != run.day || read.day > run.day && !w.wasUpgraded ||
			read.shop != "" && read.shop != run.shop {
			w.t.Errorf("WRONG DAY: run %s for %s %s reads %s for %s %s", run.id, run.day, run.shop, read.id, read.day, read.shop)
		}
	}
}

// resultFor returns the last successful run of a job for some values, or an empty record.
func (w *chainSim) resultFor(name string, values sheaf.Params) *chainRun {
	for _, r := range slices.Backward(w.runsOf(name)) {
		if r.succeeded && (r.day == "" || r.day == values["day"]) && (r.shop == "" || r.shop == values["shop"]) {
			return r
		}
	}
	return &chainRun{}
}

// dayFromNothing returns what a job computes for a day, from the last results of the first jobs.
func (w *chainSim) dayFromNothing(j *chainJob, values sheaf.Params) string {
	if j.dated && !j.gives(values["day"]) {
		return w.dayFromNothing(j, sheaf.Params{"day": feedDays[slices.Index(feedDays, values["day"])-1]})
	}
	if j.follows == "" {
		return w.resultFor(j.name, values).content
	}
	inputs := map[string]string{}
	for up := range strings.SplitSeq(j.follows, "") {
		inputs[up] = w.dayFromNothing(w.job(up), values)
	}
	return j.compute(0, inputs)
}

// playFeeds delivers the days out of order, twice or never, among failures, changes of code and tables, losses and elections.
func (w *chainSim) playFeeds() {
	deliver := func(j *chainJob, day string) {
		for _, values := range j.valuesFor(day) {
			w.change(j.name)
			w.requestWith(j.name, values, true)
		}
	}
	deliver(w.job("b"), feedDays[0])
	deliver(w.job("c"), feedDays[0])
	for step := range 50 {
		j, day := w.jobs[w.rand.IntN(len(w.jobs))], feedDays[w.rand.IntN(min(2+step/5, len(feedDays)))]
		switch n := w.rand.IntN(24); {
		case n < 15:
			deliver(w.jobs[n%5%3], day)
		case n < 17:
			w.change("d")
		case n < 19:
			w.update(func() { j.badDay = day })
		case n < 21:
			w.update(func() { j.badDay, j.code = "", fmt.Sprint(step) })
			w.submit(j)
		case n < 23:
			w.elect()
		case w.rand.IntN(2) == 0:
			w.loseNode()
		}
		w.pass(time.Duration(w.rand.IntN(12)) * time.Second)
	}
	w.settle()
	w.checkNamed()
	for _, j := range w.jobs {
		w.update(func() { j.badDay = "" })
	}
	w.backfillAll("a", w.job("a").valuesFor(feedDays...))
	w.settle()
	for _, j := range w.jobs[4:] {
		for _, values := range j.valuesFor(feedDays...) {
			if got, want := w.resultFor(j.name, values), w.dayFromNothing(j, values); got.content != want {
				w.t.Errorf("DAY: job %s, %v: got %q of run %s, want %q", j.name, values, got.content, got.id, want)
			}
		}
	}
}
