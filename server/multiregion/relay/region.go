// Package relay passes outputs between regions. Only servers reach other regions. So a Region serves the servers of
// other regions for all nodes of this one, and Clients lets the clients of this region read outputs that are stored elsewhere. A Home
// serves the inputs of shares.
package relay

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxConcurrentNodes and nodeTimeout limit the search for earlier attempts on all nodes.
	maxConcurrentNodes = 32
	nodeTimeout        = 3 * time.Second
)

// Region serves the outputs and logs of this region's shares to the home regions of their runs, as if the region were a
// single node. Attempts in requests and replies are those of the home.
type Region struct {
	wire.UnimplementedNodesServer
	Snapshot func() *state.Snapshot
	Node     func(sheaf.NodeID) (wire.NodesClient, error)
}

// lookupShare returns the share of a run that belongs to the calling region.
func (r *Region) lookupShare(ctx context.Context, run string) (*state.Snapshot, *state.Run, error) {
	snap := r.Snapshot()
	x := snap.Run(sheaf.RunID(run))
	if caller, _ := federation.Caller(ctx); x == nil || x.Share == nil || x.Share.Home != caller {
		return nil, nil, status.Errorf(codes.NotFound, "region %s has no share of run %s here", caller, run)
	}
	return snap, x, nil
}

// locate returns the nodes that have an attempt of the home, and the attempt there. Attempt 0 is the latest.
func locate(snap *state.Snapshot, r *state.Run, partition, attempt uint32) (outputs.RecordRef, error) {
	if int(partition) >= r.Partitions.Len() {
		return outputs.RecordRef{}, status.Errorf(codes.InvalidArgument, "run %s has no partition %d", r.ID, partition)
	}
	row := r.Row(int(partition))
	n := snap.NodeByNumber(row.Node)
	if n == nil || row.Attempt == 0 || attempt != 0 && wire.AtHome(row.Attempt) != attempt {
		return outputs.RecordRef{}, status.Errorf(codes.NotFound, "attempt %d at partition %d of run %s is not here",
			attempt, partition, r.ID)
	}
	return outputs.RecordRef{Node: n.ID, Copy: snap.NodeID(row.Copy), Run: r.ID, Partition: int(partition), Attempt: row.Attempt}, nil
}

// ReadRecords implements wire.NodesServer.
func (r *Region) ReadRecords(req *wire.ReadRecordsRequest, st grpc.ServerStreamingServer[wire.ReadRecordsReply]) error {
	snap, run, err := r.lookupShare(st.Context(), req.Run)
	if err != nil {
		return err
	}
	if len(req.First) != len(req.Count) || len(req.First) != len(req.Attempt) {
		return status.Error(codes.InvalidArgument, "the ranges' columns have different lengths")
	}
	read := outputs.RecordReader{
		Node: r.Node, Logs: req.Logs, LogLimit: req.LogLimit, Failed: nodeError,
		Each: func(_ outputs.RecordRef, reply *wire.ReadRecordsReply) error {
			reply.Attempt = wire.AtHome(reply.Attempt)
			return st.Send(reply)
		},
	}
	for i, first := range req.First {
		for k := range min(req.Count[i], sheaf.MaxPartitions) {
			ref, err := locate(snap, run, first+k, req.Attempt[i])
			if err == nil {
				err = read.Add(st.Context(), ref)
			}
			if err != nil {
				return err
			}
		}
	}
	return read.Flush(st.Context())
}

// nodeError passes on the error of a node, with its code.
func nodeError(node sheaf.NodeID, err error) error {
	if errors.Is(err, outputs.ErrRecordMissing) {
		return status.Errorf(codes.NotFound, "node %s: %v", node, err)
	}
	s := status.Convert(err)
	return status.Errorf(s.Code(), "node %s: %s", node, s.Message())
}

// ReadFile implements wire.NodesServer.
func (r *Region) ReadFile(req *wire.ReadFileRequest, st grpc.ServerStreamingServer[wire.FilePiece]) error {
	ref, err := r.find(st.Context(), req.Run, req.Partition, req.Attempt)
	if status.Code(err) == codes.NotFound {
		ref.Node, ref.Attempt, err = r.findFailed(st.Context(), req.Run, req.Partition, req.Attempt)
	}
	if err != nil {
		return err
	}
	req.Attempt = ref.Attempt
	return proxyEither(ref, st, func(conn wire.NodesClient) (grpc.ServerStreamingClient[wire.FilePiece], error) {
		return conn.ReadFile(st.Context(), req)
	}, r.Node)
}

// ReadLog implements wire.NodesServer.
func (r *Region) ReadLog(req *wire.ReadLogRequest, st grpc.ServerStreamingServer[wire.LogPiece]) error {
	ref, err := r.find(st.Context(), req.Run, req.Partition, req.Attempt)
	if status.Code(err) == codes.NotFound {
		ended, _ := r.endedAttempts(st.Context(), &wire.ReadTriesRequest{Run: req.Run, Partition: req.Partition}) // fails like find
		if x, ok := ended[req.Attempt]; ok {
			ref.Node, ref.Attempt, err = x.node, x.try.Attempt, nil
		}
	}
	if err != nil {
		return err
	}
	req.Attempt = ref.Attempt
	return proxyEither(ref, st, func(conn wire.NodesClient) (grpc.ServerStreamingClient[wire.LogPiece], error) {
		return conn.ReadLog(st.Context(), req)
	}, r.Node)
}

