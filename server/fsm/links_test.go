package fsm_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// linkPlan is what the partitions of a stage read.
type linkPlan struct {
	size    int
	members [][][]int // by input and partition; nil if the stage keeps the partitions of its input
}

// randomLinks divides each input into groups, some without members or without readers.
func randomLinks(r *rand.Rand, shape [][]int) (plans []*linkPlan) {
	for _, upstream := range shape {
		plan := &linkPlan{size: 2 + r.IntN(4)}
		if plans = append(plans, plan); len(upstream) == 1 && r.IntN(4) == 0 {
			plan.size = plans[upstream[0]].size
			continue
		}
		for _, up := range upstream {
			groups := make([][]int, 1+r.IntN(3))
			for member := range plans[up].size {
				g := r.IntN(len(groups))
				groups[g] = append(groups[g], member)
			}
			var reads [][]int
			for range plan.size {
				reads = append(reads, groups[r.IntN(len(groups))])
			}
			plan.members = append(plan.members, reads)
		}
	}
	return plans
}

func (w *stageWorld) size(stage int) int {
	if w.links == nil {
		return stageSamples
	}
	return w.links[stage].size
}

func (w *stageWorld) members(r *state.Run, input, p int) []int {
	if stage := int(r.Job.Name[1] - '0'); w.links != nil && w.links[stage].members != nil {
		return w.links[stage].members[input][p]
	}
	return []int{p}
}

// manifestCommands returns the entries that write and seal the manifest of a run's first split.
func manifestCommands(r *state.Run, session uint64, size int, atoms func(p int) []shard.Atom) (commands []*fsm.Command) {
	w := shard.NewWriter(func(c shard.Chunk) error {
		commands = append(commands, fsm.NewCommand(&fsm.PutChunk{Chunk: &wire.ManifestChunk{Run: string(r.ID), Node: "n1", Session: session,
			SplitAttempt: 1, Sequence: uint32(c.Seq), First: uint32(c.First), Count: uint32(c.Count), Data: c.Data}}))
		return nil
	})
	for p := range size {
		_ = w.Add(&shard.View{Index: p, Atoms: append(atoms(p), shard.Atom{Path: "/", Dir: true})}) // its sink never fails
	}
	chunks, root, _ := w.Close()
	return append(commands, fsm.NewCommand(&fsm.SealManifest{Seal: &wire.ManifestSeal{Run: string(r.ID), Node: "n1", Session: session,
		SplitAttempt: 1, Chunks: uint32(chunks), Partitions: uint32(size), Root: root[:]}}))
}

func memberAtoms(r *state.Run, members func(input, p int) []int) func(p int) []shard.Atom {
	inputs := r.Job.FromInputs()
	return func(p int) (atoms []shard.Atom) {
		for k := range inputs {
			for _, member := range members(k, p) {
				atoms = append(atoms, shard.Member{Partition: member}.Atom(&inputs[k]))
			}
		}
		return atoms
	}
}

// seal writes the manifest of a run whose split is placed.
func (s *script) seal(r *state.Run, size int, members func(input, p int) []int) error {
	return s.sealAtoms(r, size, memberAtoms(r, members))
}

func (s *script) sealAtoms(r *state.Run, size int, atoms func(p int) []shard.Atom) error {
	for _, c := range manifestCommands(r, s.session("n1"), size, atoms) {
		if err := s.apply(c).Err; err != nil {
			return err
		}
	}
	return nil
}

// linkedJobs returns the entries that register the run "r" and the stage "down" after it.
func linkedJobs(split sheaf.Split) (commands []*fsm.Command) {
	for _, id := range []string{"r", "down"} {
		job := sheaf.Job{Name: id, Namespace: "default", Type: sheaf.JobBatch, Split: &sheaf.Split{}, Retry: sheaf.Retry{Attempts: 1},
			Outputs: []sheaf.Output{{Name: "o"}}, Datacenters: []string{"*"}}
		if id == "down" {
			job.Split, job.After, job.Inputs = &split, []string{"r"}, []sheaf.Input{{Name: "in", Source: sheaf.ResultURL("r", "o")}}
			split.From = &sheaf.From{Inputs: []string{"in"}, Key: []string{"k"}}
		}
		encoded, _ := json.Marshal(job)
		commands = append(commands, fsm.NewCommand(&fsm.RegisterJob{Run: id, JobJson: encoded}))
	}
	return commands
}

// newLinkedScript returns a script whose run "r" has three assigned partitions.
func newLinkedScript(t *testing.T, split sheaf.Split) *script {
	s := newScript(t)
	for _, line := range []string{"node n1", "joined n1", fmt.Sprint("level ", level.Groups)} {
		s.line(line)
	}
	for _, c := range linkedJobs(split) {
		s.apply(c)
	}
	for _, line := range []string{"split r n1", "chunk r n1 1 0 0 3", "seal r n1 1 1 3", "place r n1 0-2"} {
		s.line(line)
	}
	return s
}

