package upgrade

import (
	"context"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// followEvents counts the commits of each run's partitions until the test ends. When an agent stops, it continues with
// the next one where the last one ended.
func (w *workload) followEvents() {
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			a := w.c.All()[n%len(w.c.All())]
			if !a.Running() {
				_ = wait.Sleep(ctx, harness.PollInterval)
				continue
			}
			after := w.lastEventIndex
			for line, err := range a.API.Events(ctx, api.EventOptions{Topics: []sheaf.Topic{sheaf.TopicPartition}, After: &after}) {
				if err != nil {
					break
				}
				w.countEvents(a, line)
			}
			_ = wait.Sleep(ctx, harness.PollInterval)
		}
	})
	w.t.Cleanup(func() {
		stop()
		wg.Wait()
	})
}

func (w *workload) countEvents(a *harness.Agent, line api.EventLine) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if line.Gap != nil {
		w.t.Errorf("%s is missing the events from %d to %d", a.Name, line.Gap.After, line.Gap.Until)
	}
	if line.Index < w.lastEventIndex || line.Index == w.lastEventIndex && len(line.Events) > 0 {
		w.t.Errorf("after index %d, %s sends events of index %d: %+v", w.lastEventIndex, a.Name, line.Index, line.Events)
	}
	w.lastEventIndex = max(w.lastEventIndex, line.Index)
	for _, e := range line.Events {
		if e.Type == "PartitionsSucceeded" {
			w.commits[e.Key] = append(w.commits[e.Key], e)
		}
	}
}

// committed returns how many commits of a run's partitions were announced. The caller holds w.mu.
func (w *workload) committed(run string) (n int) {
	for _, e := range w.commits[run] {
		n += e.Count
	}
	return n
}

// checkCommittedOnce checks that the events announce each partition's commit once. The events of a last run arrive after all
// others.
func (w *workload) checkCommittedOnce() {
	w.t.Helper()
	const last = "last"
	if !w.runOne(last, 2, 1) {
		w.t.FailNow()
	}
	harness.WaitFor(w.t, "all events have arrived", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.committed(last) == kinds[2].partitions
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range w.done {
		if n := w.committed(d.run); n != kinds[d.kind].partitions {
			w.t.Errorf("got %d commit events, want %d for %s: %+v", n, kinds[d.kind].partitions, d.run, w.commits[d.run])
		}
	}
}
