package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/yamux"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/localrun"
)

// server serves one mirror.
type server struct {
	dir     string // the mirror
	state   string // beside it: the manifest, and the records of its commands
	queries string // the records of the commands of `agent job`, of all mirrors
}

// Serve serves the mirror name in the directory base until the connection ends.
func Serve(ctx context.Context, conn io.ReadWriteCloser, base, name string) error {
	if base == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return err
		}
		base = filepath.Join(home, "sheaf")
	}
	s := server{filepath.Join(base, name), filepath.Join(base, "."+name), filepath.Join(base, ".queries")}
	session, err := yamux.Server(conn, sessionConfig())
	if err != nil {
		return err
	}
	var calls sync.WaitGroup
	defer calls.Wait() // they store what has arrived
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		stream, err := session.AcceptStreamWithContext(ctx)
		if err != nil {
			return nil //nolint:nilerr // the user has logged out
		}
		calls.Go(func() { s.serveCall(ctx, stream) })
	}
}

func (s server) serveCall(ctx context.Context, conn *yamux.Stream) {
	defer conn.Close()
	stream := mirror.NewStream(conn)
	err := s.dispatch(ctx, stream)
	if mirror.IsFull(err) {
		err = exit.Errorf(exit.Failure, "%v\n%s", err, fullHint)
	}
	if err != nil && stream.Encode(status{exit.Code(err), phrase.WithHint(err)}) != nil {
		return
	}
	if stream.Flush() == nil {
		_, _ = io.Copy(io.Discard, conn) // after an error, the caller may still be writing
	}
}

func (s server) dispatch(ctx context.Context, stream *mirror.Stream) error {
	var op string
	if err := stream.Decode(&op); err != nil {
		return err
	}
	switch op {
	case opRuns:
		return answer(stream, func(bool) ([]Run, error) { return s.runs(ctx), nil })
	case opList:
		return handle(stream, func(request ListRequest) error { return s.list(ctx, stream, request) })
	case opGet:
		return handle(stream, func(parts []mirror.Part) error { return s.get(stream, parts) })
	case opDigest:
		return answer(stream, s.digests)
	case opAbsent:
		return answer(stream, s.absent)
	case opApply:
		return answer(stream, func(bool) (Applied, error) { return s.apply(stream) })
	case opStart:
		return answer(stream, func(request startRequest) (bool, error) { return true, s.start(request, stream) })
	case opFollow:
		return handle(stream, func(request FollowRequest) error { return s.find(request.ID).follow(ctx, stream, request) })
	case opStop:
		return answer(stream, func(id string) (bool, error) { return true, s.find(id).stop() })
	case opStopTasks:
		return answer(stream, func(id string) (bool, error) { return true, localrun.RequestStop(s.find(id).path(statusLink)) })
	case opSettle:
		return answer(stream, func(ids []string) (bool, error) { return true, s.settle(ids) })
	case opHeartbeat:
		return handle(stream, func(bool) error { return sendHeartbeats(ctx, stream) })
	}
	return fmt.Errorf("unknown operation %q", op)
}

// handle passes the request of a call to a function that writes the replies.
func handle[Request any](stream *mirror.Stream, f func(Request) error) error {
	var request Request
	if err := stream.Decode(&request); err != nil {
		return err
	}
	return f(request)
}

// answer is handle for a call with one reply.
func answer[Request, Reply any](stream *mirror.Stream, f func(Request) (Reply, error)) error {
	return handle(stream, func(request Request) error {
		reply, err := f(request)
		if err != nil {
			return err
		}
		return writeReply(stream, reply)
	})
}

func writeReply(stream *mirror.Stream, reply any) error {
	return errors.Join(stream.Encode(status{}), stream.Encode(reply), stream.Flush())
}
