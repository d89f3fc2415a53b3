package httpapi

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxPlaced bounds the partitions of one report, so that each node's part fits into a message.
	maxPlaced = 100_000
	// placeTimeout bounds the wait for a node. One that has missed a report only keeps the outputs.
	placeTimeout = 10 * time.Second
)

// placed passes a report of `agent run` on to the nodes that store those outputs. The log does not have it: nothing depends on it but
// their free space.
func (a *API) placed(ctx context.Context, in *struct {
	RunParams
	Body api.PlacedRequest
}) (*Body[struct{}], error) {
	snap := a.Server.Snapshot()
	run, err := a.findRun(ctx, snap, in.Namespace, in.Job)
	if err != nil {
		return nil, err
	}
	if _, ok := delivery.ForJob(run.Job); !ok {
		return nil, sheaf.Conflict.Errorf("run %s keeps these outputs: no command fetches them", run.ID)
	}
	byNode, err := placeRequests(snap, run, in.Body)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for node, req := range byNode {
		if client, err := a.Server.Node(node); err == nil {
			calls.Go(func() { _, _ = client.Place(ctx, req) }) // see placeTimeout
		}
	}
	calls.Wait()
	return &Body[struct{}]{}, nil
}

// placeRequests returns the part of a report that concerns each node.
func placeRequests(snap *state.Snapshot, run *state.Run, report api.PlacedRequest) (map[sheaf.NodeID]*wire.PlaceRequest, error) {
	byNode := map[sheaf.NodeID]*wire.PlaceRequest{}
	if report.Partitions == "" {
		for n := range snap.Nodes() {
			if run.IsHeldOn(n.Number) {
				byNode[n.ID] = &wire.PlaceRequest{Run: string(run.ID)}
			}
		}
		return byNode, nil
	}
	partitions, err := parsePartitions(run, report.Partitions)
	if err != nil {
		return nil, err
	}
	if partitions.Len() > maxPlaced || len(report.To) > sheaf.MaxKeyLen*4 {
		return nil, sheaf.TooLarge.New("the report is too long").WithLimitf("%d partitions", maxPlaced)
	}
	for _, x := range partitions {
		for i := x.First; i <= x.Last; i++ {
			p := snap.Partition(run, i)
			for _, node := range []sheaf.NodeID{p.Node, p.Copy} {
				if p.State != sheaf.PartitionSucceeded || node == "" {
					continue
				}
				if byNode[node] == nil {
					byNode[node] = &wire.PlaceRequest{Run: string(run.ID), To: report.To, Drop: report.Drop}
				}
				req := byNode[node]
				req.Partition, req.Attempt = append(req.Partition, uint32(i)), append(req.Attempt, p.Attempt)
			}
		}
	}
	return byNode, nil
}
