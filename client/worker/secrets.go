package worker

import (
	"context"

	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// secretsTimeout is how long the preparation of a run waits for servers that cannot provide its secrets:
	// about twice the time that they need for a new leader.
	secretsTimeout = 20 * time.Second
	// secretsRetryDelay is the delay between two requests.
	secretsRetryDelay = time.Second
	// maxHeld bounds the held output that cannot be masked yet. Drivers that respect the flow control of logs
	// never reach it.
	maxHeld = 2 << 20
)

// secrets holds the secrets of a run; empty for runs that use none.
type secrets struct {
	set    *secret.Set
	mounts []*driverpb.Mount
	// lost: the secrets are no longer available, so logs cannot be masked.
	lost bool
}

// readSecrets requests the secrets of a run from the leader, and retries until the timeout.
func (w *Worker) readSecrets(ctx context.Context, run sheaf.RunID, job *sheaf.Job, timeout time.Duration) (*secret.Set, error) {
	deadline := time.Now().Add(timeout)
	for {
		set, err := w.requestSecrets(ctx, run, job)
		if err == nil || sheaf.ClassOf(err) != sheaf.Unavailable || time.Now().After(deadline) {
			return set, err
		}
		if err := wait.Sleep(ctx, secretsRetryDelay); err != nil {
			return nil, err
		}
	}
}

func (w *Worker) requestSecrets(ctx context.Context, run sheaf.RunID, job *sheaf.Job) (*secret.Set, error) {
	leader, session, err := w.session.Leader(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := leader.ReadSecrets(ctx, &wire.ReadSecretsRequest{Run: string(run), Node: string(w.cfg.Node.NodeID), Session: session})
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		class := sheaf.Unavailable
		switch status.Code(err) {
		case codes.NotFound:
			class = sheaf.NotFound
		case codes.PermissionDenied:
			class = sheaf.Denied
		case codes.Internal, codes.InvalidArgument:
			class = sheaf.Internal
		}
		return nil, class.New("read the secrets of the job: " + status.Convert(err).Message()).WithField("task.secrets")
	}
	return secret.NewSet(job, resp.GetSecrets())
}

// prepareSecrets reads a run's secrets and creates their files.
func (w *Worker) prepareSecrets(ctx context.Context, r *execution.Run, job *sheaf.Job) (secrets, error) {
	if !secret.Needed(job) {
		return secrets{}, nil
	}
	set, err := w.readSecrets(ctx, r.BaseID(), job, secretsTimeout)
	if err != nil {
		return secrets{}, err
	}
	mounts, err := w.cfg.Secrets.Write(r.ID, &job.Task, set)
	return secrets{set: set, mounts: mounts}, err
}

// recoverSecrets reads the secrets of a run with re-attached executions. The executions do not need them, but
// their logs must be masked.
func (w *Worker) recoverSecrets(r *execution.Run) {
	d := runState(r)
	if !secret.Needed(d.job) || d.secrets.set != nil || d.readingSecrets {
		return
	}
	d.readingSecrets = true
	ctx, job := w.ctx, d.job
	w.jobs.Go(func() {
		set, err := w.readSecrets(ctx, r.BaseID(), job, 1<<62)
		w.post(func() {
			d.readingSecrets = false
			if d.secrets.set == nil && err == nil {
				d.secrets.set = set
			}
			if d.secrets.set == nil {
				if ctx.Err() != nil {
					return
				}
				w.log.Warn("secrets of a re-attached run cannot be read: its logs are withheld", "run", r.ID, "error", err)
				d.secrets.lost = true
			}
			for x := range r.Executions {
				if t, ok := x.Data.(*task); ok {
					w.writeHeld(x, t)
				}
			}
		})
	})
}

// mask returns a piece of a log with its secrets masked. The result is valid until the next call.
func mask(masks *[2]*secret.Masker, set *secret.Set, p logPiece) []byte {
	m := &masks[0]
	if p.stderr {
		m = &masks[1]
	}
	if *m == nil {
		*m = set.Masker()
	}
	return (*m).Write(p.data)
}

// hold keeps a piece if it cannot be masked yet, and reports whether it did. Output is acknowledged only when
// it is written, so the task waits until its secrets are known.
func (w *Worker) hold(x *execution.Execution, t *task, p logPiece) bool {
	d := runState(x.Run)
	if !t.withheld && (d.secrets.set != nil || !secret.Needed(d.job)) {
		return false
	}
	t.unmasked = append(t.unmasked, p)
	t.unmaskedBytes += len(p.data)
	if t.unmaskedBytes > maxHeld || d.secrets.lost {
		t.withheld = true
		w.withhold(x, t)
	}
	return true
}

// withhold drops the held output, and counts the dropped bytes of stdout for the log.
func (w *Worker) withhold(x *execution.Execution, t *task) {
	for _, p := range t.unmasked {
		if !p.stderr {
			t.missing += int64(len(p.data))
		}
		acknowledge(runState(x.Run).driverState.driver, x.ID, len(p.data))
	}
	t.unmasked = nil
}

// writeHeld writes the held output of x once the secrets of its run are known, or withholds it once they are
// lost.
func (w *Worker) writeHeld(x *execution.Execution, t *task) {
	if runState(x.Run).secrets.lost && len(t.unmasked) > 0 {
		t.withheld = true
	}
	if t.withheld {
		w.withhold(x, t)
	}
	held := t.unmasked
	t.unmasked, t.unmaskedBytes = nil, 0
	for _, p := range held {
		w.writeLog(x, t, p)
	}
	if t.onUnmasked != nil {
		w.endLogs(x, t.onUnmasked)
	}
}

// maskText masks secrets in the message of a result.
func (d *runData) maskText(r *execution.Result) {
	if r != nil && r.Text != nil {
		r.Text.Message = d.secrets.set.Mask(r.Text.Message)
	}
}

// maskError masks secrets in an error and keeps its class.
func (s secrets) maskError(err error) error {
	if err == nil || s.set == nil {
		return err
	}
	raw := err.Error()
	if clean := s.set.Mask(raw); clean != raw {
		return sheaf.ClassOf(err).New(clean)
	}
	return err
}

// forgetSecrets removes the files of a run's secrets. Its executions have ended.
func (w *Worker) forgetSecrets(run sheaf.RunID) {
	if err := w.cfg.Secrets.Remove(run); err != nil {
		w.log.Warn("cannot remove the files of secrets", "run", run, "error", err)
	}
}
