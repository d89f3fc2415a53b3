package relay

import (
	"bytes"
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRegionsReadOnlyWhatTheirShareNames: a region must not be able to browse the uploads and results of a home.
func TestRegionsReadOnlyWhatTheirShareNames(t *testing.T) {
	upload := func(content byte) *state.Upload {
		return state.NewUpload("default", bytes.Repeat([]byte{content}, 32), 1)
	}
	named, other, ofReduce := upload(1), upload(2), upload(3)
	job := &sheaf.Job{Name: "j",
		Inputs:      []sheaf.Input{{Name: "a", Source: named.URL}, {Name: "b", Source: sheaf.ResultURL("made", "public")}},
		Reduce:      &sheaf.Reduce{Task: sheaf.Task{Files: []sheaf.JobFile{{Path: "f", Source: ofReduce.URL}}}},
		Multiregion: &sheaf.Multiregion{Regions: []sheaf.RegionCount{{Name: "eu"}, {Name: "us"}}}}
	spread := &state.Spread{Home: "eu"}
	store := state.New(&state.MemoryChunks{})
	txn := store.Begin(5, 1)
	for _, u := range []*state.Upload{named, other, ofReduce} {
		txn.UseUpload(*u)
	}
	for id, status := range map[sheaf.RunID]sheaf.RunStatus{"run": sheaf.RunRunning, "ended": sheaf.RunFailed} {
		txn.InsertRun(&state.Run{ID: id, Job: job, Status: status, Spread: spread, Created: 5})
	}
	for _, id := range []sheaf.RunID{"made", "private"} {
		txn.InsertRun(&state.Run{ID: id, Job: &sheaf.Job{Name: string(id)}, Status: sheaf.RunSucceeded, Result: state.Result{Sealed: true}})
	}
	txn.Commit()
	home := Home{Snapshot: store.Snapshot(), Planned: func(sheaf.RunID) *state.Run { return nil }}
	for name, c := range map[string]struct {
		region, run, source, output string
		created                     uint64
		isAllowed                   bool
	}{
		"its upload":                {"us", "run", named.URL, "", 5, true},
		"its output":                {"us", "run", spread.ResultAlias("made"), "public", 5, true},
		"another upload":            {"us", "run", other.URL, "", 5, false},
		"an upload of the reduce":   {"us", "run", ofReduce.URL, "", 5, false},
		"another output":            {"us", "run", spread.ResultAlias("made"), "secret", 5, false},
		"another result":            {"us", "run", spread.ResultAlias("private"), "public", 5, false},
		"a region without a share":  {"ap", "run", named.URL, "", 5, false},
		"a run that has ended":      {"us", "ended", named.URL, "", 5, false},
		"a run of only the home":    {"us", "made", named.URL, "", 5, false},
		"an earlier run of that ID": {"us", "run", named.URL, "", 4, false},
	} {
		req := &wire.HomeInput{Run: c.run, Source: c.source, Output: c.output, Created: c.created}
		err := home.Read(t.Context(), c.region, req, func(*wire.FilePiece) error { return nil })
		if c.isAllowed && err != nil || !c.isAllowed && sheaf.ClassOf(err) != sheaf.Denied {
			t.Errorf("%s: got %v, want allowed = %t", name, err, c.isAllowed)
		}
	}
}
