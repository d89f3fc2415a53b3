package orphan

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/connection"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/target"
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

// Tracker lists the runs of this command on a standing cluster, so that the next one can stop them if this one is killed.
type Tracker struct {
	ui        *output.UI
	conn      *connection.Settings
	namespace string
	file      string
	ids       []sheaf.RunID
}

// Track stops the runs that a killed command has listed in a state directory, whose results nobody collects.
func Track(ctx context.Context, env target.Env, namespace string, state *statedir.Dir) *Tracker {
	t := &Tracker{ui: env.UI, conn: env.Conn, namespace: namespace, file: filepath.Join(state.Path, unfinishedFile)}
	var old unfinishedRuns
	data, err := os.ReadFile(t.file)
	if err == nil && json.Unmarshal(data, &old) == nil {
		t.stop(ctx, old)
	}
	return t
}

// Add lists a run before it is submitted.
func (t *Tracker) Add(id sheaf.RunID) error {
	t.ids = append(t.ids, id)
	conf := t.conn.Config()
	data, _ := json.Marshal(unfinishedRuns{conf.Address, conf.Region, t.namespace, t.ids}) // only strings
	return os.WriteFile(t.file, data, 0o600)
}

// Clear removes the list, once its runs have ended.
func (t *Tracker) Clear() {
	_ = os.Remove(t.file) // otherwise the next command finds that they have ended
}

// stop stops the listed runs, or says where they are.
func (t *Tracker) stop(ctx context.Context, old unfinishedRuns) {
	client, connectErr := t.conn.RegionClient(old.Region)
	isElsewhere := old.Address != t.conn.Config().Address || old.Namespace != t.namespace
	for _, id := range slices.Backward(old.IDs) {
		err := connectErr
		if err == nil && isElsewhere {
			_, _, err = client.Summary(ctx, string(id), api.Read{}) // Stop takes a missing run for an ended one
		}
		if err == nil {
			err = target.Stop(ctx, client, string(id))
		}
		if err != nil {
			t.ui.Warnf("run %s of a killed command may continue, in namespace %q at %s: %v", output.Escape(string(id)), old.Namespace,
				output.Escape(cmp.Or(old.Address, "the default address")), err)
		}
	}
}
