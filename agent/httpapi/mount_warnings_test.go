package httpapi

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// TestMissingMounts: a path that nodes cannot mount causes a warning; the variable, and nodes that cannot run the job,
// do not.
func TestMissingMounts(t *testing.T) {
	m := fsm.New(state.New(new(state.MemoryChunks)))
	for i, n := range []struct{ id, mounts string }{{"a", "none"}, {"b", "private"}, {"c", "none"}} {
		node, err := json.Marshal(sheaf.Node{
			ID: sheaf.NodeID(n.id), Datacenter: n.id, Eligible: true, Status: sheaf.NodeReady,
			Resources: sheaf.Resources{CPU: 100, Memory: 1 << 30, Disk: 1 << 30, Pids: 10},
			Drivers:   []sheaf.NodeDriver{{Name: "exec", Healthy: true, Attributes: map[string]string{"driver.exec.mounts": n.mounts}}},
		})
		if err != nil {
			t.Fatal(err)
		}
		b, err := fsm.Encode(&fsm.Command{TimeMs: 1, Body: &fsm.Command_RegisterNode{RegisterNode: &fsm.RegisterNode{NodeJson: node}}})
		if err != nil {
			t.Fatal(err)
		}
		if reply, err := m.Apply(uint64(i+1), b); err != nil || reply.Err != nil {
			t.Fatal(err, reply.Err)
		}
	}
	for _, c := range []struct {
		datacenter, arg string
		want            []string
	}{
		{"*", "ls /out",
			[]string{
				`task "t" uses the path /out, but 2 nodes have no mounts: ` +
					`use the variable SHEAF_OUTPUT_RES, which holds the right path on every node`,
			}},
		{"a", "ls /out",
			[]string{
				`task "t" uses the path /out, but 1 node has no mounts: ` +
					`use the variable SHEAF_OUTPUT_RES, which holds the right path on every node`,
			}},
		{"b", "ls /out", nil},
		{"*", "ls $SHEAF_OUTPUT_RES", nil},
	} {
		job := &sheaf.Job{
			Datacenters: []string{c.datacenter}, Outputs: []sheaf.Output{{Name: "res", Path: "/out"}},
			Task: sheaf.Task{Name: "t", Driver: "exec", Config: map[string]any{"args": []any{"-c", c.arg}}},
		}
		if got := missingMounts(job, m.Store().Snapshot()); !slices.Equal(got, c.want) {
			t.Errorf("%s in %s: got %q, want %q", c.arg, c.datacenter, got, c.want)
		}
	}
}
