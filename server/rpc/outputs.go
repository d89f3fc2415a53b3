package rpc

import (
	"context"
	"crypto/sha256"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// outputsPerMessage is the number of outputs in one message of ReadOutputs, at 40 bytes each.
const outputsPerMessage = 4096

// ReadOutputs lists committed outputs in partition order, or locates a run's merged result. For a merge or a reduce it
// fails with ABORTED when that attempt is no longer valid.
func (s *Service) ReadOutputs(req *wire.ReadOutputsRequest, st grpc.ServerStreamingServer[wire.Outputs]) error {
	return toStatus(s.readOutputs(req, st), st.SetTrailer)
}

func (s *Service) readOutputs(req *wire.ReadOutputsRequest, st grpc.ServerStreamingServer[wire.Outputs]) error {
	h, err := s.leaderHub()
	if err != nil {
		return err
	}
	if err := h.verify.do(st.Context()); err != nil {
		return err
	}
	snap := s.store.Snapshot()
	o := &outputStream{hub: h, store: s.store, snap: snap, req: req, send: st.Send}
	o.run, o.reader = snap.Run(sheaf.RunID(req.Run)), snap.Node(sheaf.NodeID(req.Node))
	if share := o.readingShare(); share != nil {
		return o.sendKeeper(st.Context(), share)
	}
	if _, _, ok := sheaf.CutUpload(req.Run); ok {
		return o.sendUpload(st.Context())
	}
	if err := o.authorize(st.Context()); err != nil {
		return err
	}
	switch {
	case req.Result:
		return o.sendResult()
	case o.run.Partitions == nil:
		return nil
	case req.MergeAttempt == 0:
	case o.run.Result.Publishing:
		return o.sendDestination()
	case o.run.Publishes():
		err = o.sendDestination()
	default:
		err = o.sendUnchanged()
	}
	if err != nil {
		return err
	}
	return o.sendOutputs()
}

// outputStream serves one call of ReadOutputs.
type outputStream struct {
	hub    *Hub
	store  *state.Store
	snap   *state.Snapshot
	req    *wire.ReadOutputsRequest
	send   func(*wire.Outputs) error
	run    *state.Run
	reader *state.Node // nil if a server reads

	// The message that sendOutputs is filling, and the indexes in its lists of nodes and runs.
	batch     *wire.Outputs
	nodeIndex map[uint32]uint32
	runIndex  map[*state.Run]uint32
}

// authorize rejects a caller that neither merges or reduces the run nor reads its result as an input.
func (o *outputStream) authorize(ctx context.Context) error {
	if err := authorizeReader(ctx, o.snap, sheaf.NodeID(o.req.Node)); err != nil {
		return err
	}
	if err := checkAttempt(o.run, o.req); err != nil {
		return err
	}
	if err := authorizeMerger(ctx, o.reader, o.run, o.req.MergeAttempt, o.req.ReduceAttempt); err != nil && !o.mayReadResult(ctx) {
		return err
	}
	return nil
}

// checkAttempt fails if the run does not exist, or if the request's merge or reduce attempt is no longer valid.
func checkAttempt(r *state.Run, req *wire.ReadOutputsRequest) error {
	switch {
	case r == nil:
		return sheaf.NotFound.New("there is no run " + req.Run)
	case req.MergeAttempt != 0 &&
		(r.Generation != req.Generation || r.Merge.Attempt != req.MergeAttempt || !r.Merge.Active && !r.Merge.Done):
		return status.Errorf(codes.Aborted, "merge attempt %d of run %s is no longer valid", req.MergeAttempt, req.Run)
	case req.ReduceAttempt != 0 && (r.Generation != req.Generation || r.Reduce.Attempt != req.ReduceAttempt || !r.Reduce.Active):
		return status.Errorf(codes.Aborted, "reduce attempt %d of run %s is no longer valid", req.ReduceAttempt, req.Run)
	}
	return nil
}

// mayReadResult reports whether the reader may use the run's result as an input: it executes partitions of an active run
// that reads the result, or has a token that this leader issued for a preview.
func (o *outputStream) mayReadResult(ctx context.Context) bool {
	return o.reader != nil && (o.hasGrant(ctx, o.run.ID) || o.snap.MayRead(o.reader.Number, o.run.ID))
}

// hasGrant reports whether the call has a token of this leader with which the reader may read a run or an upload.
func (o *outputStream) hasGrant(ctx context.Context, run sheaf.RunID) bool {
	token := datatoken.FromContext(ctx)
	if token == nil {
		return false
	}
	keys := &datatoken.Keys{}
	keys.Add(o.hub.tokens.Public(), o.hub.NowMs())
	c, err := keys.Check(token)
	return err == nil && c.Holder == string(o.reader.ID) && datatoken.Allows(c, run, nil) == nil
}

// Grant returns a token that allows a node to read the result of a run, for the preview of a job with that input.
func (h *Hub) Grant(reader *sheaf.Node, run sheaf.RunID) []byte { return h.token(reader, run, nil) }

// token returns the reader's token for all outputs of a run. Servers need none.
func (o *outputStream) token(r *state.Run) []byte {
	if o.reader == nil {
		return nil
	}
	return o.hub.tokens.Sign(o.claims(r))
}

func (o *outputStream) claims(r *state.Run) *wire.DataClaims {
	c := o.hub.claims(&o.reader.Node, r.ID, nil)
	c.Namespace = r.Job.Namespace
	return c
}

// publishGrant returns the token with which the active merge has other nodes publish their files. Other readers get none.
func (o *outputStream) publishGrant() []byte {
	r := o.run
	if o.reader == nil || !r.Merge.Active || r.Merge.Node != o.reader.Number {
		return nil
	}
	c := o.claims(r)
	c.PublishTo, c.MergeAttempt = r.Job.Publish.To, r.Merge.Attempt
	return o.hub.tokens.Sign(c)
}

// sendResult sends the location of the run's merged manifest, if its result is complete.
func (o *outputStream) sendResult() error {
	r := o.run
	if r.Result.Expired {
		return r.ExpiredError()
	}
	if !r.Complete() {
		return sheaf.Conflict.Errorf("run %s has no complete result: it is %s", r.ID, r.Status)
	}
	if !r.Result.Sealed {
		return o.sendEmptyResult()
	}
	if lost := o.snap.ManifestLoss(r); lost != nil && o.nodeID(r.Result.Node) == "" { // a reader waits for a node that is down
		return sheaf.NotFound.New(lost.Msg + "; " + lost.Hint) // clients report only the message
	}
	return o.send(o.resultLocation(r))
}

// sendEmptyResult sends the digest of a manifest without lines, which no node has.
func (o *outputStream) sendEmptyResult() error {
	digest := sha256.Sum256(nil)
	return o.send(&wire.Outputs{SealedDigest: digest[:]})
}

func (o *outputStream) resultLocation(r *state.Run) *wire.Outputs {
	return &wire.Outputs{
		SealedAttempt: r.Result.Attempt, SealedDigest: r.Result.Digest[:], SealedNode: o.nodeID(r.Result.Node), Token: o.token(r),
	}
}

// nodeID returns "" for a node that was purged or removed.
func (o *outputStream) nodeID(number uint32) string {
	if n := o.snap.NodeByNumber(number); n != nil && !o.snap.IsRemoved(n) {
		return string(n.ID)
	}
	return ""
}

// sendDestination sends a merge the URL to publish to. If an earlier attempt has sealed the result, the message identifies
// it, and the merge needs no outputs.
func (o *outputStream) sendDestination() error {
	counts := o.run.Counts()
	out := &wire.Outputs{Token: o.token(o.run), Publish: o.run.Job.Publish.To, Missing: uint32(counts.Failed + counts.Cancelled),
		SubmittedMs: o.run.SubmittedMs, Created: o.run.Created}
	if result := &o.run.Result; result.Publishing {
		out.SealedAttempt, out.SealedDigest = result.Attempt, result.Digest[:]
	} else {
		out.PublishGrant = o.publishGrant()
	}
	return o.send(out)
}

// sendUnchanged sends a merge the location of an earlier run's identical result, if there is one.
func (o *outputStream) sendUnchanged() error {
	if o.req.From != 0 || o.reader == nil {
		return nil
	}
	earlier := o.snap.Unchanged(o.run)
	if earlier == nil {
		return nil
	}
	out := o.resultLocation(earlier)
	out.Unchanged, out.Files, out.Bytes = string(earlier.ID), earlier.Result.Files, earlier.Result.Bytes
	return o.send(out)
}

// sendOutputs sends the committed outputs of the partitions, and then that of the reduce. After the last one it checks that
// the attempt is still valid.
func (o *outputStream) sendOutputs() error {
	r, origins, count := o.run, o.snap.Origins(), uint32(0)
	for ranges := r.Committed(int(o.req.From), 1); len(ranges) > 0; ranges = r.Committed(ranges[0].Last+1, 1) {
		for i := ranges[0].First; i <= ranges[0].Last; i++ {
			origin, ok := origins.Lookup(r, i)
			if !ok {
				return sheaf.Unavailable.Errorf("the output of partition %d of run %s was reused from a run that no longer has it", i, r.ID)
			}
			o.add(i, &origin)
			count++
			if count == o.req.Most {
				return o.flush()
			}
			if count%outputsPerMessage != 0 {
				continue
			}
			if err := o.flush(); err != nil {
				return err
			}
		}
	}
	if n := r.Partitions.Len(); r.Reduce.Done && o.req.ReduceAttempt == 0 && int(o.req.From) <= n {
		o.add(n,
			&state.Origin{Run: r, Partition: n, Row: table.Row{Attempt: r.Reduce.Attempt, Node: r.Reduce.Node, Output: r.Reduce.Output}})
	}
	if err := o.flush(); err != nil {
		return err
	}
	return checkAttempt(o.store.Snapshot().Run(r.ID), o.req)
}

// add appends the output of a partition to the batch.
func (o *outputStream) add(partition int, origin *state.Origin) {
	if o.batch == nil {
		o.batch, o.nodeIndex, o.runIndex = &wire.Outputs{Token: o.token(o.run)}, map[uint32]uint32{}, map[*state.Run]uint32{}
	}
	b, row := o.batch, new(origin.Row)
	if isMerger := o.req.MergeAttempt+o.req.ReduceAttempt > 0; !isMerger && origin.Run.Lost.Contains(origin.Partition) {
		row.Node = 0 // so that the reader does not wait for another holder
	}
	node, ok := o.nodeIndex[row.Node]
	if !ok {
		node = uint32(len(b.Nodes))
		o.nodeIndex[row.Node], b.Nodes = node, append(b.Nodes, o.nodeID(row.Node))
	}
	if origin.Run != o.run && o.runIndex[origin.Run] == 0 { // 0 is the run itself
		b.Runs = append(b.Runs, string(origin.Run.ID))
		o.runIndex[origin.Run] = uint32(len(b.Runs))
		if o.reader != nil {
			b.Tokens = append(b.Tokens, o.token(origin.Run))
		}
	}
	b.Partition, b.Attempt = append(b.Partition, uint32(partition)), append(b.Attempt, row.Attempt)
	b.Node, b.Digest = append(b.Node, node), append(b.Digest, row.Output[:]...)
	b.MadeBy, b.MadeAs = append(b.MadeBy, o.runIndex[origin.Run]), append(b.MadeAs, uint32(origin.Partition))
}

// flush sends the batch, if any. It omits the origins if the run produced all these outputs itself.
func (o *outputStream) flush() error {
	b := o.batch
	if b == nil {
		return nil
	}
	if len(b.Runs) == 0 {
		b.MadeBy, b.MadeAs = nil, nil
	}
	o.batch = nil
	return o.send(b)
}
