// Package merge runs the merge of a run on a client. It reads the output manifests of the committed
// partitions in order, from the local store or from the nodes that hold them, merges them, stores the merged
// manifest durably and has the servers seal its digest. It holds a bounded piece of the manifests in memory,
// and moves no output bytes unless the result is to be published.
package merge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/output/merge"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// retryDelay is the delay before retrying a call that failed because there was no leader.
const retryDelay = 200 * time.Millisecond

// ErrSuperseded is returned when the servers no longer consider this merge attempt valid: nobody waits for
// it.
var ErrSuperseded = errors.New("the merge attempt is no longer valid")

// Merge is one merge execution.
type Merge struct {
	Run        sheaf.RunID
	Generation uint32
	Attempt    uint32
	Reduce     bool // an attempt at the reduce, which reads the same data as a merge: only Gather may be called
	Node       sheaf.NodeID
	Job        *sheaf.Job
	Dir        string // for data that does not fit into memory
	Store      *store.Run
	// Stores opens the local outputs of another run that this run reuses.
	Stores func(run sheaf.RunID) (*store.Run, error)
	// Leader waits for the servers' leader and the session's number there.
	Leader func(ctx context.Context) (wire.ServersClient, uint64, error)
	// Peer connects to the service of another node.
	Peer  func(id sheaf.NodeID) (client wire.NodesClient, done func(), err error)
	Files *stored.Files // reads the local outputs
	// ReportMissing reports to the servers that a local output is missing or corrupt.
	ReportMissing func(run sheaf.RunID, partition int, attempt uint32, reason string)
	// Cache keeps the files of other regions for the reduce of the next run, up to CacheBytes.
	Cache      source.Cache
	CacheBytes int64
	// Destinations configures where results may be published.
	Destinations publish.Config
	Logger       *slog.Logger

	cached    atomic.Int64 // bytes
	tokens    tokenCache
	grant     tokenCache
	producers producers
	report    report
}

// Do merges the outputs, or reuses the merge of an earlier run with the same outputs. It has the result
// sealed and publishes it if the job says so. A conflict between partitions is an error of class
// sheaf.Conflict. If the result is sealed already, Do only publishes it.
func (m *Merge) Do(ctx context.Context) error {
	head, err := m.awaitHead(ctx)
	if err != nil {
		return err
	}
	if head.GetPublish() != "" {
		return m.publish(ctx, head)
	}
	req, err := m.reuseUnchanged(ctx, head)
	if err == nil && req == nil {
		req, err = m.merge(ctx)
	}
	if err != nil {
		return err
	}
	return m.seal(ctx, req)
}

// merge stores the merged manifest and returns the request to seal it.
func (m *Merge) merge(ctx context.Context) (*wire.SealResultRequest, error) {
	w, err := m.Store.CreateMerged(m.Attempt)
	if err != nil {
		return nil, fmt.Errorf("store the merged manifest: %w", err)
	}
	defer func() { _ = w.Close() }() // no-op after Commit
	sum, err := merge.Merge(ctx, m.Job.Results(), m.partitions(ctx), w, merge.Options{Dir: m.Dir, HasRows: m.Job.Split.HasRows()})
	if err != nil {
		return nil, err
	}
	if err := w.Commit(); err != nil {
		return nil, fmt.Errorf("store the merged manifest: %w", err)
	}
	return m.sealRequest(sum.SHA256[:], uint64(sum.Files), uint64(sum.Bytes)), nil
}

// sealRequest returns the request to seal a merged manifest that is durable here.
func (m *Merge) sealRequest(digest []byte, files, bytes uint64) *wire.SealResultRequest {
	return &wire.SealResultRequest{
		Run: string(m.Run), Generation: m.Generation, MergeAttempt: m.Attempt, Node: string(m.Node),
		Digest: digest, Files: files, Bytes: bytes,
	}
}

// seal retries until it gets a verdict: sealing is idempotent.
func (m *Merge) seal(ctx context.Context, req *wire.SealResultRequest) error {
	for {
		leader, session, err := m.Leader(ctx)
		if err != nil {
			return err
		}
		req.Session = session
		resp, err := leader.SealResult(ctx, req)
		if err == nil {
			switch resp.GetVerdict() {
			case wire.Verdict_VERDICT_COMMITTED, wire.Verdict_VERDICT_ALREADY:
				return nil
			case wire.Verdict_VERDICT_SUPERSEDED, wire.Verdict_VERDICT_CANCELLED:
				return ErrSuperseded
			}
		} else if isPermanent(err) {
			return fmt.Errorf("seal the result: %w", err)
		}
		if err := wait.Sleep(ctx, retryDelay); err != nil {
			return err
		}
	}
}

// isPermanent reports whether a retry cannot help.
func isPermanent(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.NotFound, codes.PermissionDenied, codes.AlreadyExists:
		return true
	}
	return false
}
