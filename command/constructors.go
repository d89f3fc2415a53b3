package command

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// apiFunc is the body of a command that calls the API. arg is the command's first argument, or "".
type apiFunc func(ctx context.Context, client *api.Client, arg string) error

// newCommand returns a command. use has its name and a word for each argument, in brackets if the argument is optional.
func newCommand(use, short, long string, run func(c *cobra.Command, args []string) error) *cobra.Command {
	_, placeholders, _ := strings.Cut(use, " ")
	return &cobra.Command{Use: use, Short: short, Long: long, Args: expectArgs(placeholders), RunE: run}
}

// apiCommand returns a command that calls the API of the selected region.
func apiCommand(e *env, use, short, long string, run apiFunc) *cobra.Command {
	return newCommand(use, short, long, func(c *cobra.Command, _ []string) error {
		client, err := e.conn.Client()
		if err != nil {
			return err
		}
		return run(c.Context(), client, c.Flags().Arg(0))
	})
}

// partitionCommand returns a command whose argument is JOB/PARTITION, or JOB: then index is -1. It resolves `last`.
func partitionCommand(e *env, use, short, long string,
	run func(ctx context.Context, client *api.Client, run string, index int) error,
) *cobra.Command {
	return newCommand(use, short, long, func(c *cobra.Command, args []string) error {
		name, index, err := connection.ParsePartition(args[0])
		if err != nil {
			return err
		}
		return withRun(c.Context(), e, name, func(ctx context.Context, client *api.Client, id string) error {
			return run(ctx, client, id, index)
		})
	})
}

// runIDCommand returns a command whose argument names a run. It resolves `last`, which is also the default of an optional argument.
func runIDCommand(e *env, use, short, long string, run apiFunc) *cobra.Command {
	return newCommand(use, short, long, func(c *cobra.Command, args []string) error {
		name := "last"
		if len(args) > 0 {
			name = args[0]
		}
		return withRun(c.Context(), e, name, run)
	})
}

// withRun resolves the name of a run, and calls use with a client for the agent that has it. For the last local run, it starts an agent
// on that run's data.
func withRun(ctx context.Context, e *env, name string, use apiFunc) error {
	if last := e.conn.LocalRun(name); last != nil {
		e.conn.Used.Store(true)
		e.ui.OwnsRuns = true
		return localagent.Inspect(ctx, last, localagent.Options{Version: e.version, Log: e.ui.Stderr}, func(client *api.Client) error {
			return use(ctx, client, string(last.Run))
		})
	}
	id, err := e.conn.ResolveRun(name)
	if err != nil {
		return err
	}
	client, err := e.conn.Client()
	if err != nil {
		return err
	}
	err = use(ctx, client, id)
	if isRefused(err) && e.conn.LocalRun("last") != nil {
		refused, _ := errors.AsType[*sheaf.Error](err)
		refused.Hint += "; for the last local run, write `last`, or `last/0` for a partition"
	}
	return err
}

// argumentNames describes arguments in errors, unless "one" and the lower-case placeholder will do.
var argumentNames = map[string]string{
	"":                            "no arguments",
	"JOB":                         "one run",
	"JOB/PARTITION":               "one partition",
	"JOB[/PARTITION]":             "one run or partition",
	"DIR":                         "one directory",
	"ID":                          "one ID",
	"KEY|ID":                      "one key",
	"NAME FILE":                   "a name and a file",
	"JOB... | -filter EXPRESSION": "runs, or -filter",
	"JOB | -filter EXPRESSION":    "one run, or -filter",
	shellNames:                    "one shell: bash, zsh, fish or powershell",
}

// expectArgs checks the number of arguments against the placeholders of a usage line. It ignores alternatives after " | ".
func expectArgs(placeholders string) cobra.PositionalArgs {
	first, _, _ := strings.Cut(placeholders, " | ")
	count := len(strings.Fields(first))
	optional := strings.HasPrefix(first, "[")
	repeated := strings.HasSuffix(first, "...")
	if optional {
		placeholders = strings.Trim(placeholders, "[]")
	}
	expected := cmp.Or(argumentNames[placeholders], "one "+strings.ToLower(placeholders))
	if optional {
		expected = "at most " + expected
	}
	return func(c *cobra.Command, args []string) error {
		if slices.Contains(args, "") { // usually an unset shell variable
			return exit.Usagef("an argument of `%s` is empty\nusage: %s", c.CommandPath(), c.UseLine())
		}
		tooMany := len(args) > count && !repeated
		tooFew := len(args) < count && !optional
		if tooMany || tooFew {
			return exit.Usagef("`%s` takes %s, %d given\nusage: %s", c.CommandPath(), expected, len(args), c.UseLine())
		}
		return nil
	}
}

// newGroup returns a command that only has subcommands.
func newGroup(name, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: name, Short: short, Args: unknownCommand, RunE: missingCommand, SuggestionsMinimumDistance: 2}
	c.AddCommand(commands...)
	return c
}

// unknownCommand reports an unknown command and suggests the one that was probably meant.
func unknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if args[0] == "help" {
		words := slices.Insert(strings.Fields(c.CommandPath()), 1, "help")
		return exit.Usagef("unknown command %q for %q: did you mean `%s`?", args[0], c.CommandPath(),
			phrase.ShellJoin(append(words, args[1:]...)))
	}
	if sub := findInGroups(c, args[0]); sub != nil {
		return exit.Usagef("unknown command %q for %q: did you mean `%s`?", args[0], c.CommandPath(), sub.CommandPath())
	}
	if similar := c.SuggestionsFor(args[0]); len(similar) > 0 {
		return exit.Usagef("unknown command %q for %q: did you mean `%s %s`?", args[0], c.CommandPath(), c.CommandPath(), similar[0])
	}
	return exit.Usagef("unknown command %q for %q: see `%s -help`", args[0], c.CommandPath(), c.CommandPath())
}

// findInGroups finds a command whose group is missing, as in `agent run` and `agent logs`. Commands about jobs take
// precedence.
func findInGroups(root *cobra.Command, name string) *cobra.Command {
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

// missingCommand runs when a group is called without a command: it lists the group's commands and fails.
func missingCommand(c *cobra.Command, _ []string) error {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return exit.Usagef("`%s` needs a command: %s\nsee `%s -help`", c.CommandPath(), strings.Join(names, ", "), c.CommandPath())
}
