package results

import (
	"context"
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const content = "all that the output holds"

// fakeServers reports that node n has partition 0.
type fakeServers struct{ wire.ServersClient }

type outputsStream struct {
	grpc.ServerStreamingClient[wire.Outputs]
}

func (fakeServers) ReadOutputs(context.Context, *wire.ReadOutputsRequest,
	...grpc.CallOption) (grpc.ServerStreamingClient[wire.Outputs], error) {
	return outputsStream{}, nil
}

func (outputsStream) Recv() (*wire.Outputs, error) {
	return &wire.Outputs{Partition: []uint32{0}, Attempt: []uint32{1}, Node: []uint32{0}, Nodes: []string{"n"}}, nil
}

// fakeNode sends the output in pieces of 4 bytes, and fails with the next of its errors after every second piece.
type fakeNode struct {
	wire.NodesClient
	errs []error
}

type fileStream struct {
	grpc.ServerStreamingClient[wire.FilePiece]
	n    *fakeNode
	rest string
	sent int
}

func (n *fakeNode) ReadFile(_ context.Context, req *wire.ReadFileRequest,
	_ ...grpc.CallOption) (grpc.ServerStreamingClient[wire.FilePiece], error) {
	rest := content[req.Offset:]
	if req.Length > 0 {
		rest = rest[:req.Length]
	}
	return &fileStream{n: n, rest: rest}, nil
}

func (p *fileStream) Recv() (*wire.FilePiece, error) {
	if p.sent == 2 && len(p.n.errs) > 0 {
		err := p.n.errs[0]
		p.n.errs = p.n.errs[1:]
		return nil, err
	}
	if p.rest == "" {
		return nil, io.EOF
	}
	p.sent++
	piece := p.rest[:min(4, len(p.rest))]
	p.rest = p.rest[len(piece):]
	return &wire.FilePiece{Data: []byte(piece)}, nil
}

// TestNodeRestarts: a read waits for a node that restarts, and continues where it was. Other errors end it.
func TestNodeRestarts(t *testing.T) {
	stopped, corrupt := status.Error(codes.Unavailable, "the client is not running"), status.Error(codes.DataLoss, "corrupt")
	for _, c := range []struct {
		name           string
		away           int // number of times that the node has no address
		errs           []error
		offset, length int64
		want           string
		fails          bool
	}{
		{name: "there", want: content},
		{name: "unreachable at first", away: 3, want: content},
		{name: "stops while it sends", errs: []error{stopped, stopped}, want: content},
		{name: "stops while it sends a range", errs: []error{stopped}, offset: 4, length: 9, want: content[4:13]},
		{name: "stops after all bytes of a range", errs: []error{stopped}, offset: 4, length: 8, want: content[4:12]},
		{name: "corrupt", errs: []error{corrupt}, want: content[:8], fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n, left := &fakeNode{errs: c.errs}, c.away
			x := &result{run: "r", reader: &Reader{
				Leader: func(context.Context) (wire.ServersClient, uint64, error) { return fakeServers{}, 1, nil },
				Peer: func(sheaf.NodeID) (wire.NodesClient, func(), error) {
					if left > 0 {
						left--
						return nil, nil, errors.New("no address")
					}
					return n, func() {}, nil
				},
			}}
			r, err := x.open(t.Context(), &sheaf.File{Output: "o", Path: "f"}, sheaf.Part{Attempt: 1}, c.offset, c.length)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(r)
			if err := errors.Join(err, r.Close()); string(got) != c.want || (err != nil) != c.fails {
				t.Errorf("got %q, %v, want the content of the case", got, err)
			}
		})
	}
}

func TestNodeStaysUnreachable(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	attempts := 0
	_, err := withRetry(ctx, func(bool) (any, error) {
		if attempts++; attempts == 3 {
			cancel()
		}
		return nil, unreachableError{errors.New("no address")}
	})
	if attempts != 3 || !isUnreachable(err) {
		t.Errorf("got %d attempts and %v, want 3 and an unreachable node", attempts, err)
	}
}
