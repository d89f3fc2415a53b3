package standing

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A job of type "ops" reads the directory of each node that it runs on, so its trigger watches all of them.

// stragglerTimeout is how long a poll waits for the other nodes after the first reply. One that hangs then counts with its last reply.
const stragglerTimeout = 5 * time.Minute

type nodeReplies map[sheaf.NodeID]*wire.SurveyReply

// ownCopies returns the nodes that a job would run on, if it runs on each and they have their own files in one of some inputs.
func ownCopies(snap *state.Snapshot, job *sheaf.Job, inputs []string) []*sheaf.Node {
	if job.Type != sheaf.JobOps {
		return nil
	}
	var nodes []*sheaf.Node
	for n := range snap.Nodes() {
		nodes = append(nodes, &n.Node)
	}
	nodes = match.ForJob(job).Feasible(nodes, snap.Level())
	for i, in := range match.Inputs(job) {
		if slices.Contains(inputs, job.Inputs[i].Name) && slices.ContainsFunc(nodes, in.IsUnshared) {
			return nodes
		}
	}
	return nil
}

// surveyEach sends req to some nodes, and combines their replies. A node that has replied before keeps its part while it is away, so that
// a restart starts no run.
func (p *Poller) surveyEach(
	ctx context.Context, nodes []*sheaf.Node, job *sheaf.Job, req *wire.SurveyRequest, reads []sheaf.RunID, j *polledJob,
) (*wire.SurveyReply, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	snap, replies, errs := p.Snapshot(), make([]*wire.SurveyReply, len(nodes)), make([]error, len(nodes))
	limitWait := sync.OnceValue(func() *time.Timer { return time.AfterFunc(stragglerTimeout, cancel) })
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if replies[i], errs[i] = p.surveyNode(ctx, n, job, req, reads); errs[i] == nil {
				limitWait()
			}
		})
	}
	wg.Wait()
	limitWait().Stop()
	if !slices.Contains(errs, nil) {
		return nil, cmp.Or(errs...)
	}
	all := nodeReplies{}
	for i, n := range nodes {
		if errs[i] == nil {
			all[n.ID] = replies[i]
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	key := strings.Join(req.Inputs, " ")
	for id, last := range j.replies[key] {
		isComplete := !slices.ContainsFunc(last.Digest, func(d []byte) bool { return len(d) == 0 })
		if all[id] == nil && snap.Node(id) != nil && isComplete {
			all[id] = last
		}
	}
	if j.replies == nil {
		j.replies = map[string]nodeReplies{}
	}
	j.replies[key] = all
	return combine(all, len(req.Inputs)), nil
}

// combine returns the reply of all nodes together. An input has its marker once it has it on each of them, and a stamp if
// theirs have one form.
func combine(replies nodeReplies, inputs int) *wire.SurveyReply {
	ids := slices.Sorted(maps.Keys(replies))
	if len(ids) == 1 {
		return replies[ids[0]]
	}
	all := &wire.SurveyReply{Digest: make([][]byte, inputs), Stamp: make([][]byte, inputs), Matched: make([]uint64, inputs)}
	for i := range inputs {
		sum, stamps, isReady, stampLengths := sha256.New(), sha256.New(), true, map[int]bool{}
		for _, id := range ids {
			r := replies[id]
			if i < len(r.Stamp) {
				stamps.Write(r.Stamp[i])
				stampLengths[len(r.Stamp[i])] = true
			}
			_, _ = fmt.Fprintf(sum, "%s %x\n", id, r.Digest[i]) // never fails
			all.Matched[i], isReady = all.Matched[i]+r.Matched[i], isReady && len(r.Digest[i]) > 0
		}
		if isReady {
			all.Digest[i] = sum.Sum(nil)
		}
		if lengths := slices.Collect(maps.Keys(stampLengths)); isReady && len(lengths) == 1 {
			all.Stamp[i] = stamps.Sum(nil)[:min(lengths[0], sha256.Size)]
		}
	}
	return all
}
