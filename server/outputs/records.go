package outputs

import (
	"context"
	"errors"
	"io"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// recordBatchSize is how many records are requested from all nodes per batch. It keeps the requests below the limit of a message,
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

// RecordReader reads the records of executions from the nodes that store them, in the order in which the caller names them. Add items, and
// call Flush at the end.
type RecordReader struct {
	Node func(sheaf.NodeID) (wire.NodesClient, error)
	Logs bool
	// LogLimit is that of [wire.ReadRecordsRequest].
	LogLimit uint32
	// Each receives each message about a record, in the order of the items. The last one about an item has neither More
	// nor ManifestMore.
	Each func(RecordRef, *wire.ReadRecordsReply) error
	// Failed converts the error of a node.
	Failed func(sheaf.NodeID, error) error
	// Lost receives, in place of Each, an optional item that could not be read.
	Lost func(RecordRef) error

	order    []RecordRef
	requests map[streamKey]*wire.ReadRecordsRequest
}

// streamKey is one stream of records.
type streamKey struct {
	node     sheaf.NodeID
	run      sheaf.RunID
	optional bool // a stream ends at its first missing record
}

// ErrRecordMissing is the error of a node that stores fewer records than were requested.
var ErrRecordMissing = errors.New("the node no longer has the record")

// Add reads another record, and everything before it if enough was added.
func (r *RecordReader) Add(ctx context.Context, i RecordRef) error {
	if r.requests == nil {
		r.requests = map[streamKey]*wire.ReadRecordsRequest{}
	}
	from := streamKey{i.Node, i.Run, i.Optional}
	req := r.requests[from]
	if req == nil {
		req = &wire.ReadRecordsRequest{Run: string(i.Run), Logs: r.Logs, LogLimit: r.LogLimit, Pieces: true}
		r.requests[from] = req
	}
	if n := len(req.First) - 1; n >= 0 && req.First[n]+req.Count[n] == uint32(i.Partition) && req.Attempt[n] == i.Attempt {
		req.Count[n]++
	} else {
		req.First, req.Count, req.Attempt = append(req.First, uint32(i.Partition)), append(req.Count, 1), append(req.Attempt, i.Attempt)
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
	streams := map[streamKey]recvFunc{}
	for from, req := range r.requests {
		recv, err := r.open(ctx, from.node, req)
		if err != nil && !from.optional {
			return err
		}
		streams[from] = recv
	}
	for _, i := range r.order {
		from := streamKey{i.Node, i.Run, i.Optional}
		for more, started := true, false; more; started = true {
			var reply *wire.ReadRecordsReply
			err := ErrRecordMissing
			if recv := streams[from]; recv != nil {
				reply, err = recv()
			}
			if errors.Is(err, io.EOF) {
				err = ErrRecordMissing
			}
			if err != nil && i.Optional && !started && ctx.Err() == nil {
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
	r.order, r.requests = r.order[:0], nil
	return nil
}

// recvFunc returns the next message of a stream.
type recvFunc func() (*wire.ReadRecordsReply, error)

func (r *RecordReader) open(ctx context.Context, node sheaf.NodeID, req *wire.ReadRecordsRequest) (recvFunc, error) {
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
