package run

import (
	"cmp"
	"context"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/sheaf"
)

// remoteTarget is any target but this machine.
type remoteTarget interface{ cluster() *clusterTarget }

func (t *clusterTarget) cluster() *clusterTarget { return t }

// fork returns a Runner for one request, which shares the open target of the feed.
func (f *feed) fork(jobs int) (r *Runner, release func()) {
	r = new(*f.Runner)
	r.Linger = func(context.Context) func() { return func() {} } // the feed does
	if _, ok := f.target.(localTarget); ok {
		r.target = sharedLocalTarget{localTarget{r}, &f.local}
		return r, func() {}
	}
	r.taskFlags.jobs = cmp.Or(jobs, r.taskFlags.jobs)
	t := new(*f.target.(remoteTarget).cluster())
	t.Runner, t.transport, r.target = r, &uploads{clusterTarget: t}, t
	if r.remoteFlags.sharedFS {
		t.transport = sharedFS{t}
	}
	return r, t.closeRun
}

// sharedAgent is the local agent of a feed. The first run starts it, and it lasts until close.
type sharedAgent struct {
	once    sync.Once
	first   submission
	err     error  // why it did not start
	release func() // nil unless it was started
}

func (a *sharedAgent) start(ctx context.Context, t localTarget, job *sheaf.Job) {
	submitted, closed, stopped := make(chan submission, 1), make(chan struct{}), make(chan struct{})
	a.release = func() { close(closed); <-stopped }
	var err error
	go func() {
		defer close(stopped)
		err = t.run(ctx, job, func(_ context.Context, s submission) error {
			s.beforeStop = nil // other runs continue on this agent
			submitted <- s
			<-closed
			return nil
		})
	}()
	select {
	case a.first = <-submitted:
	case <-stopped:
		a.err = err
	}
}

func (a *sharedAgent) close() {
	if a.release != nil {
		a.release()
	}
}

// sharedLocalTarget runs tasks in place, through the agent of a feed.
type sharedLocalTarget struct {
	localTarget
	agent *sharedAgent
}

func (t sharedLocalTarget) run(ctx context.Context, job *sheaf.Job, follow func(context.Context, submission) error) error {
	a, isFirst := t.agent, false
	a.once.Do(func() {
		isFirst = true
		a.start(ctx, t.localTarget, job)
	})
	switch {
	case a.err != nil:
		return a.err
	case isFirst:
		return follow(ctx, a.first)
	}
	s := submission{client: a.first.client, id: string(sheaf.NewRunID(job.Name))}
	t.findURLs = newURLFinder(ctx, s.client, s.id)
	if err := upload.Resolve(ctx, s.client, job, nil); err != nil {
		return err
	}
	if _, err := s.client.Submit(ctx, api.SubmitRequest{ID: sheaf.RunID(s.id), Job: *job}); err != nil {
		return err
	}
	return follow(ctx, s)
}
