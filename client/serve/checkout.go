package serve

import (
	"bufio"
	"encoding/json"

	"google.golang.org/grpc"

	packer "github.com/sheaf-run/agent/client/checkout"
	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Checkout implements the service.
func (n *Nodes) Checkout(req *wire.CheckoutRequest, stream grpc.ServerStreamingServer[wire.ResultPiece]) error {
	ctx, s, done, err := n.enterFromServer(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	var partition checkout.Request
	err = json.Unmarshal(req.GetPartitionJson(), &partition)
	if err != nil || partition.Job == nil {
		return toStatus(sheaf.Invalid.New("the partition cannot be read").WithCause(err))
	}
	w := bufio.NewWriterSize(pieceWriter(func(b []byte) error { return stream.Send(&wire.ResultPiece{Data: b}) }), pieceLen)
	sources := s.Sources.For(partition.Job.Namespace)
	if err := packer.Write(withGrants(ctx, req), w, &partition, req.GetChunks(), sources, s.TempDir); err != nil {
		return toStatus(err)
	}
	return w.Flush()
}

// pieceWriter sends its data in messages of at most pieceLen bytes.
type pieceWriter func([]byte) error

func (send pieceWriter) Write(data []byte) (n int, err error) {
	for n < len(data) {
		end := min(len(data), n+pieceLen)
		if err := send(data[n:end]); err != nil {
			return n, err
		}
		n = end
	}
	return n, nil
}
