package merge

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/merge"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// emptyDigest is the digest of an empty manifest, which need not be read.
var emptyDigest = output.Digest(nil)

// partitions reads, in order, the manifests of the outputs that the servers froze for this merge.
func (m *Merge) partitions(ctx context.Context) iter.Seq2[merge.Partition, error] {
	headers := map[string]int{}
	for _, o := range m.Job.Outputs {
		if o.Header > 0 || output.ChecksTables(o) {
			headers[o.Name] = o.Header
		}
	}
	if len(headers) == 0 {
		return m.recordedPartitions(ctx)
	}
	return m.withHeaders(ctx, headers, m.recordedPartitions(ctx))
}

// recordedPartitions reads the manifests as the nodes recorded them. It resumes a broken stream after the last partition.
func (m *Merge) recordedPartitions(ctx context.Context) iter.Seq2[merge.Partition, error] {
	return func(yield func(merge.Partition, error) bool) {
		from, last := uint32(0), uint32(0)
		var since time.Time // when reading the next output first failed
		for {
			done, err := m.readFrom(ctx, &from, yield)
			if done {
				return
			}
			if from > last {
				last, since = from, time.Time{}
			}
			var u *unavailableError
			switch {
			case ctx.Err() != nil:
				err = ctx.Err()
			case errors.As(err, &u) && mayBecomeAvailable(&since):
				if err = wait.Sleep(ctx, retryDelay); err == nil {
					continue
				}
			case errors.As(err, &u):
				err = u.error
			case status.Code(err) == codes.Aborted:
				err = ErrSuperseded
			case !isPermanent(err) && status.Code(err) != codes.Unknown:
				if err = wait.Sleep(ctx, retryDelay); err == nil {
					continue
				}
			}
			yield(merge.Partition{}, err)
			return
		}
	}
}

// readFrom reads one stream of outputs, from *from on. Done means that the stream or the reader has ended.
func (m *Merge) readFrom(ctx context.Context, from *uint32, yield func(merge.Partition, error) bool) (done bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leader, _, err := m.Leader(ctx)
	if err != nil {
		return false, err
	}
	stream, err := leader.ReadOutputs(ctx, m.request(*from))
	if err != nil {
		return false, err
	}
	for {
		outs, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		rows := len(outs.Partition)
		if len(outs.Attempt) != rows || len(outs.Node) != rows || len(outs.Digest) != sha256.Size*rows {
			return false, status.Error(codes.InvalidArgument, "the servers' list of outputs has columns of different lengths")
		}
		if done, err := m.readBatch(ctx, outs, from, yield); done || err != nil {
			return done, err
		}
	}
}

// origin is the source of outputs: a node, and the run there that produced them.
type origin struct{ node, run uint32 } // indexes into the message; run 0 is the merged run itself

// readBatch reads the manifests of one message, those of each origin in one pass. Done means that the reader
// has ended.
func (m *Merge) readBatch(ctx context.Context, outs *wire.Outputs, from *uint32,
	yield func(merge.Partition, error) bool) (done bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	spans := map[origin][]store.Span{}
	var order []origin
	for i, p := range outs.Partition {
		o, sourcePartition := itemOrigin(outs, i)
		if int(o.node) >= len(outs.Nodes) || int(o.run) > len(outs.Runs) {
			return false, status.Errorf(codes.InvalidArgument, "the servers' list of outputs does not name the node or run of partition %d",
				p)
		}
		if [32]byte(outs.Digest[32*i:]) == emptyDigest {
			continue
		}
		list := spans[o]
		if len(list) > 0 {
			last := &list[len(list)-1]
			if last.Attempt == outs.Attempt[i] && last.First+last.Count == sourcePartition {
				last.Count++
				continue
			}
		}
		if list == nil {
			order = append(order, o)
		}
		spans[o] = append(list, store.Span{First: sourcePartition, Count: 1, Attempt: outs.Attempt[i]})
	}
	next := map[origin]func() (store.Record, error, bool){}
	for _, o := range order {
		records, err := m.records(ctx, outs, o, spans[o])
		if err != nil {
			return false, err
		}
		pull, stop := iter.Pull2(records)
		defer stop()
		next[o] = pull
	}
	for i, p := range outs.Partition {
		part := merge.Partition{Index: int(p), Attempt: outs.Attempt[i], Node: sheaf.NodeID(outs.Nodes[outs.Node[i]])}
		if digest := [32]byte(outs.Digest[32*i:]); digest != emptyDigest {
			o, sourcePartition := itemOrigin(outs, i)
			files, err := m.readManifest(next[o], part, m.originRun(outs, o), sourcePartition, digest)
			if err != nil {
				return false, err
			}
			part.Files = files
		}
		if o, sourcePartition := itemOrigin(outs, i); o.run > 0 {
			m.producers.add(int(p), sourcePartition, m.originRun(outs, o))
		}
		if !yield(part, nil) {
			return true, nil
		}
		*from = p + 1
	}
	return false, nil
}

