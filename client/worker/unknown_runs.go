package worker

import (
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// unknownRunTTL is how long a node keeps results of a run that the servers do not know. An operator may
	// have restored the wrong snapshot, and needs the results again with the right one. A full disk ends it
	// earlier.
	unknownRunTTL = 7 * 24 * time.Hour
	// unknownRunInterval is how often that time is counted down and saved.
	unknownRunInterval = time.Hour
	// unknownKey is the setting of the checkpoint that holds the time left.
	unknownKey = "unknown_runs"
)

// unknownRuns holds runs with local results that the servers do not know. The time counts only while an agent runs, so that a
// jump of the wall clock deletes nothing.
type unknownRuns struct {
	remaining map[sheaf.RunID]time.Duration // until the results are deleted
	updated   time.Time                     // when left was counted down last
	listed    map[sheaf.RunID]bool          // by the servers, since Welcome; nil once the list is complete
}

// reconcile applies the servers' list and returns the number of new runs in it. The servers know a run again if it is no longer listed.
func (u *unknownRuns) reconcile() (added int, changed bool) {
	before := len(u.remaining)
	maps.DeleteFunc(u.remaining, func(id sheaf.RunID, _ time.Duration) bool { return !u.listed[id] })
	changed = len(u.remaining) < before
	for id := range u.listed {
		if _, ok := u.remaining[id]; !ok {
			u.remaining[id] = unknownRunTTL
			added++
		}
	}
	u.listed = nil
	return added, changed || added > 0
}

// advance counts down the time until now, and returns the runs that have expired.
func (u *unknownRuns) advance(now time.Time) (expired []sheaf.RunID) {
	elapsed := now.Sub(u.updated)
	u.updated = now
	for id, remaining := range u.remaining {
		if remaining > elapsed {
			u.remaining[id] = remaining - elapsed
			continue
		}
		delete(u.remaining, id)
		expired = append(expired, id)
	}
	return expired
}

// recoverUnknown reads the saved runs of an earlier process.
func (w *Worker) recoverUnknown() error {
	w.unknown.remaining, w.unknown.updated = map[sheaf.RunID]time.Duration{}, w.now
	raw, err := w.cfg.Checkpoint.Value(unknownKey)
	if err == nil && raw != "" {
		err = json.Unmarshal([]byte(raw), &w.unknown.remaining)
	}
	if err != nil {
		return fmt.Errorf("read which runs the servers do not know: %w", err)
	}
	return nil
}

// listUnknown records a run that the servers do not know.
func (w *Worker) listUnknown(id sheaf.RunID) {
	w.core.RunEnd(id, false, w.now)
	if w.unknown.listed != nil {
		w.unknown.listed[id] = true
	}
}

// reconcileUnknown follows the first lease of a session, which the servers send after their list.
func (w *Worker) reconcileUnknown() {
	if w.unknown.listed == nil {
		return
	}
	added, changed := w.unknown.reconcile()
	if added > 0 {
		w.log.Warn("the servers do not know runs that have results here: keeping the results for now", "runs", added, "for", unknownRunTTL)
	}
	if changed {
		w.saveUnknown()
	}
}

// expireUnknown deletes results that have expired. It does so only in a session: the servers may know the
// run again.
func (w *Worker) expireUnknown() {
	if w.now.Sub(w.unknown.updated) < unknownRunInterval || !w.upstream.welcomed || w.unknown.listed != nil {
		return
	}
	counted := len(w.unknown.remaining) > 0
	for _, id := range w.unknown.advance(w.now) {
		w.log.Warn("deleting the results of a run that the servers do not know", "run", id)
		w.endRun(&wire.RunEnd{Run: string(id), Delete: true})
	}
	if counted {
		w.saveUnknown()
	}
}

func (w *Worker) saveUnknown() {
	raw, err := json.Marshal(w.unknown.remaining)
	if err != nil {
		panic("durations cannot be written as JSON: " + err.Error())
	}
	w.checkpoints.add(func() error { return w.checkpoints.file.SetValue(unknownKey, string(raw)) })
}
