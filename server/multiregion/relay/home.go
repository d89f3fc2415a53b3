package relay

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/pack"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// pieceBytes is the size of the messages that this package cuts itself.
const pieceBytes = 64 << 10

// Home serves the uploads and results of this region to others. A region gets only what the job of its share names, and only until that
// run has ended. Of a result that is one output, without the names of the others' files.
type Home struct {
	Snapshot *state.Snapshot
	Node     func(sheaf.NodeID) (wire.NodesClient, error)
	// Planned returns a run that is not in the log, and for which a region is listing inputs, or nil.
	Planned func(sheaf.RunID) *state.Run
}

// Read sends what a region requests.
func (h Home) Read(ctx context.Context, region string, req *wire.HomeInput, send func(*wire.FilePiece) error) error {
	out := bufio.NewWriterSize(pieceWriter(send), pieceBytes)
	var err error
	switch upload, result := h.resolve(region, req); {
	case upload != nil:
		err = h.readUpload(ctx, upload, req, out)
	case result != nil && result.Partitions != nil && h.isUpstream(result, req) && req.LinesOf != nil:
		err = h.readLines(ctx, result, req, out)
	case result != nil && result.Partitions != nil && h.isUpstream(result, req) && req.File != nil:
		err = h.readOutput(ctx, result, req, out)
	case result != nil:
		err = h.readResult(ctx, result, req, out)
	default:
		err = sheaf.Denied.Errorf("run %.64q has ended, or its share in region %s does not read %.128q", req.Run, region, req.Source)
	}
	if err != nil {
		return err
	}
	return out.Flush()
}

// pieceWriter sends what is written to it.
type pieceWriter func(*wire.FilePiece) error

