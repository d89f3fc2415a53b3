package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/errorline"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// nodeConcurrency is how many nodes are queried concurrently.
	nodeConcurrency = 64
	// attemptsTimeout bounds a node's response, because the caller waits for the whole list.
	attemptsTimeout = 3 * time.Second
)

func (a *API) listAttempts(ctx context.Context, in *struct {
	RunParams
	ReadParams
	N string `path:"n" maxLength:"12"`
}) (*Body[api.TriesReply], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	n, err := parsePartition(r, in.N)
	if err != nil {
		return nil, err
	}
	return &Body[api.TriesReply]{headers, a.attempts(ctx, snap, r, snap.Partition(r, n))}, nil
}

// attempts queries the nodes for the ended attempts at a partition. The state holds only the latest attempt. The others matter
// only for debugging, so they stay with their logs on the nodes that ran them.
func (a *API) attempts(ctx context.Context, snap *state.Snapshot, r *state.Run, p sheaf.Partition) api.TriesReply {
	producerRun, producerIndex := producer(r, p)
	out := api.TriesReply{Tries: []api.Try{}}
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(nodeConcurrency)
	nodes := slices.Collect(snap.Nodes())
	if r.Spread != nil {
		nodes = append(nodes, snap.Regions()...)
	}
	for _, n := range nodes {
		g.Go(func() error {
			got, err := a.readAttempts(ctx, n, &wire.ReadTriesRequest{Run: string(producerRun), Partition: uint32(producerIndex)})
			mu.Lock()
			defer mu.Unlock()
			if err != nil && n.Transient == nil && sheaf.ClassOf(nodeError(n.ID, err)) != sheaf.NotFound {
				out.Silent++
			}
			for _, t := range got.GetTries() {
				if !mayReadOutputs(ctx, r.Job.Namespace) {
					t.Stderr = ""
				}
				out.Tries = append(out.Tries, toAPIAttempt(n, t))
			}
			return nil
		})
	}
	_ = g.Wait()
	// A pushed or copied attempt is on several nodes. The best of them has run it, and is not transient.
	ranOn := snap.RanOn(r, p.Index)
	rank := func(t api.Try) int {
		if n := snap.Node(t.Node); n != nil && n.Transient != nil {
			return 2
		}
		if t.Node != ranOn {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(out.Tries, func(a, b api.Try) int {
		return cmp.Or(cmp.Compare(b.Attempt, a.Attempt), cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Node, b.Node))
	})
	// A region repeats what it has preempted under the same number.
	out.Tries = slices.CompactFunc(out.Tries, func(a, b api.Try) bool { return a.Attempt == b.Attempt && !sheaf.IsRegionNode(a.Node) })
	return out
}

func (a *API) readAttempts(ctx context.Context, n *state.Node, req *wire.ReadTriesRequest) (*wire.ReadTriesReply, error) {
	if n.Status != sheaf.NodeReady {
		return nil, fmt.Errorf("node %s is %s", n.ID, n.Status)
	}
	conn, err := a.Server.Node(n.ID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, attemptsTimeout)
	defer cancel()
	return conn.ReadTries(ctx, req)
}

func toAPIAttempt(n *state.Node, t *wire.Try) api.Try {
	out := api.Try{
		Attempt: t.Attempt, Generation: t.Generation, Node: n.ID, NodeName: displayName(n), Outcome: "succeeded", Reason: t.Message,
		Stderr: t.Stderr, RanOn: sheaf.NodeID(t.Executor),
		Started: time.UnixMilli(t.StartedMs).UTC(), DurationMs: int64(t.DurationMs), KeptFiles: int(t.KeptFiles),
	}
	if t.ExitCode >= 0 {
		code := int(t.ExitCode)
		out.ExitCode = &code
	}
	switch sheaf.Outcome(t.Outcome) {
	case sheaf.OutcomeFailed:
		out.Outcome = "failed"
		out.Reason = cmp.Or(out.Reason, sheaf.FailureKind(t.Failure).String())
	case sheaf.OutcomeLost:
		out.Outcome, out.ExitCode = "lost", nil // how the task took its signal says nothing
		switch kind := sheaf.FailureKind(t.Failure); kind {
		case sheaf.FailPreempted:
			out.Outcome = "preempted"
		case sheaf.FailSignal:
			out.Outcome, out.Reason = "stopped", "it was interrupted before it had finished"
		default:
			out.Reason = cmp.Or(out.Reason, kind.String())
		}
	}
	return out
}

// earlierAttemptReasons describes how the attempts before the latest one ended.
func (a *API) earlierAttemptReasons(ctx context.Context, snap *state.Snapshot, r *state.Run, p sheaf.Partition) []api.Reason {
	var list []api.Reason
	var keptAttempts []string
	for _, t := range a.attempts(ctx, snap, r, p).Tries {
		node, name := t.Node, t.NodeName
		if t.RanOn != "" {
			node, name = t.RanOn, nodeName(snap, t.RanOn)
		}
		if t.Outcome == "succeeded" && t.RanOn != "" {
			list = append(list, api.Reason{What: fmt.Sprintf("attempt %d ran on this transient client", t.Attempt), Node: node, Name: name})
		}
		if t.KeptFiles > 0 {
			keptAttempts = append(keptAttempts, fmt.Sprint(t.Attempt))
		}
		if t.Attempt == p.Attempt && t.Outcome != "preempted" && t.Outcome != "stopped" || t.Outcome == "succeeded" {
			continue
		}
		msg := fmt.Sprintf("attempt %d %s: %s", t.Attempt, t.Outcome, t.Reason)
		if t.ExitCode != nil {
			msg = fmt.Sprintf("attempt %d %s with exit code %d", t.Attempt, t.Outcome, *t.ExitCode)
		}
		list = append(list, api.Reason{What: state.AppendCause(msg, errorline.Find(t.Stderr)), Node: node, Name: name})
	}
	if len(keptAttempts) > 0 {
		slices.Reverse(keptAttempts)
		list = append(list,
			api.Reason{What: fmt.Sprintf("the output of attempt %s is kept for a day: `agent job results %s -failed -partition %d -o DIR`",
				strings.Join(keptAttempts, ", "), r.ID, p.Index)})
	}
	return list
}

// findAttempt returns an ended attempt, or nil if there is none.
func (a *API) findAttempt(ctx context.Context, r *state.Run, p sheaf.Partition, attempt uint32) *api.Try {
	for _, t := range a.attempts(ctx, a.Server.Snapshot(), r, p).Tries {
		if t.Attempt == attempt {
			return &t
		}
	}
	return nil
}
