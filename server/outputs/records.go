package outputs

import (
	"context"
	"errors"
	"io"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// recordBatchSize is how many records are requested from all nodes at once. It keeps the requests below the limit of a message,
// however the records are spread.
const recordBatchSize = 10_000

// RecordRef names a record.
type RecordRef struct {
	Node      sheaf.NodeID
	Run       sheaf.RunID
	Partition int
	Attempt   uint32
	Tag       int  // for the caller
	Optional  bool // if its node does not provide it, the reader calls Lost and continues
}

// RecordReader reads records. Add items, and call Flush at the end.
type RecordReader struct {
	Node func(sheaf.NodeID) (wire.NodesClient, error)
	Logs bool
	// Each receives each message about a record, in the order of the items. The last one about an item has neither More
	// nor ManifestMore.
	Each func(RecordRef, *wire.ReadRecordsReply) error
	// Failed converts the error of a node.
	Failed func(sheaf.NodeID, error) error
	// Lost receives, in place of Each, an optional item that could not be read.
	Lost func(RecordRef) error

	order []RecordRef
	asks  map[source]*wire.ReadRecordsRequest
}

// source is one stream of records.
type source struct {
	node     sheaf.NodeID
	run      sheaf.RunID
	optional bool // a stream ends at its first missing record
}

// ErrRecordMissing is the error of a node that keeps fewer records than it was asked for.
var ErrRecordMissing = errors.New("the node no longer has the record")

// Add reads another record, and everything before it if enough was added.
func (r *RecordReader) Add(ctx context.Context, i RecordRef) error {
	if r.asks == nil {
		r.asks = map[source]*wire.ReadRecordsRequest{}
	}
	from := source{i.Node, i.Run, i.Optional}
	ask := r.asks[from]
	if ask == nil {
		ask = &wire.ReadRecordsRequest{Run: string(i.Run), Logs: r.Logs, Pieces: true}
		r.asks[from] = ask
	}
	if n := len(ask.First) - 1; n >= 0 && ask.First[n]+ask.Count[n] == uint32(i.Partition) && ask.Attempt[n] == i.Attempt {
		ask.Count[n]++
	} else {
		ask.First, ask.Count, ask.Attempt = append(ask.First, uint32(i.Partition)), append(ask.Count, 1), append(ask.Attempt, i.Attempt)
	}
	r.order = append(r.order, i)
	if len(r.order) >= recordBatchSize {
		return r.Flush(ctx)
	}
	return nil
}

// Flush reads all records that were added.
func (r *RecordReader) Flush(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	streams := map[source]receiver{}
	for from, ask := range r.asks {
		recv, err := r.open(ctx, from.node, ask)
		if err != nil && !from.optional {
			return err
		}
		streams[from] = recv
	}
	for _, i := range r.order {
		from := source{i.Node, i.Run, i.Optional}
		for more, begun := true, false; more; begun = true {
			var reply *wire.ReadRecordsReply
			err := ErrRecordMissing
			if recv := streams[from]; recv != nil {
				reply, err = recv()
			}
			if errors.Is(err, io.EOF) {
				err = ErrRecordMissing
			}
			if err != nil && i.Optional && !begun && ctx.Err() == nil {
				streams[from] = nil
				if err := r.Lost(i); err != nil {
					return err
				}
				break
			}
			if err != nil {
				return r.Failed(i.Node, err)
			}
			more = reply.More || reply.ManifestMore
			if err := r.Each(i, reply); err != nil {
				return err
			}
		}
	}
	r.order, r.asks = r.order[:0], nil
	return nil
}

// receiver returns the next message of a stream.
type receiver func() (*wire.ReadRecordsReply, error)

func (r *RecordReader) open(ctx context.Context, node sheaf.NodeID, req *wire.ReadRecordsRequest) (receiver, error) {
	conn, err := r.Node(node)
	if err != nil {
		return nil, err
	}
	stream, err := conn.ReadRecords(ctx, req)
	if err != nil {
		return nil, r.Failed(node, err)
	}
	return stream.Recv, nil
}
