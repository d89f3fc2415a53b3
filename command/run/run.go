// Package run implements `agent run`: a command on many items, with the defaults of a shell.
//
// Data flows one way. The flags select the items (package items), the command gets their values (package cmdline), and a plan divides
// them among the partitions of an ordinary job. A target runs the job, and reports each partition as it ends. Its {out} is then
// committed (package outdir), and its output is printed in order. A summary follows once the target has stopped all tasks.
package run

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/connection"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/command/run/pieces"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// AgentFunc runs a local agent for a job while use runs.
type AgentFunc func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error

// Runner is one invocation of `agent run`. Set the exported fields, bind the flags, and call Run once they are parsed.
type Runner struct {
	UI        *output.UI
	Builder   *flagjob.Builder
	WithAgent AgentFunc
	Conn      *connection.Settings
	Submit    SubmitFunc
	// Linger lets the command take as long as it needs after Ctrl-C, to stop a remote run and fetch what has finished.
	Linger func(context.Context) (done func())

	itemFlags    itemFlags
	pieceFlags   pieceFlags
	taskFlags    taskFlags
	failureFlags failureFlags
	outputFlags  outputFlags
	resumeFlags  resumeFlags
	setupFlags   setupFlags
	workerFlags  workerFlags
	remoteFlags  remoteFlags
	fileFlags    fileFlags

	// The steps of Run set these, in this order.
	target      target
	state       *statedir.Dir    // of the command; nil if the run cannot be resumed
	journal     *journal.Journal // likewise
	fromStdin   bool             // the items are read from stdin
	list        *items.List
	pieces      *pieces.Set // nil unless the items are pieces of local files
	command     *cmdline.Command
	plan        *items.Plan      // the job's partitions; nil for a staged list
	traced      bool             // see wantsTrace
	out         *outdir.Dir      // nil without -o
	checkpoints localCheckpoints // empty unless they are kept on this machine
	anySaved    func() bool      // whether an attempt of this run may have saved a checkpoint; nil if that is unknown

	lateWarnings []string // those of the run after its stopped tasks have exited, if that was awaited
	leavesOut    bool     // the run has become an orphan, whose {out} the next one commits
	emptyOuts    emptyOuts
	hiddenPath   *hiddenPath
	findURLs     urlFinder // set when the job is submitted
}

// Bind adds the flags.
func (r *Runner) Bind(flags *pflag.FlagSet) {
	r.itemFlags.bind(flags)
	r.pieceFlags.bind(flags)
	r.taskFlags.bind(flags)
	r.workerFlags.bind(flags)
	r.failureFlags.bind(flags)
	r.outputFlags.bind(flags)
	r.resumeFlags.bind(flags)
	r.remoteFlags.bind(flags)
	r.setupFlags.bind(flags)
}

// Run runs the command after "--" on the items before it, or else the jobs of a file.
func (r *Runner) Run(c *cobra.Command, args []string) error {
	if r.outputFlags.page {
		return r.explainLowSpace(r.runWithPage(c, args))
	}
	return r.explainLowSpace(r.run(c, args))
}

