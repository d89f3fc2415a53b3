package fsm_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const stageSamples = 4

// stageShapes lists the upstream stages of each stage: a chain of four, and a diamond with a long side.
var stageShapes = [][][]int{{nil, {0}, {1}, {2}}, {nil, {0}, {1}, {0, 2}}}

// stageWorld runs a pipeline twice with random results, losses and retries. A task writes one of two contents, so that equal and different
// bytes are both common.
type stageWorld struct {
	*script
	rand  *rand.Rand
	shape [][]int
	round int
	links []*linkPlan         // of each stage, if some are linked
	read  map[string][]uint64 // the upstream contents at the placement, by execution
}

func (w *stageWorld) id(round, stage int) string { return fmt.Sprintf("s%d-%d", stage, round) }

func (w *stageWorld) run(stage int) *state.Run {
	return w.snap().Run(sheaf.RunID(w.id(w.round, stage)))
}

func (w *stageWorld) submit() {
	for stage, upstream := range w.shape {
		job := sheaf.Job{Name: fmt.Sprint("s", stage), Namespace: "default", Type: sheaf.JobBatch, Reuse: true, Split: &sheaf.Split{},
			Retry: sheaf.Retry{Attempts: 1}, Outputs: []sheaf.Output{{Name: "o"}}, Datacenters: []string{"*"}}
		for _, up := range upstream {
			if job.Split.From == nil {
				job.Split.From = &sheaf.From{}
			}
			name := fmt.Sprint("in", up)
			job.Split.From.Inputs, job.After = append(job.Split.From.Inputs, name), append(job.After, w.id(w.round, up))
			job.Inputs = append(job.Inputs, sheaf.Input{Name: name, Source: sheaf.ResultURL(w.id(w.round, up), "o")})
		}
		if w.links != nil && upstream != nil {
			job.Split.From.Key, job.Split.From.Pairs = []string{"k"}, w.links[stage].members != nil
		}
		encoded, _ := json.Marshal(job)
		if err := w.apply(fsm.NewCommand(&fsm.RegisterJob{Run: w.id(w.round, stage), JobJson: encoded})).Err; err != nil {
			w.t.Fatal(err)
		}
	}
}

// contents returns what a partition would read now, or nil.
func (w *stageWorld) contents(r *state.Run, p int) []uint64 {
	all := []uint64{}
	for k, id := range r.Stage.Upstream {
		for _, member := range w.members(r, k, p) {
			m, ok := w.snap().Origin(w.snap().Run(id), member)
			if !ok {
				return nil
			}
			all = append(all, m.Row.Content)
		}
	}
	return all
}

// step does what a random stage needs next, or with faults something else.
func (w *stageWorld) step(hasFaults bool) {
	stage := w.rand.IntN(len(w.shape))
	p := w.rand.IntN(w.size(stage))
	r, isFault := w.run(stage), hasFaults && w.rand.IntN(6) == 0
	switch need := r.Need(w.ms); {
	case r.Status == sheaf.RunFailed && (isFault || !hasFaults):
		w.line(fmt.Sprintf("retry %s failed", r.ID))
	case isFault && p == 0 && stage == len(w.shape)-1 && r.Partitions != nil && !r.Status.Terminal() && !r.Reuse.Pending:
		w.line(fmt.Sprintf("cancel %s", r.ID))
		w.line(fmt.Sprintf("retry %s failed", r.ID))
	case need.Split:
		w.line(fmt.Sprintf("split %s n1", r.ID))
		if err := w.seal(r, w.size(stage), func(k, p int) []int { return w.members(r, k, p) }); err != nil {
			w.t.Fatal(err)
		}
	case r.Reuse.Pending && w.round == 0:
		w.line(fmt.Sprintf("adopt %s 1", r.ID))
	case r.Reuse.Pending:
		w.line(fmt.Sprintf("adopt %s 1 %s:%d-%d=%[3]d", r.ID, w.id(w.round-1, stage), 1-min(stage, 1), w.size(stage)-1))
	case r.Partitions == nil || r.Status.Terminal():
	case isFault && r.Row(p).Output != table.Digest{}, isFault && r.Row(p).State == sheaf.PartitionReused:
		other := w.rand.IntN(w.size(stage))
		w.line(fmt.Sprintf("invalidate %s %d@%d %d@%d", r.ID, p, r.Row(p).Attempt, other, r.Row(other).Attempt))
	case need.Merge:
		w.line(fmt.Sprintf("merge %s n1", r.ID))
		w.line(fmt.Sprintf("sealed %s n1 %d", r.ID, w.run(stage).Merge.Attempt))
	case r.Row(p).State == sheaf.PartitionAssigned:
		w.report(r, p, isFault)
	default:
		w.line(fmt.Sprintf("place %s n1 %d", r.ID, p))
		if row := w.run(stage).Row(p); row.State == sheaf.PartitionAssigned {
			if w.read[fmt.Sprint(r.ID, p, row.Attempt)] = w.contents(r, p); w.contents(r, p) == nil {
				w.t.Fatalf("partition %d of %s was placed without its input", p, r.ID)
			}
		}
	}
}

