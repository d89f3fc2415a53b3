// Package command implements the command line, with one file per command. Commands use the cluster only through the
// HTTP API; start.go starts agents.
//
// Results go to stdout, progress and hints to stderr. Exit codes are defined in exit.go.
package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// env is shared by all commands: the streams, the output format, and the agent to connect to.
type env struct {
	version string
	in      io.Reader
	out     io.Writer // results
	err     io.Writer // progress and hints

	json     bool
	quiet    bool
	template string
	noColor  bool
	connect  api.Config // set by flags, which override the environment

	commands  *cobra.Command // the root
	ephemeral bool           // the agent ends with this command, so later commands cannot reach its runs
	// local opens an output file that an agent in this process keeps, and that nobody needs after this command; nil if
	// there is no such agent.
	local func(run sheaf.RunID, partition int, attempt uint32, output, path string) (*os.File, error)
	// untune, if not nil, undoes the tuning of this process for short programs. Call it before moving much data.
	untune func()

	hostsAgent atomic.Bool      // an agent runs in this process
	dialect    dialect.Settings // of -separator and -quotes, for the table that a jobspec names

	jobspec *jobspec.Source // that was loaded; nil for a job from flags

	printsOutput bool // of the run's tasks

	// These record which kinds of global flags had an effect.
	usedCluster, usedNamespace, usedFormat bool
	idleFlags                              []string // already reported

	lying  []string // files on this machine that the job's arguments name, but that do not travel with it
	advice []string // for a failed job, about its command
}

// Main runs the command in args and returns its exit code. The version may be empty if the linker set none.
func Main(version string, args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	info, _ := debug.ReadBuildInfo()
	e := &env{version: programVersion(version, info), in: os.Stdin, out: os.Stdout, err: os.Stderr}
	root := e.root()
	root.SetArgs(normalizeArgs(root, args))
	root.SetOut(completions(args, e.out))
	root.SetErr(e.err)
	err := e.execute(ctx, root)
	if err == nil {
		return ExitDone
	}
	code := exitCode(err)
	var silent *outcome
	if !errors.As(err, &silent) || silent.Error() != "" {
		fmt.Fprintln(e.err, e.describe(err))
	}
	return code
}