func (r *Runner) run(c *cobra.Command, args []string) error {
	ctx, dash := c.Context(), c.ArgsLenAtDash()
	if dash < 0 && len(args) == 1 && isJobspec(args[0]) {
		return r.runFile(c, args[0])
	}
	r.UI.WarnIgnored(c, "without a jobspec", fileOnlyFlags...)
	if err := checkParallelSyntax(c.CommandPath(), args[max(dash, 0):]); err != nil {
		return err
	}
	if dash < 0 || dash == len(args) {
		return exit.Usagef("`%s` needs -- and a command\nas in: %[1]s '*.log' -- gzip {}", c.CommandPath())
	}
	err := r.checkFlags(c.Flags())
	if err == nil && r.workerFlags.feed {
		err = checkFeedFlags(c.Flags(), args[:dash])
	}
	if err != nil {
		return err
	}
	if err := r.loadSetup(c.Flags(), args[dash:]); err != nil {
		return err
	}
	// The size of pieces depends on the target.
	if !r.outputFlags.dryRun {
		if err := r.target.open(ctx); err != nil {
			return err
		}
		defer r.target.close()
	}
	if r.workerFlags.feed {
		r.warnIgnoredRemote(c)
		return r.runFeed(ctx, args[dash:])
	}
	defer r.closeJournal()
	defer r.closePieces()
	defer r.warnKeptOuts()
	if r.list, err = r.listItems(ctx, args[:dash], args[dash:]); err != nil {
		return err
	}
	if r.command, err = cmdline.Parse(args[dash:], r.list,
		cmdline.Options{Worker: r.workerFlags.enabled, Pipe: r.pieceFlags.pipe, Env: r.taskFlags.env}); err != nil {
		return err
	}
	r.UI.Warn(r.command.Warnings()...)
	r.noteUnsetVariables()
	r.noteSingleRun()
	r.warnIgnored(c)
	r.warnFilesTakenAsFlags(args[:dash])
	if r.outputFlags.dryRun {
		if err := r.planItems(); err != nil {
			return err
		}
		r.warnAppendedOuts()
		r.printReasons()
		return r.printCommands()
	}
	defer r.warnUnreadStdin()
	return r.execute(ctx)
}

func (r *Runner) checkFlags(flags *pflag.FlagSet) (err error) {
	if r.target, err = r.newTarget(); err != nil {
		return err
	}
	return errors.Join(r.itemFlags.check(flags, r.pieceFlags.isSet()), r.pieceFlags.check(flags, &r.itemFlags),
		r.taskFlags.check(r.UI, flags), r.failureFlags.check(flags), r.resumeFlags.check(), r.checkRemoteFlags())
}

// once reports whether there are no items, so that the command runs once.
func (r *Runner) once() bool { return r.list.Kind == items.None }

// warnIgnored warns about flags that have no effect on these items.
func (r *Runner) warnIgnored(c *cobra.Command) {
	if r.warnIgnoredRemote(c); !r.remoteFlags.detach {
		r.UI.WarnIgnored(c, "with `agent run`, which prints the output of its tasks", "json", "t")
	}
	if r.once() {
		r.UI.WarnIgnored(c, "without items: the command runs once", "j", "tolerate", "stop-after", "unordered", "tag")
		if !r.setupFlags.isSet() && !r.uploadsFiles() { // it may name the installer
			r.UI.WarnIgnored(c, "without items: the command runs once", "with", "ignore")
		}
	}
	if !r.fromStdin && r.itemFlags.rows == "" {
		r.UI.WarnIgnored(c, "unless the items come from stdin or -rows", "0")
	}
}

// execute plans and runs the partitions, and returns the outcome.
func (r *Runner) execute(ctx context.Context) (err error) {
	if err := r.checkProgram(); err != nil {
		return err
	}
	if err := r.openOutDir(); err != nil {
		return err
	}
	defer r.closeOutDir()
	defer r.guardReplaced()()
	if r.remoteFlags.detach {
		r.closeJournal()
	}
	if err := r.planItems(); err != nil {
		return err
	}
	if err := r.recordItems(); err != nil {
		return err
	}
	r.warnAppendedOuts()
	c := r.newCollector()
	r.locateOut()
	if err := c.reviseCheckpoints(); err != nil {
		return err
	}
	if r.plan == nil || r.plan.Len() > 0 {
		var job *sheaf.Job
		if job, err = r.buildJob(ctx); err != nil {
			return err
		}
		r.applySetup(job)
		err = r.target.run(ctx, job, c.follow)
	}
	if r.remoteFlags.detach {
		return err
	}
	c.endReplay(ctx)
	r.warnStalePieces()
	c.warnEmptyOuts()
	c.warnHiddenPath()
	return c.finish(ctx, err)
}