// itemOrigin returns the origin of item i of a message, and the partition's number there.
func itemOrigin(outs *wire.Outputs, i int) (origin, int) {
	if len(outs.MadeBy) != len(outs.Partition) || len(outs.MadeAs) != len(outs.Partition) {
		return origin{node: outs.Node[i]}, int(outs.Partition[i])
	}
	return origin{outs.Node[i], outs.MadeBy[i]}, int(outs.MadeAs[i])
}

func (m *Merge) originRun(outs *wire.Outputs, o origin) sheaf.RunID {
	if o.run == 0 {
		return m.Run
	}
	return sheaf.RunID(outs.Runs[o.run-1])
}

// records reads the records of one origin.
func (m *Merge) records(ctx context.Context, outs *wire.Outputs, o origin, spans []store.Span) (iter.Seq2[store.Record, error], error) {
	run, node := m.originRun(outs, o), sheaf.NodeID(outs.Nodes[o.node])
	if node != m.Node {
		if o.run > 0 && len(outs.Tokens) == len(outs.Runs) {
			ctx = datatoken.NewContext(ctx, outs.Tokens[o.run-1])
		} else {
			ctx = datatoken.NewContext(ctx, outs.GetToken())
		}
		return m.remoteRecords(ctx, node, run, spans), nil
	}
	if o.run == 0 {
		return m.Store.Records(spans), nil
	}
	st, err := m.Stores(run)
	if err != nil {
		return nil, fmt.Errorf("open the outputs of run %s: %w", run, err)
	}
	return st.Records(spans), nil
}

// unavailableTimeout is how long the merge retries an output that its node does not deliver although the servers list it there:
// longer than the servers wait before they schedule it again.
const unavailableTimeout = 10 * time.Minute

// mayBecomeAvailable reports whether unavailableTimeout has not passed yet. It sets *since at the first failure.
func mayBecomeAvailable(since *time.Time) bool {
	if since.IsZero() {
		*since = time.Now()
	}
	return time.Since(*since) < unavailableTimeout
}

// unavailableError wraps the reason why an output could not be read. Its node may come back, or report the output missing. Then
// the servers schedule it again, and this attempt is superseded.
type unavailableError struct{ error }

func (u *unavailableError) Unwrap() error { return u.error }

// readManifest returns the files of an output after comparing its manifest with the committed digest. Another
// node has already checked its own manifest. If that one differs, the node committed a digest that its output
// does not have, and a retry cannot help.
func (m *Merge) readManifest(next func() (store.Record, error, bool), want merge.Partition, run sheaf.RunID, sourcePartition int,
	digest [32]byte) ([]sheaf.File, error) {
	wrap := func(err error) error {
		return fmt.Errorf("output of partition %d (attempt %d, node %s): %w", want.Index, want.Attempt, want.Node, err)
	}
	local := want.Node == m.Node
	rec, err, ok := next()
	found := ok && rec.Partition == sourcePartition && rec.Attempt == want.Attempt
	if err == nil && !found {
		err = errors.New("its node no longer has it")
	}
	reason := store.MissingReason(err)
	if err == nil && output.Digest(rec.Manifest) != digest {
		err = errors.New("its manifest is not the one that was committed")
		if !local {
			return nil, wrap(err)
		}
		reason = err.Error()
	}
	if reason != "" && local {
		m.ReportMissing(run, sourcePartition, want.Attempt, reason)
	}
	if err != nil {
		return nil, &unavailableError{wrap(err)}
	}
	decoded, err := output.Decode(rec.Manifest)
	if err != nil {
		return nil, &unavailableError{wrap(err)}
	}
	return decoded.Files, nil
}

// remoteRecords reads records from another node.
func (m *Merge) remoteRecords(ctx context.Context, id sheaf.NodeID, run sheaf.RunID, spans []store.Span) iter.Seq2[store.Record, error] {
	return func(next func(store.Record, error) bool) {
		yield := func(rec store.Record, err error) bool {
			m.observe(ctx, id, err)
			return next(rec, err)
		}
		peer, done, err := m.Peer(id)
		if err != nil {
			yield(store.Record{}, err)
			return
		}
		defer done()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		req := &wire.ReadRecordsRequest{Run: string(run)}
		for _, s := range spans {
			req.First = append(req.First, uint32(s.First))
			req.Count = append(req.Count, uint32(s.Count))
			req.Attempt = append(req.Attempt, s.Attempt)
		}
		recv, err := wire.Records(ctx, peer, req, wire.MaxManifest)
		if err != nil {
			yield(store.Record{}, err)
			return
		}
		for {
			r, err := recv()
			if errors.Is(err, io.EOF) {
				return
			}
			if err != nil {
				yield(store.Record{}, err)
				return
			}
			rec := store.Record{Partition: int(r.GetPartition()), Attempt: r.GetAttempt(), ExitCode: r.GetExitCode(),
				Manifest: r.GetManifestJson()}
			if !yield(rec, nil) {
				return
			}
		}
	}
}
