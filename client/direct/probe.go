package direct

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/delivery"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

func (s *Sender) state() (to *bucket.Prefix, isPaused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.to, time.Now().Before(s.retryAt)
}

// open returns the bucket, or nil if the outputs of an attempt must be relayed. The first call probes it.
func (s *Sender) open(ctx context.Context, k store.Key) *bucket.Prefix {
	s.probing.Lock()
	defer s.probing.Unlock()
	to, isPaused := s.state()
	if isPaused {
		return nil
	} else if to != nil {
		return to
	}
	probing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	to, err := s.probe(probing, k)
	if err == nil {
		err = s.Store.SetBucket(s.bucket())
	}
	if err != nil {
		s.fail(ctx, err)
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.to = to
	return to
}

// ErrSuperseded is the error of FindHolder for an attempt that the log no longer wants.
var ErrSuperseded = errors.New("the attempt was superseded")

// probe proves that the node can write to the same bucket as those who will use its objects, and with the same encryption.
func (s *Sender) probe(ctx context.Context, k store.Key) (*bucket.Prefix, error) {
	to, err := bucket.Open(s.Buckets, s.bucket().URL)
	if err != nil {
		return nil, err
	}
	var holder wire.NodesClient
	if s.FindHolder != nil {
		var done func()
		if ctx, holder, done, err = s.FindHolder(ctx, k); err != nil {
			return nil, err
		}
		defer done()
	}
	if d, isForCommand := delivery.ForJob(s.Job); isForCommand {
		return to, answer(ctx, to, bucket.ProbeName(s.Run), &wire.ProbeReply{Upload: d.Probe, Encryption: d.Encryption})
	}
	if holder == nil { // it holds its outputs itself
		upload, err := to.BeginProbe(ctx, publish.PartProbeName(s.Run))
		if err == nil {
			to.Abort(ctx, publish.PartProbeName(s.Run), upload)
		}
		return to, err
	}
	stream, err := holder.Probe(ctx, &wire.ProbeRequest{Run: string(s.Run)})
	var reply *wire.ProbeReply
	if err == nil {
		reply, err = stream.Recv()
	}
	if err != nil {
		return nil, sheaf.Unavailable.New("their holder: " + status.Convert(err).Message())
	}
	return to, answer(ctx, to, publish.PartProbeName(s.Run), reply)
}

func answer(ctx context.Context, to *bucket.Prefix, name string, probe *wire.ProbeReply) error {
	if to.Encryption() != probe.Encryption {
		return sheaf.Conflict.Errorf("their server_side_encryption is %q, not %q", to.Encryption(), probe.Encryption)
	}
	return to.AnswerProbe(ctx, name, probe.Upload)
}

// fail makes the node relay outputs for a while, unless err is nil or concerns only the attempt of ctx.
func (s *Sender) fail(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil || errors.Is(err, ErrSuperseded) {
		return
	}
	s.mu.Lock()
	s.retryAt = time.Now().Add(relayTime)
	s.mu.Unlock()
	s.warn(ctx, err)
}

// warn reports an error without the name of a file or node, so that a run gets few different warnings.
func (s *Sender) warn(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	reason, hint := err.Error(), ""
	if e, ok := errors.AsType[*sheaf.Error](err); ok {
		if hint = e.Hint; e.Err != nil {
			reason = rootCause(e).Error()
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		reason = "the bucket does not respond to them"
	}
	message := fmt.Sprintf("some nodes do not send their outputs directly to %s: %s", s.bucket().URL, reason)
	s.Warn(strings.TrimSuffix(message+"; "+hint, "; "))
}

func rootCause(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}