func TestInvalidMembersAreRejected(t *testing.T) {
	t.Parallel()
	for name, members := range map[string][][]int{
		"beyond the run": {{3}}, "descending": {{1, 0}}, "twice": {{1, 1}},
		"in two groups": {{0, 1}, {1}}, "a part of a group": {{0, 1}, {0}},
	} {
		s := newLinkedScript(t, sheaf.Split{GroupBy: "k"})
		s.line("split down n1")
		err := s.seal(s.snap().Run("down"), len(members), func(_, p int) []int { return members[p] })
		if sheaf.ClassOf(err) != sheaf.Invalid || s.snap().Run("down").Partitions != nil {
			t.Errorf("%s: got %v, want an invalid seal", name, err)
		}
	}
}

// TestGlobOfOutdatedOutputs: the sample that has failed has no parts, so the stage must not go on when a retry gives it some.
func TestGlobOfOutdatedOutputs(t *testing.T) {
	t.Parallel()
	w := &stageWorld{script: newLinkedScript(t, sheaf.Split{Glob: "*"}), rand: rand.New(rand.NewPCG(1, 0))}
	for p := range 3 {
		if w.snap().Run("down").Need(w.ms).Split {
			t.Fatal("got a split before the end of the upstream run, want none")
		}
		w.report(w.snap().Run("r"), p, p == 1)
	}
	w.line("merge r n1")
	w.line("sealed r n1 1")
	w.line("split down n1")
	down, upstream := w.snap().Run("down"), w.snap().Upstream([]sheaf.RunID{"r"}, nil)
	err := w.sealAtoms(down, 3, func(p int) []shard.Atom {
		return []shard.Atom{shard.Member{Partition: p, Listed: upstream.Listed(p)}.Atom(&down.Job.Inputs[0])}
	})
	w.restart()
	if down = w.snap().Run("down"); err != nil || down.Counts().Pending != 2 || w.snap().Partition(down, 1).SkippedFor == nil {
		t.Fatalf("got %v and %+v, want two pending partitions, and one that is skipped for its sample", err, down.Counts())
	}
	w.line("retry r failed")
	w.line("place r n1 1")
	w.report(w.snap().Run("r"), 1, false)
	if down = w.snap().Run("down"); down.Status != sheaf.RunFailed || !strings.Contains(down.Error, "repeat the command") {
		t.Errorf("got a run that is %s with %q, want it to fail with the remedy", down.Status, down.Error)
	}
}

// BenchmarkCommitsIntoGroups commits all partitions of a run, whose next stage keeps them or gathers them into one. The seal is timed too.
func BenchmarkCommitsIntoGroups(b *testing.B) {
	for _, total := range []int{100_000, 1_000_000} {
		for _, groupBy := range []string{"", "k"} {
			for _, isRandom := range []bool{false, true} {
				b.Run(fmt.Sprintf("%d/group=%t/random=%t", total, groupBy != "", isRandom), func(b *testing.B) {
					for range b.N {
						commitIntoStage(b, total, groupBy, isRandom)
					}
				})
			}
		}
	}
}

func commitIntoStage(b *testing.B, total int, groupBy string, isRandom bool) {
	b.StopTimer()
	m, index := fsm.New(state.New(&state.MemoryChunks{})), uint64(0)
	apply := func(commands ...*fsm.Command) {
		for _, c := range commands {
			index++
			if r, err := m.Apply(index, encoded(b, c)); err != nil || r.Err != nil {
				b.Fatal(err, r.Err)
			}
		}
	}
	place := func(run string, kind wire.Kind, count int) *fsm.Command {
		return fsm.NewCommand(&fsm.ApplyPlan{Placements: []*fsm.Placement{{Run: run, Node: "n1", Session: 1, Kind: kind,
			First: []uint32{0}, Count: []uint32{uint32(count)}}}})
	}
	run := func(id sheaf.RunID) *state.Run { return m.Store().Snapshot().Run(id) }
	apply(fsm.NewCommand(&fsm.RegisterNode{NodeJson: []byte(`{"id":"n1","drivers":[]}`), BootId: "a"}),
		fsm.NewCommand(&fsm.RaiseLevel{Level: level.Groups}))
	apply(append(linkedJobs(sheaf.Split{GroupBy: groupBy}), place("r", wire.Kind_KIND_SPLIT, 1))...)
	apply(manifestCommands(run("r"), 1, total, func(int) []shard.Atom { return nil })...)
	apply(place("down", wire.Kind_KIND_SPLIT, 1), place("r", wire.Kind_KIND_PARTITION, total))
	order, size := make([]int, total), total
	for i := range order {
		order[i] = i
	}
	members := func(int, int) []int { return nil }
	if groupBy != "" {
		size, members = 1, func(int, int) []int { return order }
	}
	commands := manifestCommands(run("down"), 1, size, memberAtoms(run("down"), members))
	if isRandom {
		order = rand.New(rand.NewPCG(1, 0)).Perm(total)
	}
	for batch := range slices.Chunk(order, 1000) {
		slices.Sort(batch)
		results := commitBatch(len(batch), 0)
		for i, p := range batch {
			results.Partition[i] = uint32(p)
		}
		commands = append(commands, fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{results}}))
	}
	b.StartTimer()
	apply(commands...)
	if got := run("down").Partitions.State(size - 1); got == table.Waiting {
		b.Fatal("got a waiting partition, want all released")
	}
}
