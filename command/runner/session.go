package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/download"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// session is the runs of one command on an open target.
type session struct {
	*Runner
	pipeline  *pipeline.Pipeline
	layout    layout
	all       []*sheaf.Job  // of the file
	state     *statedir.Dir // may be nil
	conn      target.Connection
	variables *variableWatch // nil unless tasks have all variables of the caller

	selectedRegion string        // before the jobs have chosen their home
	waited         time.Duration // for equal runs; it counts towards Timeout

	hasRemade     bool // see remake
	started       time.Time
	unwrittenFile string // would describe a result that does not fit into -o; "" if no later command may take it
}

// layout is how the user sees the jobs of a file: as one job, or as a pipeline.
type layout interface {
	// selectJobs returns the jobs to run, with their parameters. It checks that their results can be written.
	selectJobs(all []*sheaf.Job) ([]*sheaf.Job, error)
	// plan prints what the jobs would run.
	plan(ctx context.Context) error
	// begin precedes the first submission.
	begin()
	// printDetached prints the runs that the command does not wait for.
	printDetached() error
	// watch shows the progress until all runs have ended. After an error it returns what it has seen last.
	watch(ctx context.Context) ([]sheaf.RunSummary, error)
	// printContinuing says how to deal with the runs that the command has stopped watching.
	printContinuing(runs []sheaf.RunSummary)
	// writeUnfinished writes what stopped runs have committed to -o.
	writeUnfinished(ctx context.Context, runs []sheaf.RunSummary) error
	// finish writes the results to -o, prints how the runs have ended, and returns their outcome.
	finish(ctx context.Context, runs []sheaf.RunSummary) error
}

func (r *Runner) newSession(isSingle bool) *session {
	s := &session{Runner: r, selectedRegion: r.Conn.Config().Region}
	s.pipeline = &pipeline.Pipeline{UI: r.UI, IsSingle: isSingle, ID: sheaf.RunID(r.ID), Hold: r.Hold, Rerun: r.Rerun,
		Bucket: r.Bucket, IsOwned: r.ownsRuns(), IsDetached: r.Detach, Status: r.Status}
	s.layout = &pipelineLayout{session: s}
	if isSingle {
		s.layout = &singleLayout{session: s, untune: func() {}}
	}
	return s
}

func (s *session) attach(conn target.Connection) { s.conn, s.pipeline.Client = conn, conn.Client() }

// keepsRuns reports whether the agent in this process keeps its runs for the next command.
func (s *session) keepsRuns() bool { return s.state != nil && !s.On.Standing }

// findRenewed finds the jobs that reuse nothing, although their files may be the same.
func (s *session) findRenewed(ctx context.Context) {
	if s.hasShell() && s.state != nil {
		s.variables = watchVariables(s.UI, s.pipeline.Jobs, s.state.Path)
	}
	s.pipeline.FindRenewed(ctx, deps.NewOwnFiles(runpath.NewScope(nil)), s.variables.changed)
}

// execute submits the jobs, and follows their runs.
func (s *session) execute(ctx context.Context) error {
	s.started, s.unwrittenFile = time.Now(), s.unwrittenName()
	if isDelivered, err := s.deliverUnwritten(ctx); isDelivered || err != nil {
		return err
	}
	run := func(ctx context.Context) error {
		s.findRenewed(ctx)
		s.layout.begin()
		if err := s.submit(ctx); err != nil {
			return err
		}
		return s.follow(ctx)
	}
	if !s.ownsRuns() {
		if err := s.awaitEqualRuns(ctx); err != nil {
			return err
		}
		return run(ctx)
	}
	if s.On.Remote {
		defer s.Linger(ctx)()
	}
	return s.conn.While(ctx, run)
}

func (s *session) submit(ctx context.Context) error {
	p := s.pipeline
	err := p.Submit(ctx, s.conn.Submit)
	if err == nil {
		s.conn.SetLast(p.Runs[len(p.Runs)-1])
	}
	if err == nil && s.variables != nil {
		s.variables.noteSubmitted(p)
	}
	return err
}

