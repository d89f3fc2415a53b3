package httpapi

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// ExecutionRead names a partition and, unless Attempt is set, means its latest execution.
type ExecutionRead struct {
	RunRead
	Partition string `query:"partition" required:"true" maxLength:"12" doc:"number of the partition, from 0"`
	Attempt   string `query:"attempt" maxLength:"12" doc:"number of the attempt; default: the one in the partition's status"`
}

// locateExecution finds a run, and the latest execution of a partition, which a node has.
func (a *API) locateExecution(ctx context.Context, in ExecutionRead) (*state.Run, sheaf.Partition, error) {
	snap, run, _, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, sheaf.Partition{}, err
	}
	n, err := parsePartition(run, in.Partition)
	if err != nil {
		return nil, sheaf.Partition{}, err
	}
	p := snap.Partition(run, n)
	return run, p, a.checkStored(snap, run, p)
}

// checkStored returns why no node can be asked for a partition's latest execution, or nil.
func (a *API) checkStored(snap *state.Snapshot, run *state.Run, p sheaf.Partition) error {
	// A node that has reported an output as missing may still have its logs and other files.
	if lost := a.Server.OutputLoss(snap, run, p.Index); lost != nil && (p.Node == "" || lost.Class == sheaf.Unavailable) {
		return lost
	}
	if p.Node != "" {
		return nil
	}
	msg := fmt.Sprintf("partition %d has not run yet", p.Index)
	if p.ExitCode != nil || p.Failures > 0 {
		msg = fmt.Sprintf("no node has the latest attempt of partition %d", p.Index)
	}
	return sheaf.NotFound.New(msg).WithField("partition").WithHintf("`agent job explain %s/%d` explains why", run.Arguments(), p.Index)
}

// lossErrorOr replaces the error of a node that does not find an output, if that output is known to be lost.
func (a *API) lossErrorOr(run *state.Run, partition int, err error) error {
	if sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	if lost := a.Server.OutputLoss(a.Server.Snapshot(), run, partition); lost != nil {
		return lost
	}
	return err
}

// producer returns the run that executed a partition and the partition's number there: another run if the output was
// reused.
func producer(run *state.Run, p sheaf.Partition) (sheaf.RunID, int) {
	if p.MadeBy != nil {
		return p.MadeBy.Run, p.MadeBy.Partition
	}
	return run.ID, p.Index
}

