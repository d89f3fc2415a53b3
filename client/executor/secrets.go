package executor

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// secretsTimeout is how long the preparation of a run waits for servers that cannot provide its secrets:
	// about twice the time that they need for a new leader.
	secretsTimeout = 20 * time.Second
	// secretsRetryDelay is the delay between two requests.
	secretsRetryDelay = time.Second
)

// secrets holds the secrets of a run; empty for runs that use none.
type secrets struct {
	set    *secret.Set
	mounts []*driverpb.Mount
	// lost: the secrets are no longer available, so logs cannot be masked.
	lost bool
}

// loadSecrets reads a run's secrets and creates their files. It runs off the loop.
func loadSecrets(ctx context.Context, link *uplink.Link, files *secret.Files, r *execution.Run, job *sheaf.Job) (secrets, error) {
	if !secret.Needed(job) {
		return secrets{}, nil
	}
	set, err := readSecrets(ctx, link, r.BaseID(), job, secretsTimeout)
	if err != nil {
		return secrets{}, err
	}
	mounts, err := files.Write(r.ID, &job.Task, set)
	return secrets{set: set, mounts: mounts}, err
}

// readSecrets requests the secrets of a run from the leader, and retries until the timeout.
func readSecrets(ctx context.Context, link *uplink.Link, run sheaf.RunID, job *sheaf.Job, timeout time.Duration) (*secret.Set, error) {
	deadline := time.Now().Add(timeout)
	for {
		set, err := requestSecrets(ctx, link, run, job)
		if err == nil || sheaf.ClassOf(err) != sheaf.Unavailable || time.Now().After(deadline) {
			return set, err
		}
		if err := wait.Sleep(ctx, secretsRetryDelay); err != nil {
			return nil, err
		}
	}
}

func requestSecrets(ctx context.Context, link *uplink.Link, run sheaf.RunID, job *sheaf.Job) (*secret.Set, error) {
	leader, number, err := link.Leader(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := leader.ReadSecrets(ctx, &wire.ReadSecretsRequest{Run: string(run), Node: string(link.Node()), Session: number})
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