func (e *env) root() *cobra.Command {
	root := &cobra.Command{
		Use: "agent", Short: "Run data-parallel batch work on many machines",
		Long:          "Sheaf splits files into partitions, runs a program on each, and merges the outputs.\n\n" + exitHelp,
		SilenceErrors: true, SilenceUsage: true, Args: noArgs,
		SuggestionsMinimumDistance: 2, PersistentPreRunE: expandHome,
	}
	version := root.Flags().Bool("version", false, "show the version of this program")
	root.RunE = func(c *cobra.Command, given []string) error {
		if *version {
			return e.showVersion()
		}
		return group(c, given)
	}
	e.commands = root
	root.CompletionOptions.DisableDefaultCmd = true
	root.SetHelpCommand(e.helpCommand())
	root.SetUsageTemplate(oneDashUsage(root.UsageTemplate()))
	flags := root.PersistentFlags()
	flags.BoolVar(&e.json, "json", false, "print JSON")
	flags.BoolVar(&e.quiet, "q", false, "print IDs only")
	flags.StringVar(&e.template, "t", "", "print through a Go `TEMPLATE` over the JSON form")
	flags.BoolVar(&e.noColor, "no-color", os.Getenv("NO_COLOR") != "", "disable colours")
	e.connection(flags)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if given := c.Flags().Args(); !c.HasParent() && len(given) > 0 {
			return noArgs(c, given) // the flag belongs to the mistyped command
		}
		return usage("%s\nsee `%s -help`", flagError(err), c.CommandPath())
	})
	root.AddCommand(
		e.devCommand(), e.startCommand(), e.fmtCommand(), e.versionCommand(), e.completionCommand(), e.manualCommand(), e.eventsCommand(),
		e.monitorCommand(), e.topCommand(),
		grouped("job", "Manage jobs and their runs", e.jobInit(), e.jobValidate(), e.jobPlan(), e.jobRun(), e.jobStatus(), e.jobList(),
			e.jobInspect(),
			e.jobStop(), e.jobHold(), e.jobRelease(), e.jobUpdate(), e.jobDelete(), e.jobRetry(), e.jobWait(), e.jobResults(), e.jobLogs(),
			e.jobExplain(), e.jobHistory(), e.jobTimeline(), e.jobGraph(), e.jobConvert()),
		grouped("partition", "Inspect the partitions of a run", e.partitionList(), e.partitionStatus()),
		grouped("eval", "Inspect evaluations", e.evalList()),
		grouped("input", "Preview and pack inputs", e.inputPreview(), e.inputPack()),
		grouped("node", "Manage clients", e.nodeList(), e.nodeStatus(), e.nodeDrain(), e.nodeEligibility(), e.nodePurge(), e.nodeAdopt()),
		grouped("region", "Manage the regions of the federation", e.regionList(), e.regionAccept(), e.regionRemove()),
		grouped("server", "Manage servers", e.serverMembers(), e.serverLeave()),
		grouped("standing", "Manage jobs that the cluster runs on a schedule or when data change", e.standingList(), e.standingStatus(),
			e.standingStart(), e.standingPause(), e.standingResume(), e.standingDelete()),
		grouped("secret", "Manage the secrets that tasks use", e.secretPut(), e.secretList(), e.secretDelete(), e.secretKeygen(),
			e.secretReseal()),
		grouped("namespace", "Manage namespaces", e.namespaceList(), e.namespaceApply(), e.namespaceDelete()),
		e.aclCommand(),
		grouped("tls", "Create and inspect certificates", e.tlsInit(), e.tlsCert(), e.tlsShow()),
		grouped("gossip", "Create gossip encryption keys", e.gossipKeygen()),
		grouped("operator", "Maintain the cluster", e.operatorRaft(), e.operatorAutopilot(), e.operatorLevel(), e.operatorSnapshot(),
			e.operatorKeyring(), e.operatorDebug()),
	)
	e.reportIdleFlags(root)
	return root
}

func grouped(name, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: name, Short: short, Args: noArgs, RunE: group, SuggestionsMinimumDistance: 2}
	c.AddCommand(commands...)
	return c
}

// noArgs reports an unknown command and suggests the one that was probably meant.
func noArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if sub := inGroup(c, args[0]); sub != nil {
		return usage("unknown command %q for %q: did you mean `%s`?", args[0], c.CommandPath(), sub.CommandPath())
	}
	if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		return usage("unknown command %q for %q: did you mean `%s %s`?", args[0], c.CommandPath(), c.CommandPath(), near[0])
	}
	return usage("unknown command %q for %q: see `%s -help`", args[0], c.CommandPath(), c.CommandPath())
}

// inGroup finds a command whose group is missing, as in `agent run` and `agent logs`. Commands about jobs take
// precedence.
func inGroup(root *cobra.Command, name string) *cobra.Command {
	var found *cobra.Command
	for _, group := range root.Commands() {
		for _, sub := range group.Commands() {
			if sub.Name() == name && (found == nil || group.Name() == "job") {
				found = sub
			}
		}
	}
	return found
}

// group runs when a group is called without a command: it lists the group's commands and fails.
func group(c *cobra.Command, _ []string) error {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return usage("`%s` needs a command: %s\nsee `%s -help`", c.CommandPath(), strings.Join(names, ", "), c.CommandPath())
}

// args requires exactly n arguments.
func args(n int, what string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		if len(given) != n {
			return usage("`%s` takes %s, %d given\nusage: %s", c.CommandPath(), what, len(given), c.UseLine())
		}
		return nil
	}
}

// atMostOne accepts one argument or none.
func atMostOne(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		if len(given) > 1 {
			return usage("`%s` takes at most %s, %d given\nusage: %s", c.CommandPath(), what, len(given), c.UseLine())
		}
		return nil
	}
}
