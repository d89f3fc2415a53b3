package push

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// findTimeout limits a request to the leader for a holder.
const findTimeout = 30 * time.Second

// batch is one push. It runs off the loop, and owns its results until it has ended.
type batch struct {
	results   []*execution.Result
	store     *store.Run
	namespace string
	avoid     []string // holders that have failed lately
	isUrgent  bool     // the node is leaving, or a push has failed

	holder      string
	decided     []*execution.Result // the log has decided on them
	uncommitted []*execution.Result // those of them that this push has not committed
	rejected    *execution.Result   // no holder accepts it
}

// push finds a holder and pushes to it.
func (p *Pusher) push(ctx context.Context, b *batch) error {
	found, err := p.findHolder(ctx, b)
	if err != nil {
		return err
	}
	var valid []*execution.Result
	for _, r := range b.results {
		if found.GetValid().Contains(r.Partition, r.Attempt) {
			valid = append(valid, r)
		} else {
			b.decided, b.uncommitted = append(b.decided, r), append(b.uncommitted, r)
		}
	}
	if len(valid) == 0 {
		return nil
	}
	if !b.isUrgent {
		p.keep(ctx, b.namespace, found.Keep, valid)
	}
	b.holder = found.Holder
	peer, done, err := p.cfg.Peer(sheaf.NodeID(found.Holder))
	if err != nil {
		return err
	}
	defer done()
	message := execution.Columns(valid, p.link.Node(), 0)[0]
	reply, err := transfer.Push(datatoken.NewContext(ctx, found.Token), peer, b.store, message)
	if err != nil {
		return err
	}
	verdicts := reply.GetAnswers().GetVerdict()
	for i, r := range valid {
		switch {
		case i == len(verdicts) && reply.Invalid: // the holder stopped at this one
			b.rejected = r
		case i < len(verdicts) && wire.Verdict(verdicts[i]) != wire.Verdict_VERDICT_PUSH:
			b.decided = append(b.decided, r)
			if v := wire.Verdict(verdicts[i]); v == wire.Verdict_VERDICT_SUPERSEDED || v == wire.Verdict_VERDICT_CANCELLED {
				b.uncommitted = append(b.uncommitted, r)
			}
			b.store.DropLogs(store.Key{Partition: int(r.Partition), Attempt: r.Attempt})
		}
	}
	if len(b.decided) < len(b.results) {
		return errors.New(cmp.Or(reply.Error, "it is being drained"))
	}
	return nil
}

// keep saves the next stage the way back from the holder. It comes before the push, whose commit starts that stage.
func (p *Pusher) keep(ctx context.Context, namespace string, urls []string, results []*execution.Result) {
	for _, r := range results {
		if r.Outcome != sheaf.OutcomeSucceeded || r.Bytes > p.cfg.KeepBytes {
			continue
		}
		for _, url := range urls {
			if err := p.cfg.Keep(ctx, namespace, url, r); err != nil {
				p.loop.Log.Debug("cannot keep an output for the next stage", "output", url, "error", err)
			}
		}
	}
}

func (p *Pusher) findHolder(ctx context.Context, b *batch) (*wire.FindHolderResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	leader, number, err := p.link.Leader(ctx)
	if err != nil {
		return nil, err
	}
	request := &wire.FindHolderRequest{Node: string(p.link.Node()), Session: number, Ended: listResults(b.results), Avoid: b.avoid,
		HasObjects: slices.ContainsFunc(b.results, func(r *execution.Result) bool { return r.HasObjects })}
	return leader.FindHolder(ctx, request)
}

// listResults lists results of one run and kind.
func listResults(list []*execution.Result) *wire.Executions {
	e := &wire.Executions{Run: string(list[0].Run.BaseID()), Kind: list[0].Kind}
	for _, r := range list {
		e.First, e.Count, e.Attempt = append(e.First, r.Partition), append(e.Count, 1), append(e.Attempt, r.Attempt)
	}
	return e
}
