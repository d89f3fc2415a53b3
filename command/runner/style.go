package runner

import "github.com/sheaf-run/agent/command/term/exit"

// Style is how a command runs a jobspec.
type Style struct {
	// ShellDefaults gives jobs reuse, one attempt and one core, and makes tasks on this machine behave like commands of the caller's shell.
	ShellDefaults bool
	// InheritsVariables gives tasks the caller's variables. Otherwise they get only its PATH, and that only where its files are.
	InheritsVariables bool
	// AlwaysPipeline writes JOB/OUTPUT below -o, and prints a line for each job, also if the file has only one.
	AlwaysPipeline bool
	// AlwaysOwnsRuns ends the runs with the command also on a standing cluster.
	AlwaysOwnsRuns bool
	// InterruptCode is the exit code after Ctrl-C has stopped the runs. With WritesUnfinished, -o then gets what they have finished.
	InterruptCode    int
	WritesUnfinished bool
	// NamesLast lets `last` refer to a run whose cluster has ended with the command.
	NamesLast bool
	// StateKey separates the stored runs of the styles. Their tasks get other variables, so neither can reuse the outputs of the other, and
	// each would delete them as superseded.
	StateKey []string
}

var (
	// JobRun is the style of `agent job run`.
	JobRun = Style{
		InterruptCode:    exit.Cancelled,
		WritesUnfinished: true,
		StateKey:         []string{"job run"},
	}
	// Shell is the style of `agent run FILE`.
	Shell = Style{
		ShellDefaults:     true,
		InheritsVariables: true,
		AlwaysPipeline:    true,
		AlwaysOwnsRuns:    true,
		InterruptCode:     exit.Interrupted,
		NamesLast:         true,
	}
)