func (send pieceWriter) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, pieceBytes) {
		if err := send(&wire.FilePiece{Data: piece}); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// resolve returns the upload or the result that a request names, or neither if the region may not read it.
func (h Home) resolve(region string, req *wire.HomeInput) (*state.Upload, *state.Run) {
	r := h.Snapshot.Run(sheaf.RunID(req.Run))
	if r == nil {
		r = h.Planned(sheaf.RunID(req.Run))
	}
	if r == nil || r.Spread == nil || r.Created != req.Created || r.Status.Terminal() || !r.ListsRegion(region) {
		return nil, nil
	}
	share := r.Job.ShareOf(region, 1)
	if slices.Contains(share.Uploads(), req.Source) {
		return h.Snapshot.Upload(req.Source), nil
	}
	for _, in := range share.Inputs {
		if run, output, ok := sheaf.CutResult(in.Source); ok && output == req.Output && r.Spread.ResultAlias(run) == req.Source {
			return nil, h.Snapshot.Run(sheaf.RunID(run))
		}
	}
	return nil, nil
}

// isUpstream reports whether a request may read single partitions of a run that continues.
func (h Home) isUpstream(up *state.Run, req *wire.HomeInput) bool {
	r := h.Snapshot.Run(sheaf.RunID(req.Run))
	return r != nil && slices.Contains(r.Stage.Upstream, up.ID)
}

// readLines sends the lines of what one partition has committed.
func (h Home) readLines(ctx context.Context, r *state.Run, req *wire.HomeInput, out io.Writer) error {
	partition := int(req.GetLinesOf())
	origin, node, err := h.locate(r, partition)
	if err != nil || origin.Row.Output == output.Digest(nil) {
		return err
	}
	read := outputs.RecordReader{Node: h.Node, Failed: nodeError, Each: func(_ outputs.RecordRef, rec *wire.ReadRecordsReply) error {
		lines, err := output.MergeOne(rec.GetManifestJson(), origin.Row.Output[:], req.Output,
			sheaf.Part{Partition: partition, Attempt: origin.Row.Attempt})
		if err == nil {
			_, err = out.Write(lines)
		}
		return err
	}}
	err = read.Add(ctx, outputs.RecordRef{Node: node.ID, Copy: h.Snapshot.NodeID(origin.Row.Copy), Run: origin.Run.ID,
		Partition: origin.Partition, Attempt: origin.Row.Attempt})
	return cmp.Or(err, read.Flush(ctx))
}

// locate returns the committed output of a partition or of the reduce, and the node that has it.
func (h Home) locate(r *state.Run, partition int) (origin state.Origin, node *state.Node, err error) {
	ok := false
	if r.IsReduce(partition) {
		row := table.Row{Attempt: r.Reduce.Attempt, Node: r.Reduce.Node}
		origin, ok = state.Origin{Run: r, Partition: partition, Row: row}, r.Reduce.Done
	} else if partition < r.Partitions.Len() {
		origin, ok = h.Snapshot.Origin(r, partition)
	}
	if node = h.Snapshot.NodeByNumber(origin.Row.Node); !ok || node == nil {
		return origin, nil, outputGone(r, partition)
	}
	return origin, node, nil
}

func outputGone(r *state.Run, partition int) error {
	return sheaf.NotFound.Errorf("run %s no longer has that output of partition %d", r.ID, partition)
}

func (h Home) readUpload(ctx context.Context, u *state.Upload, req *wire.HomeInput, out io.Writer) error {
	if req.File == nil {
		return writeMessage(out, &wire.Outputs{Digest: u.Packs, Files: uint64(u.Indexes)})
	}
	n := int(req.File.Partition)
	if n >= u.Len() {
		return sheaf.Invalid.Errorf("the upload has no pack %d", n)
	}
	run, node := h.Snapshot.Pack(u.Namespace(), u.Pack(n))
	if run == nil {
		return sheaf.NotFound.Errorf("no node has pack %d", n)
	}
	return h.copyFile(ctx, node, &wire.ReadFileRequest{Run: string(run.ID), Attempt: 1, Output: pack.OutputName,
		Path: []byte(pack.FileName), Offset: req.File.Offset, Length: req.File.Length}, out)
}

func (h Home) readResult(ctx context.Context, r *state.Run, req *wire.HomeInput, out io.Writer) error {
	switch {
	case !r.Complete():
		return sheaf.Unavailable.Errorf("run %s has no complete result: it is %s", r.ID, r.Status)
	case req.File != nil:
		return h.readOutput(ctx, r, req, out)
	case req.Manifest != nil:
		return h.readManifest(ctx, r, req, out)
	case !r.Result.Sealed: // it had nothing to merge
		return writeMessage(out, &wire.Outputs{})
	}
	return writeMessage(out, &wire.Outputs{SealedAttempt: r.Result.Attempt, SealedDigest: r.Result.Digest[:]})
}

func (h Home) readOutput(ctx context.Context, r *state.Run, req *wire.HomeInput, out io.Writer) error {
	origin, node, err := h.locate(r, int(req.File.Partition))
	if err != nil || origin.Row.Attempt != req.File.Attempt {
		return outputGone(r, int(req.File.Partition))
	}
	return h.copyFile(ctx, node, &wire.ReadFileRequest{Run: string(origin.Run.ID), Partition: uint32(origin.Partition),
		Attempt: origin.Row.Attempt, Output: req.Output, Path: req.File.Path, Offset: req.File.Offset, Length: req.File.Length}, out)
}

func (h Home) copyFile(ctx context.Context, node *state.Node, req *wire.ReadFileRequest, out io.Writer) error {
	conn, err := h.Node(node.ID)
	if err != nil {
		return err
	}
	stream, err := conn.ReadFile(ctx, req)
	if err == nil {
		_, err = io.Copy(out, wire.NewDataReader(func() ([]byte, error) {
			piece, err := stream.Recv()
			return piece.GetData(), err
		}))
	}
	if err != nil {
		return nodeError(node.ID, err)
	}
	return nil
}

// readManifest sends the lines of one output. The digest covers all of them, so it is checked here.
func (h Home) readManifest(ctx context.Context, r *state.Run, req *wire.HomeInput, out io.Writer) error {
	if !bytes.Equal(req.Manifest, r.Result.Digest[:]) {
		return sheaf.Unavailable.Errorf("the result of run %s has changed", r.ID)
	}
	if lost := h.Snapshot.ManifestLoss(r); lost != nil {
		return lost
	}
	node := h.Snapshot.NodeByNumber(r.Result.Node)
	if node == nil {
		return sheaf.NotFound.Errorf("run %s has no merged result", r.ID)
	}
	conn, err := h.Node(node.ID)
	if err != nil {
		return err
	}
	stream, err := conn.ReadResult(ctx, &wire.ReadResultRequest{Run: string(r.ID), MergeAttempt: r.Result.Attempt})
	if err != nil {
		return nodeError(node.ID, err)
	}
	sum := sha256.New()
	manifest := wire.NewDataReader(func() ([]byte, error) {
		piece, err := stream.Recv()
		return piece.GetData(), err
	})
	if err := output.CopyOutputs(out, io.TeeReader(manifest, sum), req.Output); err != nil {
		return nodeError(node.ID, err)
	}
	if !bytes.Equal(sum.Sum(nil), req.Manifest) {
		return sheaf.Internal.Errorf("the manifest of the result of run %s is corrupt", r.ID)
	}
	return nil
}

func writeMessage(out io.Writer, m proto.Message) error {
	b, err := proto.Marshal(m)
	if err == nil {
		_, err = out.Write(b)
	}
	return err
}