func (r *Region) find(ctx context.Context, run string, partition, attempt uint32) (outputs.RecordRef, error) {
	snap, x, err := r.lookupShare(ctx, run)
	if err != nil {
		return outputs.RecordRef{}, err
	}
	return locate(snap, x, partition, attempt)
}

// watchedStream notes whether anything was sent.
type watchedStream[T any] struct {
	grpc.ServerStreamingServer[T]
	hasSent bool
}

func (s *watchedStream[T]) Send(m *T) error {
	s.hasSent = true
	return s.ServerStreamingServer.Send(m)
}

// proxyEither is proxyStream for an attempt with a copy, which is read if the first node gives nothing.
func proxyEither[T any](ref outputs.RecordRef, dst grpc.ServerStreamingServer[T],
	open func(wire.NodesClient) (grpc.ServerStreamingClient[T], error), connect func(sheaf.NodeID) (wire.NodesClient, error)) error {
	watched := &watchedStream[T]{ServerStreamingServer: dst}
	err := proxyStream(ref.Node, watched, open, connect)
	if err != nil && !watched.hasSent && ref.Copy != "" && proxyStream(ref.Copy, dst, open, connect) == nil {
		return nil
	}
	return err
}

// proxyStream copies the stream of a node.
func proxyStream[T any](node sheaf.NodeID, dst grpc.ServerStreamingServer[T],
	open func(wire.NodesClient) (grpc.ServerStreamingClient[T], error),
	connect func(sheaf.NodeID) (wire.NodesClient, error)) error {
	conn, err := connect(node)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	src, err := open(conn)
	if err != nil {
		return nodeError(node, err)
	}
	for {
		m, err := src.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return nodeError(node, err)
		}
		if err := dst.Send(m); err != nil {
			return err
		}
	}
}

// ReadTries implements wire.NodesServer.
func (r *Region) ReadTries(ctx context.Context, req *wire.ReadTriesRequest) (*wire.ReadTriesReply, error) {
	ended, err := r.allAttempts(ctx, req)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(ended, func(a, b endedAttempt) int { return cmp.Compare(b.try.Attempt, a.try.Attempt) })
	reply, previous := &wire.ReadTriesReply{}, uint32(0)
	for _, x := range ended {
		local := x.try.Attempt
		last := wire.AtHome(local) != wire.AtHome(previous)
		if last || local != previous && sheaf.FailureKind(x.try.Failure) == sheaf.FailPreempted {
			x.try.Attempt = wire.AtHome(local)
			reply.Tries = append(reply.Tries, x.try)
		}
		previous = local
	}
	return reply, nil
}

// endedAttempt is an attempt of this region, and the node that keeps its logs.
type endedAttempt struct {
	node sheaf.NodeID
	try  *wire.Try
}

// endedAttempts returns the last execution of each attempt of the home at a partition, by that attempt.
func (r *Region) endedAttempts(ctx context.Context, req *wire.ReadTriesRequest) (map[uint32]endedAttempt, error) {
	all, err := r.allAttempts(ctx, req)
	latest := map[uint32]endedAttempt{}
	for _, x := range all {
		if home := wire.AtHome(x.try.Attempt); x.try.Attempt > latest[home].try.GetAttempt() {
			latest[home] = x
		}
	}
	return latest, err
}

// allAttempts queries all nodes for the ended attempts at a partition, because the log has only the latest one.
func (r *Region) allAttempts(ctx context.Context, req *wire.ReadTriesRequest) (all []endedAttempt, err error) {
	snap, _, err := r.lookupShare(ctx, req.Run)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxConcurrentNodes)
	for n := range snap.Nodes() {
		g.Go(func() error {
			conn, err := r.Node(n.ID)
			if err != nil {
				return nil //nolint:nilerr // the others may have attempts
			}
			reply, err := conn.ReadTries(ctx, req)
			if err != nil {
				return nil //nolint:nilerr // the same
			}
			mu.Lock()
			defer mu.Unlock()
			for _, t := range reply.Tries {
				all = append(all, endedAttempt{n.ID, t})
			}
			return nil
		})
	}
	_ = g.Wait()
	return all, nil
}

// ReadGaps implements wire.NodesServer.
func (r *Region) ReadGaps(req *wire.ReadGapsRequest, st grpc.ServerStreamingServer[wire.Gaps]) error {
	snap, run, err := r.lookupShare(st.Context(), req.Run)
	if err != nil {
		return err
	}
	finder := outputs.GapFinder{Snapshot: snap, Node: r.Node}
	out := &wire.Gaps{LeftFiles: finder.LeftFiles(st.Context(), run)}
	for i, row := range run.Partitions.In(sheaf.PartitionSucceeded) {
		gap, err := finder.Lookup(st.Context(), state.Origin{Run: run, Partition: i, Row: row})
		if err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
		if gap == (outputs.Gap{}) {
			continue
		}
		out.Partition, out.Attempt = append(out.Partition, uint32(i)), append(out.Attempt, wire.AtHome(row.Attempt))
		out.Stdout, out.Stderr = append(out.Stdout, uint64(gap.Stdout)), append(out.Stderr, uint64(gap.Stderr))
		if len(out.Partition) == maxGapsPerMessage {
			if err := st.Send(out); err != nil {
				return err
			}
			out = &wire.Gaps{}
		}
	}
	if len(out.Partition) == 0 && !out.LeftFiles {
		return nil
	}
	return st.Send(out)
}

// maxGapsPerMessage limits the executions in one message.
const maxGapsPerMessage = 4096
