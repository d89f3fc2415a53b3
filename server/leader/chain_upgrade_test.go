package leader

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// recordedModel is a chainSim as a recording stores it.
type recordedModel struct {
	Now    time.Time
	Nodes  []string
	Joined int
	Jobs   []struct {
		Name, Follows, Lookups, DayFrom, Weekdays, BadDay, Code string
		Bucket, Seconds, Keep, Attempts, Version                int
		Coarse, Schedule, Polls, Dated, HasShops, Broken        bool
	}
	Runs []struct {
		ID                                 sheaf.RunID
		Job, Day, Shop, Content, Node      string
		Reads                              []int // indexes of Runs
		Inputs                             map[string]string
		End                                time.Time
		Scheduled, Broken, Succeeded, Lost bool
	}
}

// playAfterUpgrade replays a recording up to its upgrade, raises the level, and lets today's leader continue.
func playAfterUpgrade(t *testing.T, seed uint64, recording string, play func(*chainSim)) {
	runSim(t, seed, func(w *chainSim) {
		w.loadRecording(recording)
		raiseToNewest(w.t, w.machine)
		w.index, w.wasUpgraded = w.store.Snapshot().Index(), true
		w.note("upgrade of", recording)
		w.startTerm()
		synctest.Wait()
		play(w)
	})
}

func (w *chainSim) loadRecording(name string) {
	for _, line := range readRecording(w.t, name) {
		switch line.kind {
		case "entry":
			applyEntry(w.t, w.machine, []byte(line.value))
		case "model":
			w.loadModel(line.value)
			return
		}
	}
	w.t.Fatalf("recording %s: got no model, want one before its upgrade", name)
}

func (w *chainSim) loadModel(encoded string) {
	var model recordedModel
	if err := json.Unmarshal([]byte(encoded), &model); err != nil {
		w.t.Fatal(err)
	}
	w.sleep(time.Until(model.Now))
	w.nodes, w.joined = model.Nodes, model.Joined
	for _, j := range model.Jobs {
		w.jobs = append(w.jobs, &chainJob{
			name: j.Name, follows: j.Follows, lookups: j.Lookups, dayFrom: j.DayFrom, weekdays: j.Weekdays, badDay: j.BadDay, code: j.Code,
			bucket: j.Bucket, seconds: j.Seconds, keep: j.Keep, attempts: j.Attempts, version: j.Version,
			coarse: j.Coarse, schedule: j.Schedule, polls: j.Polls, dated: j.Dated, hasShops: j.HasShops, broken: j.Broken,
		})
	}
	for i, r := range model.Runs {
		run := &chainRun{
			id: r.ID, number: i, job: r.Job, day: r.Day, shop: r.Shop, content: r.Content, node: r.Node, inputs: r.Inputs, end: r.End,
			scheduled: r.Scheduled, broken: r.Broken, succeeded: r.Succeeded,
		}
		for _, read := range r.Reads {
			run.reads = append(run.reads, w.history[read])
		}
		w.history, w.byID[r.ID], w.lost[r.ID] = append(w.history, run), run, r.Lost
	}
}

// TestChainsAfterUpgrade: random graphs of jobs keep their contract. Those of level 13 were repaired a minute before the upgrade. Feeds of
// level 14 are in the middle of their deliveries.
func TestChainsAfterUpgrade(t *testing.T) {
	for _, name := range listRecordings(t, "random-upgrade-*") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			playAfterUpgrade(t, 0, name, func(w *chainSim) { w.checkContract(false) })
		})
	}
	feeds := listRecordings(t, "random-feeds14-*")
	for seed := range *chainSeeds {
		t.Run(fmt.Sprint("feeds-", seed), func(t *testing.T) {
			t.Parallel()
			playAfterUpgrade(t, seed, feeds[seed%uint64(len(feeds))], (*chainSim).playFeeds)
		})
	}
}

// TestExpiredChainAfterUpgrade: it starts no run until its data change. In the recordings, each job has run once at level 13, and all runs
// were deleted, as 0.6.0 does after a quiet week.
func TestExpiredChainAfterUpgrade(t *testing.T) {
	for name, check := range map[string]func(*chainSim){
		"quiet":            func(w *chainSim) { w.wantRuns(1, 1) },
		"quiet-and-edited": func(w *chainSim) { w.wantRuns(1, 1) }, // the follower was then submitted again
		"quiet-diamond":    func(w *chainSim) { w.change("c"); w.checkContract(false) },
	} {
		t.Run(name, func(t *testing.T) {
			playAfterUpgrade(t, 0, "expired-"+name, func(w *chainSim) {
				w.elect()
				w.settle()
				check(w)
			})
		})
	}
}
