package merge

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// open opens a part of a merged file at its beginning, here or on the node that has it.
func (m *Merge) open(ctx context.Context, f *sheaf.File, p sheaf.Part) (io.ReadCloser, error) {
	return m.openAt(ctx, f, p, 0)
}

func (m *Merge) openAt(ctx context.Context, f *sheaf.File, p sheaf.Part, offset int64) (io.ReadCloser, error) {
	return p.Open(offset, 0, func(offset, length int64) (io.ReadCloser, error) { return m.openFile(ctx, f, p, offset, length) })
}

// openFile opens a partition's file, here or on the node that has it; length 0 reads to its end. If that fails, the servers may name
// another copy by now.
func (m *Merge) openFile(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	r, err := m.openOnNode(ctx, f, p, offset, length)
	if err == nil || ctx.Err() != nil {
		return r, err
	}
	outs, _ := m.readHeadFrom(ctx, p.Partition, true) // the first error says more
	if len(outs.GetPartition()) == 0 || len(outs.Attempt) == 0 || len(outs.Node) == 0 || int(outs.Node[0]) >= len(outs.Nodes) {
		return nil, err
	}
	node := sheaf.NodeID(outs.Nodes[outs.Node[0]])
	if int(outs.Partition[0]) != p.Partition || outs.Attempt[0] != p.Attempt || node == p.Node || node == "" {
		return nil, err
	}
	p.Node = node
	return m.openOnNode(ctx, f, p, offset, length)
}

func (m *Merge) fileRequest(f *sheaf.File, p sheaf.Part, offset, length int64) *wire.ReadFileRequest {
	run, sourcePartition := m.producers.lookup(m.Run, p.Partition)
	return &wire.ReadFileRequest{Run: string(run), Partition: uint32(sourcePartition), Attempt: p.Attempt, Output: f.Output,
		Path: []byte(cmp.Or(p.Path, f.Path)), Offset: uint64(offset), Length: uint64(length)}
}

func (m *Merge) openOnNode(ctx context.Context, f *sheaf.File, p sheaf.Part, offset, length int64) (io.ReadCloser, error) {
	req := m.fileRequest(f, p, offset, length)
	if p.Node == m.Node {
		r, err := m.Files.Open(req)
		if err != nil {
			return nil, err
		}
		return r, nil
	}
	token, err := m.token(ctx, sheaf.RunID(req.Run), p.Partition)
	if err != nil {
		return nil, err
	}
	peer, done, err := m.Peer(p.Node)
	if err != nil {
		m.observe(ctx, p.Node, err)
		return nil, results.Unreachable(err)
	}
	ctx, cancel := context.WithCancel(datatoken.NewContext(ctx, token))
	stream, err := peer.ReadFile(ctx, req)
	var first *wire.FilePiece
	if err == nil { // it shows whether the node has the file
		first, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		first, err = &wire.FilePiece{}, nil
	}
	m.observe(ctx, p.Node, err)
	if err != nil {
		cancel()
		done()
		return nil, readError(err)
	}
	rest := wire.NewDataReader(func() ([]byte, error) {
		piece, err := stream.Recv()
		return piece.GetData(), readError(err)
	})
	return &remoteFile{Reader: io.MultiReader(bytes.NewReader(first.GetData()), rest), release: func() { cancel(); done() }}, nil
}

// readError marks the errors of a holder that are no fault of the reader.
func readError(err error) error {
	switch {
	case stored.IsDamageStatus(err):
		return stored.Damaged(err)
	case status.Code(err) == codes.Unavailable:
		return results.Unreachable(err)
	}
	return err
}

// remoteFile reads a file from another node.
type remoteFile struct {
	io.Reader
	release func()
}

func (r *remoteFile) Close() error {
	r.release()
	return nil
}

// copyObject implements [publish.Input.Copy].
func (m *Merge) copyObject(ctx context.Context, f *sheaf.File, dest publish.Destination, name string) bool {
	p := f.Parts[0]
	if p.Node != m.Node {
		return false
	}
	run, partition := m.producers.lookup(m.Run, p.Partition)
	st, err := m.store(run)
	if err != nil {
		return false
	}
	o, ok := st.Object(store.Key{Partition: partition, Attempt: p.Attempt}, f.Output, cmp.Or(p.Path, f.Path))
	return ok && m.Destinations.CopyObject(ctx, o, dest, name)
}

// store returns this node's store of the merged run, or of one whose outputs it reuses.
func (m *Merge) store(run sheaf.RunID) (*store.Run, error) {
	if run == m.Run {
		return m.Store, nil
	}
	return m.Stores(run)
}
