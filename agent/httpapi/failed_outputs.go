package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// failedOutputsTimeout bounds the response of a node, because the caller waits for all of them.
const failedOutputsTimeout = 30 * time.Second

// listFailedOutputs lists the outputs of failed attempts that nodes keep. The state has only the latest attempts, so it queries every node.
func (a *API) listFailedOutputs(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	Partitions string `query:"partitions" maxLength:"65536" doc:"only these partitions, for example 3,7-9"`
}) error {
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	partitions := sheaf.Ranges{{First: 0, Last: run.Counts().Total}} // with the reduce
	if in.Partitions != "" {
		if partitions, err = parsePartitions(run, in.Partitions); err != nil {
			return err
		}
	}
	req := &wire.ReadFailedRequest{Run: string(run.ID)}
	for _, x := range partitions {
		req.First, req.Count = append(req.First, uint32(x.First)), append(req.Count, uint32(x.Last-x.First+1))
	}
	headers.write(w)
	out := newNDJSONWriter(w)
	out.begin()
	var mu sync.Mutex // guards out and the next two
	unreachable, isListed := 0, map[[2]uint32]bool{}
	g, ctx := errgroup.WithContext(r.Context())
	g.SetLimit(nodeConcurrency)
	nodes := slices.Collect(snap.Nodes())
	if run.Spread != nil {
		nodes = append(nodes, snap.Regions()...)
	}
	for _, n := range nodes {
		g.Go(func() error {
			var writeErr error // of the response
			err := a.readFailedOutputs(ctx, n, req, func(f api.FailedOutput) error {
				mu.Lock()
				defer mu.Unlock()
				if k := [2]uint32{uint32(f.Partition), f.Attempt}; !isListed[k] || n.Remote != "" { // a final one has two copies
					isListed[k], writeErr = true, out.write(f)
				}
				return writeErr
			})
			if err != nil && writeErr == nil && sheaf.ClassOf(nodeError(n.ID, err)) != sheaf.NotFound {
				mu.Lock()
				defer mu.Unlock()
				unreachable++
			}
			return writeErr
		})
	}
	err = g.Wait()
	if err == nil && unreachable > 0 {
		err = out.write(api.FailedOutput{Silent: unreachable})
	}
	return out.finish(err)
}

func (a *API) readFailedOutputs(ctx context.Context, n *state.Node, req *wire.ReadFailedRequest, fn func(api.FailedOutput) error) error {
	if n.Status != sheaf.NodeReady {
		return fmt.Errorf("node %s is %s", n.ID, n.Status)
	}
	conn, err := a.Server.Node(n.ID)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, failedOutputsTimeout)
	defer cancel()
	stream, err := conn.ReadFailed(ctx, req)
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		f := api.FailedOutput{Partition: int(m.Partition), Attempt: m.Attempt, Node: n.ID}
		if f.Files, err = parseManifest(m.ManifestJson); err != nil {
			return fmt.Errorf("read the manifest of partition %d, attempt %d: %w", m.Partition, m.Attempt, err)
		}
		if err := fn(f); err != nil {
			return err
		}
	}
}

// locateFile finds the node that has a file: that of the partition's latest execution, unless the request names one.
func (a *API) locateFile(ctx context.Context, in *FileRead) (*state.Run, sheaf.Partition, error) {
	if in.Node == "" {
		return a.locateExecution(ctx, in.ExecutionRead)
	}
	_, run, _, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, sheaf.Partition{}, err
	}
	n, err := parsePartition(run, in.Partition)
	if err != nil {
		return nil, sheaf.Partition{}, err
	}
	return run, sheaf.Partition{Index: n, Node: sheaf.NodeID(in.Node)}, nil
}
