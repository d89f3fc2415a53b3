// Package serve is the service that a client offers to servers and to other clients: logs, records and files
// of local executions, merged manifests, and previews of splits. It changes the durable store only by adding
// packs of uploads.
package serve

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"crypto/sha256"
	"encoding/hex"

	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/client/swarm"
	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// pieceLen bounds the data of one message.
const pieceLen = 64 << 10

// Nodes is the service. Its zero value returns Unavailable; it works from [Nodes.Open] to [Nodes.Close].
type Nodes struct {
	wire.UnimplementedNodesServer
	gate    gate
	swarms  swarm.Coordinator
	reached atomic.Bool
}

// Source is the data behind a Nodes.
type Source struct {
	Node    sheaf.NodeID
	Store   *store.Store
	Sources source.Config
	// OnPlaced gets the outputs that their command has dealt with.
	OnPlaced func(sheaf.RunID, []store.Key)
	Dir      string // the client's
	TempDir  string
	// Follow makes the logs of a running local execution readable, even if it has not printed yet. It reports
	// whether there is such an execution; attempt 0 is any.
	Follow func(ctx context.Context, run sheaf.RunID, partition, attempt uint32) bool
	// Keys check the data tokens of other clients.
	Keys *datatoken.Keys
	// Hold stores a push, and returns the verdicts on its results.
	Hold func(context.Context, *transfer.Receiver) (*wire.PushReply, error)
	// ReportMissing reports that an attempt's record or files are missing or corrupt.
	ReportMissing func(run sheaf.RunID, partition int, attempt uint32, reason string)
	// ReportMissingResult reports the merged manifest of an attempt if it is missing, or differs from a digest that may be nil.
	ReportMissingResult func(run sheaf.RunID, attempt uint32, digest []byte)
	// FindMissing lists the expected outputs that are not in the store.
	FindMissing func(*wire.Expected) (*wire.Lacking, error)
	// FreeSpace returns how many bytes of uploads the store can take.
	FreeSpace func() (int64, error)
	// Swarm has the files that this node shares with their other readers.
	Swarm *swarm.Peer
	// Results fetches the inputs of shares for other nodes.
	Results *results.Reader
	// Destinations configures where this node may publish its outputs.
	Destinations publish.Config
	Files        *stored.Files // reads from Store
}

// Open starts serving.
func (n *Nodes) Open(s Source) { n.gate.open(&s) }

// Close cancels all calls and waits for them.
func (n *Nodes) Close() { n.gate.close() }

// run opens the store of a run. The name comes from outside.
func (s *Source) run(id sheaf.RunID) (*store.Run, error) {
	if err := sheaf.CheckName("run", string(id)); err != nil {
		return nil, err
	}
	return s.Store.Run(id)
}

// pieceBuffers saves an allocation for each block of a swarm.
var pieceBuffers = sync.Pool{New: func() any { return new([pieceLen]byte) }}

// copyPieces sends all of r in pieces.
func copyPieces(r io.Reader, send func([]byte) error) error {
	buf := pieceBuffers.Get().(*[pieceLen]byte)
	defer pieceBuffers.Put(buf)
	for {
		k, err := io.ReadFull(r, buf[:])
		if k > 0 {
			if err := send(buf[:k]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return toStatus(err)
		}
	}
}

// errDiffers is the error of [copyVerified] about other content.
var errDiffers = errors.New("the content has another digest")

// copyVerified is like copyPieces, for content with a sha256 in hex. It sends the last piece only if that is right, so that a reader
// never gets all of a damaged file, and nothing of a small one.
func copyVerified(r io.Reader, digest string, send func([]byte) error) error {
	buf := pieceBuffers.Get().(*[pieceLen]byte)
	defer pieceBuffers.Put(buf)
	sum, last := sha256.New(), buf[:0]
	err := copyPieces(r, func(b []byte) (err error) {
		if len(last) > 0 {
			err = send(last)
		}
		sum.Write(b)
		last = append(last[:0], b...)
		return err
	})
	switch {
	case err != nil:
		return err
	case hex.EncodeToString(sum.Sum(nil)) != digest:
		return errDiffers
	case len(last) == 0:
		return nil
	}
	return send(last)
}

// grpcCodes maps error classes to gRPC codes.
var grpcCodes = map[sheaf.Class]codes.Code{
	sheaf.Invalid:     codes.InvalidArgument,
	sheaf.NotFound:    codes.NotFound,
	sheaf.Conflict:    codes.Aborted,
	sheaf.Unavailable: codes.Unavailable,
	sheaf.Denied:      codes.PermissionDenied,
	sheaf.TooLarge:    codes.OutOfRange,
	sheaf.Unsupported: codes.Unimplemented,
	sheaf.TimedOut:    codes.DeadlineExceeded,
}

func toStatus(err error) error {
	switch {
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, err.Error())
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, err.Error())
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	msg := err.Error()
	e, ok := errors.AsType[*sheaf.Error](err)
	if ok && e.Hint != "" {
		msg += "; " + e.Hint
	}
	code, ok := grpcCodes[sheaf.ClassOf(err)]
	if _, isCorrupt := errors.AsType[*store.Corruption](err); isCorrupt || !ok && errors.Is(err, stored.ErrDamaged) {
		code = codes.DataLoss
	} else if !ok {
		code = codes.Internal
	}
	return status.Error(code, msg)
}