// follow waits for the submitted runs, and returns their outcome. With -detach it only prints them.
func (s *session) follow(ctx context.Context) error {
	if s.Detach {
		return s.layout.printDetached()
	}
	watchCtx, cancel := WithTimeout(ctx, s.Timeout, s.waited)
	defer cancel()
	runs, err := s.watch(watchCtx)
	isUnfinished := func(run sheaf.RunSummary) bool { return !run.Status.Terminal() }
	switch {
	case err == nil:
		return s.finish(ctx, runs)
	case s.pipeline.IsSingle && !slices.ContainsFunc(runs, isUnfinished): // only its output could not be printed
		return err
	case s.ownsRuns():
		return s.stop(watchCtx, err)
	}
	return s.leave(watchCtx, runs, err)
}

// watch returns when all runs have ended, also those that repeat a job with the files that it has missed.
func (s *session) watch(ctx context.Context) ([]sheaf.RunSummary, error) {
	for {
		runs, err := s.watchWhileDiskLasts(ctx)
		if err != nil {
			return runs, err
		}
		needsRerun, err := s.pipeline.AttachMissed(ctx, runs)
		if err != nil || !needsRerun {
			return runs, err
		}
		s.unwrittenFile = ""                                      // it does not cover the missed files
		if err := s.checkVariables(s.pipeline.Jobs); err != nil { // missed scripts may read further ones
			return runs, err
		}
		if err := s.submit(ctx); err != nil {
			return runs, err
		}
	}
}

func (s *session) hasLocalOutputs() bool { return s.On.Local && s.conn.Agent().Outputs != nil }

// downloader reads the files of a local agent directly. It takes those that the agent will not need again.
func (s *session) downloader() *download.Downloader {
	d := &download.Downloader{UI: s.UI, Conn: s.Conn, Client: s.conn.Client()}
	if s.hasLocalOutputs() {
		d.Local, d.KeepsLocal = s.conn.Agent().Outputs, s.keepsRuns() || !s.pipeline.IsSingle
	}
	return d
}

// finish delivers the results of runs that have ended, and deletes the earlier runs that they supersede.
func (s *session) finish(ctx context.Context, runs []sheaf.RunSummary) error {
	hasFailed := func(run sheaf.RunSummary) bool { return run.Status != sheaf.RunSucceeded }
	if i := slices.IndexFunc(runs, hasFailed); i >= 0 && !s.On.Standing {
		s.conn.SetLast(runs[i].RunStub)
	}
	endErr := s.conn.NoteEnd()
	endErr = errors.Join(endErr, s.keepOutputs(ctx, runs))
	err := s.layout.finish(ctx, runs)
	if errors.Is(err, errLostOutputs) {
		return s.remake(ctx)
	}
	if s.keepsRuns() && ctx.Err() == nil && s.Limit == 0 {
		endErr = errors.Join(endErr, s.pipeline.PruneEarlierRuns(context.WithoutCancel(ctx), s.all))
	}
	if endErr == nil {
		return err
	}
	return errors.Join(err, endErr)
}

// WithTimeout applies -timeout, of which some time has passed. Without the flag, timeout is 0.
func WithTimeout(ctx context.Context, timeout, passed time.Duration) (context.Context, context.CancelFunc) {
	if timeout > 0 {
		return context.WithTimeout(ctx, timeout-passed)
	}
	return context.WithCancel(ctx)
}

// TimedOut distinguishes a timeout from an interrupt.
func TimedOut(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), context.DeadlineExceeded)
}

// Wait follows a run of a standing cluster that another command has started, and returns its outcome.
func (r *Runner) Wait(ctx context.Context, client *api.Client, run string) error {
	s := r.newSession(true)
	s.attach(target.Standing{Env: r.Env}.Attach(client))
	s.pipeline.Runs = []sheaf.RunStub{{ID: sheaf.RunID(run)}}
	ctx, cancel := WithTimeout(ctx, r.Timeout, 0)
	defer cancel()
	runs, err := s.layout.watch(ctx)
	switch {
	case TimedOut(ctx):
		return exit.Errorf(exit.TimedOut, "%s has not ended within %s", run, r.Timeout)
	case err != nil && ctx.Err() != nil:
		return &exit.Error{Code: exit.Interrupted}
	case err != nil:
		return err
	}
	return s.layout.finish(ctx, runs)
}
