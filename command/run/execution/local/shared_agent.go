package local

import (
	"context"
	"sync"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/sheaf"
)

// sharedAgent is the agent of a feed, whose runs share their workers. The first run starts it, and it lasts until close.
type sharedAgent struct {
	once    sync.Once
	first   execution.Submission
	conn    target.Connection
	err     error  // why it did not start
	release func() // nil unless it was started
}

func (a *sharedAgent) execute(ctx context.Context, r *run, job *sheaf.Job, follow execution.FollowFunc) error {
	isFirst := false
	a.once.Do(func() {
		isFirst = true
		a.start(ctx, r, job)
	})
	if a.err != nil {
		return a.err
	}
	if isFirst {
		return follow(ctx, a.first)
	}
	client := a.first.Client
	if err := upload.Resolve(ctx, client, job, nil); err != nil {
		return err
	}
	reply, err := r.submit(ctx, a.conn, job)
	if err != nil {
		return err
	}
	return follow(ctx, execution.Submission{Client: client, ID: string(reply.Run.ID), Files: receiver{r.out}})
}

// start returns when the first job is submitted, or cannot be.
func (a *sharedAgent) start(ctx context.Context, r *run, job *sheaf.Job) {
	submitted := make(chan execution.Submission, 1)
	closed, stopped := make(chan struct{}), make(chan struct{})
	a.release = func() {
		close(closed)
		<-stopped
	}
	var err error
	go func() {
		defer close(stopped)
		err = r.executeOnNewAgent(ctx, job, func(_ context.Context, s execution.Submission) error {
			s.BeforeStop = nil // other runs continue on this agent
			submitted <- s
			<-closed
			return nil
		})
	}()
	select {
	case a.first = <-submitted:
		a.conn = r.conn
	case <-stopped:
		a.err = err
	}
}

func (a *sharedAgent) close() {
	if a.release != nil {
		a.release()
	}
}
