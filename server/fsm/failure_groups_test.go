package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// causes are ways in which programs fail with exit code 1. Each names its item, and has a word that no other has.
var causes = []struct{ word, stderr string }{
	{"ValueError", "Traceback (most recent call last):\n  File \"a.py\", line 3\nValueError: malformed JSON in item%d.json\n"},
	{"KeyError", "Traceback (most recent call last):\n  File \"a.py\", line 9\nKeyError: no such column in /in/item%d.csv\n"},
	{"singular", "Error in solve(m) :\n  item%d.rds is singular\nExecution halted\n"},
	{"bounds", "Error in m[i, ] : out of bounds in item%d.rds\nCalls: f -> g\nExecution halted\n"},
}

// A run's error named one partition and quoted another, two causes with one exit code were one group, and scattered
// failures were counted once per attempt and also after they had succeeded.
func TestFailuresAreReportedWithTheirOwnCause(t *testing.T) {
	for seed := range uint64(30) {
		random := seeded.Rand(seed, 0)
		total := []int{4, 40, 4000}[seed%3]
		m, index := fsm.New(state.New(&state.MemoryChunks{})), uint64(0)
		apply := func(c *fsm.Command) {
			data, _ := fsm.Encode(c)
			index++
			if r, err := m.Apply(index, data); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
		job := fmt.Appendf(nil, `{"name":"j","count":%d,"retry":{"attempts":3},"failure":{"tolerate":0}}`, total)
		apply(&fsm.Command{Body: &fsm.Command_RaiseLevel{RaiseLevel: &fsm.RaiseLevel{Level: level.Recovery}}})
		apply(&fsm.Command{Body: &fsm.Command_RegisterNode{RegisterNode: &fsm.RegisterNode{NodeJson: []byte(`{"id":"n1"}`), BootId: "a"}}})
		apply(&fsm.Command{Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{Run: "r", JobJson: job}}})

		failed := map[int]int{} // the cause of each partition's latest attempt
		pending := random.Perm(total)
		for attempt := range uint32(3) {
			rate, kinds := []float64{1, 0.6, 0.3}[random.IntN(3)], 1+random.IntN(len(causes))
			var retries []int
			for batch := range slices.Chunk(pending, 100) {
				plan := &fsm.Placement{Run: "r", Node: "n1", Session: 1}
				x := commitBatch(len(batch), 0)
				for i, p := range batch {
					plan.First, plan.Count = append(plan.First, uint32(p)), append(plan.Count, 1)
					x.Partition[i], x.Attempt[i] = uint32(p), attempt+1
					if delete(failed, p); random.Float64() < rate {
						failed[p], retries = random.IntN(kinds), append(retries, p)
						x.Outcome[i], x.Failure[i], x.ExitCode[i] = byte(sheaf.OutcomeFailed), byte(sheaf.FailExit), 1
						x.Text = append(x.Text, &wire.Text{Item: uint32(i), Stderr: fmt.Sprintf(causes[failed[p]].stderr, p)})
					}
				}
				slices.Sort(plan.First)
				apply(&fsm.Command{Body: &fsm.Command_ApplyPlan{ApplyPlan: &fsm.ApplyPlan{Placements: []*fsm.Placement{plan}}}})
				apply(
					&fsm.Command{Body: &fsm.Command_CommitPartitions{CommitPartitions: &fsm.CommitPartitions{Results: []*wire.Results{x}}}})
			}
			pending = retries
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkGroups(t, m.Store().Snapshot().Run("r"), failed) })
	}
}

func checkGroups(t *testing.T, r *state.Run, failed map[int]int) {
	counts := map[int]int{}
	for p, cause := range failed {
		counts[cause]++
		if _, stderr := r.Errors.Text(p); strings.Contains(stderr, "item") && !strings.Contains(stderr, fmt.Sprintf("item%d.", p)) {
			t.Errorf("text of partition %d: got %q, want no other item in it", p, stderr)
		}
	}
	var groups []state.ErrorEntry
	if r.Errors != nil {
		groups = r.Errors.Groups
	}
	if len(groups) != len(counts) {
		t.Fatalf("got %d groups, want %d: %+v", len(groups), len(counts), groups)
	}
	for _, e := range groups {
		g := e.Group
		p := *g.ExamplePartition
		cause, ok := failed[p]
		if want := fmt.Sprintf(causes[cause].stderr, p); !ok || g.Example != want || g.Count != counts[cause] {
			t.Errorf("group of partition %d: got %d × %q, want %d × %q", p, g.Count, g.Example, counts[cause], want)
		}
		for other := range r.Counts().Total {
			if got, ok := failed[other]; g.Partitions.Contains(other) && (!ok || got != cause) {
				t.Errorf("got partition %d in the group of cause %d, want only partitions that failed by it", other, cause)
			}
		}
	}
	if len(failed) == 0 {
		return
	}
	var p int
	_, rest, _ := strings.Cut(r.Error, "; ")
	fmt.Sscanf(rest, "partition %d:", &p)
	if cause, ok := failed[p]; !ok || !strings.Contains(rest, causes[cause].word) || !strings.Contains(rest, fmt.Sprintf("item%d.", p)) {
		t.Errorf("got the error %q, want the item and the cause of the partition that it names", r.Error)
	}
	if plain := r.PlainError(r.Counts()); strings.Contains(plain, "item") || !strings.HasPrefix(r.Error, plain) {
		t.Errorf("got the plain error %q, want %q without its quote", plain, r.Error)
	}
}

// A retry completed a run whose published copy lacked a tolerated failure, and nothing recorded that the copy was older.
func TestRetryAfterPublishingIsRecorded(t *testing.T) {
	s := newScript(t)
	for _, line := range []string{
		"level 4", "node n1 boot=a", "job r count=2 outputs publish attempts=1 tolerate=1", "place r n1 0-1",
		"result r n1 0@1=ok 1@1=exit:1", "merge r n1", "sealed r n1 1 x", "published r n1 1 x",
	} {
		s.line(line)
	}
	if got := s.snap().Run("r").Result; !got.Published || got.Superseded {
		t.Fatalf("before the retry: got %+v, want a published result", got)
	}
	for _, line := range []string{"retry r failed", "place r n1 1", "result r n1 1@2=ok", "merge r n1", "sealed r n1 2 y"} {
		s.line(line)
	}
	if got := s.snap().Run("r"); got.Status != sheaf.RunSucceeded || !got.Result.Superseded {
		t.Errorf("after the retry: got %s with %+v, want success and a superseded copy", got.Status, got.Result)
	}
}
