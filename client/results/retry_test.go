package results

import (
	"context"
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const text = "all that the output holds"

// servers says that node n has partition 0.
type servers struct{ wire.ServersClient }

type located struct {
	grpc.ServerStreamingClient[wire.Outputs]
}

func (servers) ReadOutputs(context.Context, *wire.ReadOutputsRequest,
	...grpc.CallOption) (grpc.ServerStreamingClient[wire.Outputs], error) {
	return located{}, nil
}

func (located) Recv() (*wire.Outputs, error) {
	return &wire.Outputs{Partition: []uint32{0}, Attempt: []uint32{1}, Node: []uint32{0}, Nodes: []string{"n"}}, nil
}

// node sends the output in pieces of 4 bytes, and fails with the next of its errors after every second piece.
type node struct {
	wire.NodesClient
	errs []error
}

type pieces struct {
	grpc.ServerStreamingClient[wire.FilePiece]
	n    *node
	rest string
	sent int
}

func (n *node) ReadFile(_ context.Context, req *wire.ReadFileRequest,
	_ ...grpc.CallOption) (grpc.ServerStreamingClient[wire.FilePiece], error) {
	rest := text[req.Offset:]
	if req.Length > 0 {
		rest = rest[:req.Length]
	}
	return &pieces{n: n, rest: rest}, nil
}

func (p *pieces) Recv() (*wire.FilePiece, error) {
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
	stops, damaged := status.Error(codes.Unavailable, "the client is not running"), status.Error(codes.DataLoss, "damaged")
	for _, c := range []struct {
		name           string
		away           int // number of times that the node has no address
		errs           []error
		offset, length int64
		want           string
		fails          bool
	}{
		{name: "there", want: text},
		{name: "away at first", away: 3, want: text},
		{name: "stops while it sends", errs: []error{stops, stops}, want: text},
		{name: "stops while it sends a range", errs: []error{stops}, offset: 4, length: 9, want: text[4:13]},
		{name: "stops after all bytes of a range", errs: []error{stops}, offset: 4, length: 8, want: text[4:12]},
		{name: "damaged", errs: []error{damaged}, want: text[:8], fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n, left := &node{errs: c.errs}, c.away
			x := &result{run: "r", reader: &Reader{
				Leader: func(context.Context) (wire.ServersClient, uint64, error) { return servers{}, 1, nil },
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
				t.Errorf("read %q, %v", got, err)
			}
		})
	}
}

func TestNodeStaysAway(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	tries := 0
	_, err := withRetry(ctx, func(bool) (any, error) {
		if tries++; tries == 3 {
			cancel()
		}
		return nil, unreachableError{errors.New("no address")}
	})
	if tries != 3 || !isUnreachable(err) {
		t.Errorf("%d tries, %v", tries, err)
	}
}
