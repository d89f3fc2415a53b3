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
	Copy      sheaf.NodeID // if set, it is asked when Node fails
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

	order []RecordRef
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
	r.order = append(r.order, i)
	if len(r.order) >= recordBatchSize {
		return r.Flush(ctx)
	}
	return nil
}

// Flush reads all records that were added.
func (r *RecordReader) Flush(ctx context.Context) error {
	for rest := r.order; len(rest) > 0; {
		done, err := r.read(ctx, rest)
		if err != nil {
			return err
		}
		if rest = rest[done:]; len(rest) == 0 {
			break
		}
		failed := rest[0].Node
		for k := range rest {
			if i := &rest[k]; i.Node == failed && i.Copy != "" {
				i.Node, i.Copy = i.Copy, i.Node
			}
		}
		rest[0].Copy = ""
	}
	r.order = r.order[:0]
	return nil
}

// requests returns the requests for some items.
func (r *RecordReader) requests(items []RecordRef) map[streamKey]*wire.ReadRecordsRequest {
	requests := map[streamKey]*wire.ReadRecordsRequest{}
	for _, i := range items {
		from := streamKey{i.Node, i.Run, i.Optional}
		req := requests[from]
		if req == nil {
			req = &wire.ReadRecordsRequest{Run: string(i.Run), Logs: r.Logs, LogLimit: r.LogLimit, Pieces: true}
			requests[from] = req
		}
		if n := len(req.First) - 1; n >= 0 && req.First[n]+req.Count[n] == uint32(i.Partition) && req.Attempt[n] == i.Attempt {
			req.Count[n]++
		} else {
			req.First, req.Count, req.Attempt = append(req.First, uint32(i.Partition)), append(req.Count, 1), append(req.Attempt, i.Attempt)
		}
	}
	return requests
}

// read reads items until one fails that has another copy, and returns how many it has read.
func (r *RecordReader) read(ctx context.Context, items []RecordRef) (int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	streams := map[streamKey]recvFunc{}
	for from, req := range r.requests(items) {
		streams[from] = r.open(ctx, from.node, req)
	}
	for done, i := range items {
		from := streamKey{i.Node, i.Run, i.Optional}
		for more, started := true, false; more; started = true {
			reply, err := streams[from]()
			switch canSkip := !started && ctx.Err() == nil; {
			case err == nil:
				more, err = reply.More || reply.ManifestMore, r.Each(i, reply)
			case canSkip && i.Copy != "":
				return done, nil
			case canSkip && i.Optional:
				streams[from] = failing(err)
				more, err = false, r.Lost(i)
			}
			if err != nil {
				return done, err
			}
		}
	}
	return len(items), nil
}

// recvFunc returns the next message of a stream.
type recvFunc func() (*wire.ReadRecordsReply, error)

func failing(err error) recvFunc { return func() (*wire.ReadRecordsReply, error) { return nil, err } }

// open returns a stream whose errors are converted already.
func (r *RecordReader) open(ctx context.Context, node sheaf.NodeID, req *wire.ReadRecordsRequest) recvFunc {
	conn, err := r.Node(node)
	if err != nil {
		return failing(err)
	}
	stream, err := conn.ReadRecords(ctx, req)
	if err != nil {
		return failing(r.Failed(node, err))
	}
	return func() (*wire.ReadRecordsReply, error) {
		switch reply, err := stream.Recv(); {
		case errors.Is(err, io.EOF):
			return nil, r.Failed(node, ErrRecordMissing)
		case err != nil:
			return nil, r.Failed(node, err)
		default:
			return reply, nil
		}
	}
}
