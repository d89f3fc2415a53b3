// Package runner runs the jobs of a jobspec, for every command and on every target. See DESIGN.md.
package runner

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Runner has what a command line says about its runs.
type Runner struct {
	target.Env
	Style Style
	On    target.Traits

	// File is the jobspec, whose path identifies the state. If it is "", the name of the first job does.
	File string
	// Uploads means that inputs and programs on this machine travel to the nodes.
	Uploads bool
	// Forwarded has the caller's variables for tasks that do not inherit all.
	Forwarded map[string]string

	// The values of flags.
	Dir             string         // -o, unless that is a bucket
	Bucket          *bucket.Prefix // may be nil
	Only, Secrets   []string
	Jobs, Limit     int // -j and -limit, or 0
	ID              string
	Timeout         time.Duration
	Detach, Hold    bool
	Now, Rerun      bool
	Flat, Unordered bool
	DryRun          bool
	Planning        plan.Options // for the DryRun of a single job
	KeepFailed      bool
}

// ConfigureBuilder tells the builder which files must not travel.
func (r *Runner) ConfigureBuilder() {
	b := r.Builder
	b.ResultDir, b.IsLasting, b.SecretFiles = r.Dir, r.On.Standing, nil
	for _, assignment := range r.Secrets {
		_, file, _ := strings.Cut(assignment, "=") // readSecrets checks it
		b.SecretFiles = append(b.SecretFiles, userfile.ExpandHome(file))
	}
}

// Load reads the jobs of File, for a command that has no flags to override them.
func (r *Runner) Load(ctx context.Context) ([]*sheaf.Job, error) {
	r.ConfigureBuilder()
	r.Builder.LinkEnvironments, r.Builder.Local = r.hasShell(), r.On.Local
	r.Builder.InheritsVariables = r.Style.InheritsVariables && r.On.Inherits
	return r.Builder.LoadAll(ctx, r.File, r.Style.ShellDefaults)
}

// Run runs the jobs that the flags select of all those in a file, and returns their outcome. It stores standing jobs instead.
func (r *Runner) Run(ctx context.Context, t target.Target, all []*sheaf.Job) error {
	s := r.newSession(len(all) == 1 && !r.Style.AlwaysPipeline)
	r.UI.OwnsRuns = r.ownsRuns()
	jobs, err := s.layout.selectJobs(all)
	if err != nil {
		return err
	}
	if err := r.adapt(jobs); err != nil {
		return err
	}
	secrets, err := r.readSecrets(jobs)
	if err != nil {
		return err
	}
	state, err := r.openState(jobs)
	if err != nil {
		return err
	}
	if state != nil {
		defer state.Close()
	}
	s.all, s.state, s.pipeline.Jobs = all, state, jobs
	if r.ownsRuns() {
		s.pipeline.Missed = pipeline.AttachKnownFiles(r.Builder, jobs, state)
	} else if r.follows(jobs) {
		s.pipeline.Missed = pipeline.CheckMissedFiles(r.Builder, jobs)
	}
	if err := r.checkVariables(jobs); err != nil {
		return err
	}
	resultDirs := s.resultDirs()
	work := target.Work{Jobs: jobs, State: state, NamesLast: r.Style.NamesLast, OnlyPlans: r.DryRun && s.pipeline.IsSingle,
		Grants: localagent.Grants{Secrets: secrets, Publishes: slices.ContainsFunc(jobs, publishes), ProjectDir: r.Builder.Dir(),
			ResultDirs: resultDirs}}
	if r.DryRun && r.On.Standing { // it stops no earlier runs
		work.State = nil
	}
	if work.Shell, err = r.newShell(all); err != nil {
		return err
	}
	return t.Connect(ctx, work, func(conn target.Connection) error {
		s.attach(conn)
		if err := s.dropEditedOutputs(ctx); err != nil {
			return err
		}
		keeper := upload.NewKeeper(ctx, r.UI, conn.Client())
		defer keeper.Close()
		keeper.Expect(jobs, upload.Screen{ProjectDir: r.Builder.Dir(), ResultDirs: resultDirs, SecretFiles: r.Builder.SecretFiles})
		if !r.DryRun { // a new value would end the reuse of results
			if err := s.registerSecrets(ctx, secrets); err != nil {
				return err
			}
		}
		switch err := s.upload(ctx, keeper); {
		case err != nil:
			return err
		case r.DryRun:
			s.findRenewed(ctx)
			return s.layout.plan(ctx)
		case r.stores(jobs):
			return s.store(ctx)
		}
		return s.execute(ctx)
	})
}

func publishes(job *sheaf.Job) bool { return job.Publish != nil }

// ownsRuns reports whether the runs end with this command.
func (r *Runner) ownsRuns() bool { return r.Style.AlwaysOwnsRuns || !r.On.Standing }

// stores reports whether the cluster keeps the jobs, instead of running them now. If one job of a file stands, all do.
func (r *Runner) stores(jobs []*sheaf.Job) bool { return jobs[0].Stands() && !r.ownsRuns() }

// follows reports whether the command sees the runs end.
func (r *Runner) follows(jobs []*sheaf.Job) bool { return r.ownsRuns() || !r.Detach && !r.stores(jobs) }

// hasShell reports whether tasks behave like commands of the caller's shell.
func (r *Runner) hasShell() bool { return r.Style.ShellDefaults && r.On.Local }
