package run

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// unfinishedFile in the state directory lists remote runs for as long as they may be running.
const unfinishedFile = "unfinished"

// unfinishedRuns is the content of unfinishedFile. The next command may select another cluster, region or namespace.
type unfinishedRuns struct {
	Address   string        `json:"address"`
	Region    string        `json:"region"`
	Namespace string        `json:"namespace"`
	IDs       []sheaf.RunID `json:"ids"` // each after those that it needs
}

// replaceUnfinished stops the run that a killed command has left, whose results nobody collects, and records the next one.
func (t *clusterTarget) replaceUnfinished(ctx context.Context, next sheaf.RunID) error {
	if t.state == nil || t.temporary != nil {
		return nil
	}
	t.stopUnfinished(ctx, t.state)
	return t.saveUnfinished(t.state, next)
}

// replaceKilledPipeline stops the runs that a killed command has left of a file: their later jobs would undo the work of this one.
// record adds a run of this command. Commands may run the same file concurrently; only the first one is then tracked.
func (t *clusterTarget) replaceKilledPipeline(ctx context.Context, file string) (record func(sheaf.RunID), release func(ended bool)) {
	record, release = func(sheaf.RunID) {}, func(bool) {}
	if t.temporary != nil {
		return record, release
	}
	state, err := statedir.Open("remote pipeline", filepath.Clean(file))
	if err != nil {
		t.UI.Warnf("other runs of %s may be under way, and change what this one does: %v", output.Escape(file), err)
		return record, release
	}
	t.stopUnfinished(ctx, state)
	var ids []sheaf.RunID
	record = func(id sheaf.RunID) {
		ids = append(ids, id)
		if err := t.saveUnfinished(state, ids...); err != nil {
			t.UI.Warnf("if this command is killed, stop run %s yourself: %v", id, err)
		}
	}
	return record, func(ended bool) {
		if ended {
			_ = os.Remove(filepath.Join(state.Path, unfinishedFile)) // otherwise the next command finds that they have ended
		}
		state.Close()
	}
}

func (t *clusterTarget) saveUnfinished(state *statedir.Dir, ids ...sheaf.RunID) error {
	conf := t.Conn.Config()
	data, _ := json.Marshal(unfinishedRuns{conf.Address, conf.Region, t.namespace(), ids}) // only strings
	return os.WriteFile(filepath.Join(state.Path, unfinishedFile), data, 0o600)
}

// stopUnfinished stops the recorded runs, or says where they are.
func (t *clusterTarget) stopUnfinished(ctx context.Context, state *statedir.Dir) {
	var old unfinishedRuns
	if data, err := os.ReadFile(filepath.Join(state.Path, unfinishedFile)); err != nil || json.Unmarshal(data, &old) != nil {
		return // usually there is none
	}
	client, connectErr := t.Conn.RegionClient(old.Region)
	for _, id := range slices.Backward(old.IDs) {
		err := connectErr
		if err == nil && (old.Address != t.Conn.Config().Address || old.Namespace != t.namespace()) {
			_, _, err = client.Summary(ctx, string(id), api.Read{}) // stopRun takes a missing run for an ended one
		}
		if err == nil {
			err = stopRun(ctx, client, string(id))
		}
		if err != nil {
			t.UI.Warnf("run %s of a killed command may continue, in namespace %q at %s: %v", output.Escape(string(id)), old.Namespace,
				output.Escape(cmp.Or(old.Address, "the default address")), err)
		}
	}
}
