package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// memoryCluster has one node with 100 MiB, and a run whose tasks start with 10 MiB.
type memoryCluster struct {
	*fsm.Machine
	t     *testing.T
	index uint64
}

func newMemoryCluster(t *testing.T, count int, maxMemory, failure string) *memoryCluster {
	c := &memoryCluster{Machine: fsm.New(state.New(&state.MemoryChunks{})), t: t}
	c.mustApply(fsm.NewCommand(&fsm.RaiseLevel{Level: level.Commands}))
	c.mustApply(fsm.NewCommand(&fsm.RegisterNode{BootId: "a",
		NodeJson: []byte(`{"id":"n1","eligible":true,"resources":{"memory":"100MiB"},"drivers":[{"name":"mock","healthy":true}]}`)}))
	c.mustApply(fsm.NewCommand(&fsm.RegisterJob{Run: "r", JobJson: fmt.Appendf(nil,
		`{"name":"j","count":%d,"task":{"driver":"mock","resources":{"memory":"10MiB"}},`+
			`"retry":{"attempts":2,"max_memory":%q},"failure":%s}`,
		count, maxMemory, failure)}))
	return c
}

func (c *memoryCluster) apply(command *fsm.Command) error {
	data, _ := fsm.Encode(command)
	c.index++
	reply, err := c.Apply(c.index, data)
	if err != nil {
		c.t.Fatal(err)
	}
	if reply.Err != nil {
		return reply.Err
	}
	return nil
}

func (c *memoryCluster) mustApply(command *fsm.Command) {
	c.t.Helper()
	if err := c.apply(command); err != nil {
		c.t.Fatal(err)
	}
}

func (c *memoryCluster) run() *state.Run { return c.Store().Snapshot().Run("r") }

// finish runs partitions that need that many MiB, one at a time, and returns the attempts as PARTITION@MIB.
func (c *memoryCluster) finish(needs ...sheaf.Size) string {
	var attempts []string
	for r := c.run(); !r.Status.Terminal(); r = c.run() {
		p, memory := r.Ranges(sheaf.PartitionPending)[0].First, r.Job.Task.Resources.Memory>>20
		c.mustApply(fsm.NewCommand(&fsm.ApplyPlan{Placements: []*fsm.Placement{
			{Run: "r", Node: "n1", Session: 1, First: []uint32{uint32(p)}, Count: []uint32{1}}}}))
		x := commitBatch(1, 0)
		x.Partition[0], x.Attempt[0] = uint32(p), c.run().Row(p).Attempt
		if needs[p] > memory {
			x.Outcome[0], x.Failure[0] = byte(sheaf.OutcomeFailed), byte(sheaf.FailMemory)
		}
		c.mustApply(fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{x}}))
		attempts = append(attempts, fmt.Sprintf("%d@%d", p, int64(memory)))
	}
	return strings.Join(append(attempts, string(c.run().Status)), " ")
}

func TestMemoryGrows(t *testing.T) {
	for _, tc := range []struct {
		name, maxMemory, failure string
		needs                    []sheaf.Size
		want                     string
	}{
		{"after the others", "1GiB", `{}`, []sheaf.Size{35, 5, 15}, "0@10 1@10 2@10 0@20 2@20 0@40 succeeded"},
		{"to the maximum", "30MiB", `{}`, []sheaf.Size{35}, "0@10 0@20 0@30 0@30 failed"},
		{"to the node", "1GiB", `{}`, []sheaf.Size{200}, "0@10 0@20 0@40 0@80 0@100 0@100 failed"},
		{"despite stop_after", "1GiB", `{"stop_after":0}`, []sheaf.Size{15, 15}, "0@10 1@10 0@20 1@20 succeeded"},
		{"despite tolerate", "1GiB", `{"tolerate":1}`, []sheaf.Size{15}, "0@10 0@20 succeeded"},
		{"only if asked", "0B", `{}`, []sheaf.Size{15}, "0@10 0@10 failed"},
	} {
		c := newMemoryCluster(t, len(tc.needs), tc.maxMemory, tc.failure)
		if got := c.finish(tc.needs...); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
		if r := c.run(); r.Status == sheaf.RunSucceeded && r.Errors != nil && len(r.Errors.Groups) > 0 {
			t.Errorf("%s: got failures %+v, want none", tc.name, r.Errors.Groups)
		}
	}
}

// More scattered partitions than a group of failures can list.
func TestGrowthForgetsAllMemoryFailures(t *testing.T) {
	needs := slices.Repeat([]sheaf.Size{15, 5}, state.MaxErrorRanges+10)
	c := newMemoryCluster(t, len(needs), "1GiB", `{}`)
	c.finish(needs...)
	if r := c.run(); r.Status != sheaf.RunSucceeded || len(r.Errors.Groups) > 0 {
		t.Errorf("got %s with %d groups of failures, want success and none", r.Status, len(r.Errors.Groups))
	}
}

func TestRetryWithMemory(t *testing.T) {
	c := newMemoryCluster(t, 2, "0B", `{}`)
	retry := func(mib int64) *fsm.Command { return fsm.NewCommand(&fsm.RetryRun{Run: "r", Memory: mib << 20}) }
	if err := c.apply(retry(50)); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("before the end: got %v, want a conflict", err)
	}
	c.finish(5, 45)
	before := c.run()
	if err := c.apply(retry(101)); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("more than the node has: got %v, want invalid", err)
	}
	c.mustApply(retry(50))
	var image bytes.Buffer
	if _, err := c.Image().WriteTo(&image); err != nil {
		t.Fatal(err)
	}
	c.Machine = fsm.New(state.New(&state.MemoryChunks{}))
	if err := c.Restore(&image); err != nil {
		t.Fatal(err)
	}
	if got, want := c.finish(5, 45), "1@50 succeeded"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := string(c.run().SpecJSON()); !strings.Contains(got, `"memory":"50MiB"`) {
		t.Errorf("got the spec %s, want 50MiB", got)
	}
	if got := before.Job.Task.Resources.Memory; got != 10<<20 {
		t.Errorf("got %s in an earlier snapshot, want 10MiB", got)
	}
}
