package retention

import (
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// unknownRunTTL is how long a node keeps results of a run that the servers do not know. An operator may
	// have restored the wrong snapshot, and needs the results again with the right one. If the disk
	// fills up, the results are deleted earlier.
	unknownRunTTL = 7 * 24 * time.Hour
	// unknownRunInterval is how often that time is counted down and saved.
	unknownRunInterval = time.Hour
	// unknownRunsSetting is the setting of the state database that holds the time left.
	unknownRunsSetting = "unknown_runs"
)

// Settings stores values across restarts.
type Settings interface {
	Value(name string) (string, error)
	// SetValue must not block.
	SetValue(name, value string)
}

// UnknownRuns deletes the results of runs that the servers have not known for a long time.
type UnknownRuns struct {
	deleter  *Deleter
	loop     *loop.Loop
	settings Settings
	timers   timers
}

// NewUnknownRuns returns a set that Load must fill.
func NewUnknownRuns(d *Deleter, settings Settings) *UnknownRuns {
	return &UnknownRuns{deleter: d, loop: d.loop, settings: settings}
}

// Load reads the time that an earlier process has left for each run.
func (u *UnknownRuns) Load() error {
	u.timers = timers{remaining: map[sheaf.RunID]time.Duration{}, updated: u.loop.Now}
	raw, err := u.settings.Value(unknownRunsSetting)
	if err == nil && raw != "" {
		err = json.Unmarshal([]byte(raw), &u.timers.remaining)
	}
	if err != nil {
		return fmt.Errorf("read which runs the servers do not know: %w", err)
	}
	return nil
}

// BeginList is called when a session opens. The servers then list the runs that they do not know.
func (u *UnknownRuns) BeginList() { u.timers.listed = map[sheaf.RunID]bool{} }

// Add records a run that the servers do not know.
func (u *UnknownRuns) Add(id sheaf.RunID) {
	u.loop.Core.RunEnd(id, false, u.loop.Now)
	if u.timers.listed != nil {
		u.timers.listed[id] = true
	}
}

// EndList is called for every lease. The first one of a session follows the servers' list.
func (u *UnknownRuns) EndList() {
	if u.timers.listed == nil {
		return
	}
	added, changed := u.timers.reconcile(u.loop.Now)
	if added > 0 {
		u.loop.Log.Warn("the servers do not know runs that have results here: keeping the results for now",
			"runs", added, "for", unknownRunTTL)
	}
	if changed {
		u.save()
	}
}

// Expire deletes the results whose time is over. It does so only in a session, because the servers may know a run again.
func (u *UnknownRuns) Expire() {
	listComplete := u.deleter.link.Connected() && u.timers.listed == nil
	if !listComplete || u.loop.Now.Sub(u.timers.updated) < unknownRunInterval {
		return
	}
	hadRuns := len(u.timers.remaining) > 0
	for _, id := range u.timers.advance(u.loop.Now) {
		u.loop.Log.Warn("deleting the results of a run that the servers do not know", "run", id)
		u.deleter.endRun(id, true)
	}
	if hadRuns {
		u.save()
	}
}

func (u *UnknownRuns) save() {
	raw, err := json.Marshal(u.timers.remaining)
	if err != nil {
		panic("durations cannot be written as JSON: " + err.Error())
	}
	u.settings.SetValue(unknownRunsSetting, string(raw))
}

// timers has the time left for each unknown run. It counts only while an agent runs, so that a jump of the wall clock deletes nothing.
type timers struct {
	remaining map[sheaf.RunID]time.Duration
	updated   time.Time            // when remaining was last counted down
	listed    map[sheaf.RunID]bool // by the servers, since Welcome; nil once the list is complete
}

// reconcile applies the servers' list and returns the number of new runs in it. The servers know a run again if it is no longer listed.
func (t *timers) reconcile(now time.Time) (added int, changed bool) {
	t.countDown(now) // the time before now must not count for the new runs
	before := len(t.remaining)
	maps.DeleteFunc(t.remaining, func(id sheaf.RunID, _ time.Duration) bool { return !t.listed[id] })
	changed = len(t.remaining) < before
	for id := range t.listed {
		if _, ok := t.remaining[id]; !ok {
			t.remaining[id] = unknownRunTTL
			added++
		}
	}
	t.listed = nil
	return added, changed || added > 0
}

// advance counts down the time until now, and returns the runs that have expired.
func (t *timers) advance(now time.Time) (expired []sheaf.RunID) {
	t.countDown(now)
	for id, remaining := range t.remaining {
		if remaining == 0 {
			delete(t.remaining, id)
			expired = append(expired, id)
		}
	}
	return expired
}

func (t *timers) countDown(now time.Time) {
	elapsed := now.Sub(t.updated)
	t.updated = now
	for id, remaining := range t.remaining {
		t.remaining[id] = max(0, remaining-elapsed)
	}
}