// results streams the manifest of the merged result from the node that built it.
func (a *API) results(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	Preconditions
}) error {
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	headers.write(w)
	if run.Result.Sealed {
		setDigestHeaders(w, hex.EncodeToString(run.Result.Digest[:]))
		if in.handle(a, w) {
			return nil
		}
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	if len(run.Job.Outputs) == 0 && run.Status.Terminal() || hasEmptyResult(run) {
		return nil
	}
	stream, node, err := a.openMergedManifest(r.Context(), snap, run, nil)
	if err != nil {
		return err
	}
	return copyStream(w, node, stream.Recv, (*wire.ResultPiece).GetData)
}

// hasEmptyResult reports whether a run has succeeded without anything to merge, for example after an empty split.
func hasEmptyResult(run *state.Run) bool {
	return run.Status == sheaf.RunSucceeded && !run.Result.Sealed && !run.Result.Expired
}

// withLossHint adds a hint to the error of a node that has lost a run's merged manifest.
func withLossHint(run *state.Run, err error) error {
	if sheaf.ClassOf(err) == sheaf.NotFound {
		return run.LossError(sheaf.NotFound, err.Error())
	}
	return err
}

// openMergedManifest opens the manifest of a run's merged result on a node that has it. paths, unless nil, names the wanted
// lines.
func (a *API) openMergedManifest(ctx context.Context, snap *state.Snapshot, run *state.Run,
	paths *wire.ResultPaths) (grpc.ServerStreamingClient[wire.ResultPiece], sheaf.NodeID, error) {
	if run.Result.Expired {
		return nil, "", run.ExpiredError()
	}
	if !run.Result.Sealed {
		return nil, "", sheaf.Conflict.Errorf("run %s has no merged result: it is %s", run.ID, run.Status).WithField("job").
			WithHint("`agent job wait` waits until it ends; `agent job results -partial` downloads the committed outputs")
	}
	if lost := snap.ManifestLoss(run); lost != nil {
		return nil, "", lost
	}
	req := &wire.ReadResultRequest{Run: string(run.ID), MergeAttempt: run.Result.Attempt, Paths: paths, Digest: run.Result.Digest[:]}
	stream, node, err := openEither(a, snap.NodeID(run.Result.Node), snap.NodeID(run.Result.Copy),
		func(conn wire.NodesClient) (grpc.ServerStreamingClient[wire.ResultPiece], error) {
			return conn.ReadResult(ctx, req)
		})
	return stream, node, withLossHint(run, err)
}

// copyStream copies a node's stream to the response. After the first bytes, an error can only break the connection, so that no
// caller mistakes a partial response for a complete one.
func copyStream[T any](w http.ResponseWriter, node sheaf.NodeID, recv func() (T, error), data func(T) []byte) error {
	flush := http.NewResponseController(w)
	for sent := false; ; sent = true {
		piece, err := recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !sent {
			return nodeError(node, err)
		}
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		if _, err := w.Write(data(piece)); err != nil {
			panic(http.ErrAbortHandler)
		}
		_ = flush.Flush()
	}
}

// logs sends a partition's stdout or stderr so far, and follows it on request.
func (a *API) logs(w http.ResponseWriter, r *http.Request, in *struct {
	ExecutionRead
	Stderr bool   `query:"stderr" doc:"return stderr instead of stdout"`
	Follow bool   `query:"follow" doc:"follow the log until the execution ends"`
	Offset string `query:"offset" maxLength:"20" doc:"number of bytes to skip"`
	Tail   string `query:"tail" maxLength:"20" doc:"number of lines to return from the end"`
}) error {
	run, p, err := a.locateExecution(r.Context(), in.ExecutionRead)
	if err != nil {
		return err
	}
	producerRun, producerIndex := producer(run, p)
	req := &wire.ReadLogRequest{Run: string(producerRun), Partition: uint32(producerIndex), Stderr: in.Stderr, Follow: in.Follow}
	for _, p := range []struct {
		name, text string
		set        func(int64)
	}{
		{"attempt", in.Attempt, func(n int64) { req.Attempt = uint32(n) }},
		{"offset", in.Offset, func(n int64) { req.Offset = uint64(n) }},
		{"tail", in.Tail, func(n int64) { req.Tail = n }},
	} {
		n, err := intParam(p.name, p.text)
		if err != nil {
			return err
		}
		p.set(n)
	}
	if req.Attempt == 0 {
		req.Attempt = p.Attempt
	}
	if req.Attempt < p.Attempt {
		if t := a.findAttempt(r.Context(), run, p, req.Attempt); t != nil {
			p.Node, p.Copy = t.Node, ""
		}
	}
	stream, node, err := openEither(a, p.Node, p.Copy, func(conn wire.NodesClient) (grpc.ServerStreamingClient[wire.LogPiece], error) {
		return conn.ReadLog(r.Context(), req)
	})
	if err != nil {
		return a.lossErrorOr(run, p.Index, err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	return a.lossErrorOr(run, p.Index, copyStream(w, node, stream.Recv, withDropNote))
}

// withDropNote returns a piece of a log, preceded by a note if rotation dropped bytes before it.
func withDropNote(p *wire.LogPiece) []byte {
	if p.Dropped == 0 {
		return p.Data
	}
	return append([]byte("\n[… "+sheaf.Size(p.Dropped).String()+" were dropped here …]\n"), p.Data...)
}