func (w *stageWorld) report(r *state.Run, p int, fails bool) {
	outcome, kind, content := sheaf.OutcomeSucceeded, sheaf.FailNone, 1+w.rand.Uint64N(2)
	if fails {
		outcome, kind = sheaf.OutcomeFailed, sheaf.FailExit
	}
	digest := sha256.Sum256(fmt.Append(nil, w.index))
	w.apply(fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{{
		Run: string(r.ID), Generation: r.Generation, Node: "n1", Session: w.snap().Node("n1").Session,
		Partition: []uint32{uint32(p)}, Attempt: []uint32{r.Row(p).Attempt}, Outcome: []byte{byte(outcome)}, Failure: []byte{byte(kind)},
		ExitCode: []int32{0}, StartedMs: []int64{1}, DurationMs: []uint32{1}, CpuMs: []uint32{1}, PeakMemoryKib: []uint32{1},
		Digest: digest[:], Content: []uint64{content},
	}}}))
}

// check checks the invariants of all stages, and reports whether they have succeeded.
func (w *stageWorld) check() (haveSucceeded bool) {
	haveSucceeded = true
	for stage := range w.shape {
		r := w.run(stage)
		haveSucceeded = haveSucceeded && r.Status == sheaf.RunSucceeded
		for p := 0; r.Partitions != nil && !r.Reuse.Pending && p < w.size(stage); p++ {
			now := w.contents(r, p)
			m, isCommitted := w.snap().Origin(r, p)
			_, hasCandidate := r.ReusedRangeAt(p)
			switch state := r.Partitions.State(p); {
			case state == sheaf.PartitionPending && now == nil && !r.Stopping() && !r.Status.Terminal():
				w.t.Fatalf("partition %d of %s may be placed without its input", p, r.ID)
			case state == table.Waiting && now != nil:
				w.t.Fatalf("partition %d of %s waits although its input is there", p, r.ID)
			case state == sheaf.PartitionAssigned && now != nil && !r.Stopping() &&
				fmt.Sprint(w.read[fmt.Sprint(r.ID, p, r.Row(p).Attempt)]) != fmt.Sprint(now):
				w.t.Fatalf("partition %d of %s continues with an outdated input", p, r.ID)
			case !r.Status.Terminal() && (now == nil || r.Stopping()):
			case isCommitted && fmt.Sprint(w.read[fmt.Sprint(m.Run.ID, m.Partition, m.Row.Attempt)]) != fmt.Sprint(now):
				w.t.Fatalf("partition %d of %s has not read the present input %v", p, r.ID, now)
			case !r.Status.Terminal():
			case !isCommitted && (r.Status == sheaf.RunSucceeded || state == sheaf.PartitionCancelled && now != nil):
				w.t.Fatalf("partition %d of %s is %s, and the run has %s", p, r.ID, state, r.Status)
			case hasCandidate && state != sheaf.PartitionReused && r.IsDownstream():
				w.t.Fatalf("partition %d of %s keeps an output that it has not reused", p, r.ID)
			}
		}
	}
	return haveSucceeded
}

// TestStages: in any order of results, losses and retries, a stage ends only with outputs of the present inputs, and all stages end.
// The later half of the pipelines has random links.
func TestStages(t *testing.T) {
	t.Parallel()
	for seed := range uint64(290) {
		w := &stageWorld{script: newScript(t), rand: rand.New(rand.NewPCG(seed, 0)), shape: stageShapes[seed%2],
			read: map[string][]uint64{}}
		logLevel := level.Samples
		if seed >= 150 {
			w.links, logLevel = randomLinks(w.rand, w.shape), level.Groups
		}
		for _, line := range []string{"node n1", "joined n1", fmt.Sprint("level ", logLevel)} {
			w.line(line)
		}
		for ; w.round < 2; w.round++ {
			w.submit()
			for i := 0; !w.check(); i++ {
				if w.step(i < 300); i == 150 {
					w.restart()
				} else if i == 5000 {
					t.Fatalf("seed %d: the runs do not end:\n%s", seed, w.line("show "+w.id(w.round, len(w.shape)-1)))
				}
			}
		}
	}
}
