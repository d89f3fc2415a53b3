package merge

import (
	"context"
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
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// noFiles is the digest of an empty manifest, which need not be read.
var noFiles = output.Digest(nil)

// partitions reads, in order, the manifests of the outputs that the servers froze for this merge.
func (m *Merge) partitions(ctx context.Context) iter.Seq2[merge.Partition, error] {
	headers := map[string]int{}
	for _, o := range m.Job.Outputs {
		if o.Header > 0 {
			headers[o.Name] = o.Header
		}
	}
	if len(headers) == 0 {
		return m.recorded(ctx)
	}
	return m.headed(ctx, headers, m.recorded(ctx))
}

// recorded reads the manifests as the nodes recorded them. It resumes a broken stream after the last partition.
func (m *Merge) recorded(ctx context.Context) iter.Seq2[merge.Partition, error] {
	return func(yield func(merge.Partition, error) bool) {
		from, last := uint32(0), uint32(0)
		var since time.Time // when the next output could first not be read
		for {
			done, err := m.readFrom(ctx, &from, yield)
			if done {
				return
			}
			if from > last {
				last, since = from, time.Time{}
			}
			var u *unread
			switch {
			case ctx.Err() != nil:
				err = ctx.Err()
			case errors.As(err, &u) && u.patient(&since):
				if err = wait.Sleep(ctx, retryPause); err == nil {
					continue
				}
			case errors.As(err, &u):
				err = u.error
			case status.Code(err) == codes.Aborted:
				err = ErrSuperseded
			case !final(err) && status.Code(err) != codes.Unknown:
				if err = wait.Sleep(ctx, retryPause); err == nil {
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
		if len(outs.Attempt) != len(outs.Partition) || len(outs.Node) != len(outs.Partition) || len(outs.Digest) != 32*len(outs.Partition) {
			return false, status.Error(codes.InvalidArgument, "the servers' list of outputs has columns of different lengths")
		}
		if done, err := m.readBatch(ctx, outs, from, yield); done || err != nil {
			return done, err
		}
	}
}

// origin is the source of outputs: a node, and the run there that made them.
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
		o, as := madeAs(outs, i)
		if int(o.node) >= len(outs.Nodes) || int(o.run) > len(outs.Runs) {
			return false, status.Errorf(codes.InvalidArgument, "the servers' list of outputs does not name the node or run of partition %d",
				p)
		}
		if [32]byte(outs.Digest[32*i:]) == noFiles {
			continue
		}
		list := spans[o]
		if k := len(list) - 1; k >= 0 && list[k].Attempt == outs.Attempt[i] && list[k].First+list[k].Count == as {
			list[k].Count++
			continue
		}
		if list == nil {
			order = append(order, o)
		}
		spans[o] = append(list, store.Span{First: as, Count: 1, Attempt: outs.Attempt[i]})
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
		if digest := [32]byte(outs.Digest[32*i:]); digest != noFiles {
			o, as := madeAs(outs, i)
			files, err := m.manifestOf(next[o], part, m.runOf(outs, o), as, digest)
			if err != nil {
				return false, err
			}
			part.Files = files
		}
		if o, as := madeAs(outs, i); o.run > 0 {
			m.made.add(int(p), as, m.runOf(outs, o))
		}
		if !yield(part, nil) {
			return true, nil
		}
		*from = p + 1
	}
	return false, nil
}

// madeAs returns the origin of item i of a message, and the partition's number there.
func madeAs(outs *wire.Outputs, i int) (origin, int) {
	if len(outs.MadeBy) != len(outs.Partition) || len(outs.MadeAs) != len(outs.Partition) {
		return origin{node: outs.Node[i]}, int(outs.Partition[i])
	}
	return origin{outs.Node[i], outs.MadeBy[i]}, int(outs.MadeAs[i])
}

func (m *Merge) runOf(outs *wire.Outputs, o origin) sheaf.RunID {
	if o.run == 0 {
		return m.Run
	}
	return sheaf.RunID(outs.Runs[o.run-1])
}

// records reads the records of one origin.
func (m *Merge) records(ctx context.Context, outs *wire.Outputs, o origin, spans []store.Span) (iter.Seq2[store.Record, error], error) {
	run, node := m.runOf(outs, o), sheaf.NodeID(outs.Nodes[o.node])
	if node != m.Node {
		if o.run > 0 && len(outs.Tokens) == len(outs.Runs) {
			ctx = datatoken.With(ctx, outs.Tokens[o.run-1])
		} else {
			ctx = datatoken.With(ctx, outs.GetToken())
		}
		return m.remote(ctx, node, run, spans), nil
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

// patience is how long the merge retries an output that its node does not deliver although the servers list
// it there: longer than the servers wait before they have it made again.
const patience = 10 * time.Minute

// patient reports whether to try again.
func (u *unread) patient(since *time.Time) bool {
	if since.IsZero() {
		*since = time.Now()
	}
	return time.Since(*since) < patience
}

// unread wraps the reason why an output could not be read. Its node may come back, or report the output
// missing. Then the servers have it made again, and this attempt is superseded.
type unread struct{ error }

func (u *unread) Unwrap() error { return u.error }

// manifestOf returns the files of an output after comparing its manifest with the committed digest. Another
// node has already checked its own manifest. If that one differs, the node committed a digest that its output
// does not have, and a retry cannot help.
func (m *Merge) manifestOf(next func() (store.Record, error, bool), want merge.Partition, run sheaf.RunID, as int,
	digest [32]byte) ([]sheaf.File, error) {
	of := func(err error) error {
		return fmt.Errorf("output of partition %d (attempt %d, node %s): %w", want.Index, want.Attempt, want.Node, err)
	}
	here := want.Node == m.Node
	rec, err, ok := next()
	if err == nil && (!ok || rec.Partition != as || rec.Attempt != want.Attempt) {
		err = errors.New("its node no longer has it")
	}
	lacks := store.MissingReason(err)
	if err == nil && output.Digest(rec.Manifest) != digest {
		err = errors.New("its manifest is not the one that was committed")
		if !here {
			return nil, of(err)
		}
		lacks = err.Error()
	}
	if lacks != "" && here {
		m.Lacks(run, as, want.Attempt, lacks)
	}
	if err != nil {
		return nil, &unread{of(err)}
	}
	decoded, err := output.Decode(rec.Manifest)
	if err != nil {
		return nil, &unread{of(err)}
	}
	return decoded.Files, nil
}

// remote reads records from another node.
func (m *Merge) remote(ctx context.Context, id sheaf.NodeID, run sheaf.RunID, spans []store.Span) iter.Seq2[store.Record, error] {
	return func(yield func(store.Record, error) bool) {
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
			req.First, req.Count, req.Attempt = append(req.First, uint32(s.First)), append(req.Count, uint32(s.Count)),
				append(req.Attempt, s.Attempt)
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
