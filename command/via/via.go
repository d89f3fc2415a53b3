// Package via implements -via: a command runs on a host, in a mirror of the working directory. DESIGN.md describes how.
package via

import (
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	flagName   = "via"
	binaryFlag = "agent-binary"

	// editsFlag says what happens to edits while another command runs in the mirror.
	editsFlag = "edits"
	sendEdits = "send"
	skipEdits = "skip"
)

// Flag adds -via to commands.
type Flag struct {
	ui       *output.UI
	linger   func()
	isOnHost bool
}

// NewFlag returns the flag of this process. It calls linger if a command must not be cut short after Ctrl-C.
func NewFlag(ui *output.UI, linger func()) *Flag {
	f := &Flag{ui: ui, linger: linger}
	f.isOnHost, ui.Relayed = host.TakeRelay()
	return f
}

// HostCommand returns the hidden command of the host's side.
func (f *Flag) HostCommand() *cobra.Command { return host.NewCommand(f.linger) }

// Forwards reports whether a command runs on a host instead, which then also checks its flags.
func (f *Flag) Forwards(c *cobra.Command) bool { return !f.isOnHost && c.Flags().Changed(flagName) }

// Run adds the flag to `agent run`.
func (f *Flag) Run(c *cobra.Command) *cobra.Command {
	here := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := f.checkSystem(c, runtime.GOOS); err != nil {
			return err
		}
		if c.Flags().Changed(editsFlag) {
			ignored.NoVia.WarnOf(f.ui, "-"+editsFlag)
		}
		return here(c, args)
	}
	c.Flags().String(editsFlag, "", "with -via, while another command runs there: the `ACTION` for your edits, send or skip")
	return f.add(c, "run the command on this `HOST`, in a mirror of your directory; also [USER@]HOST[:PORT][:/DIR]", (*command).run)
}

// Attach adds the flag to `agent job attach`.
func (f *Flag) Attach(c *cobra.Command) *cobra.Command {
	return f.add(c, "follow a run of agent run -via `HOST`, and fetch its files", (*command).attach)
}

// Query adds the flag to a command of `agent job` that leaves no files.
func (f *Flag) Query(c *cobra.Command) *cobra.Command {
	return f.add(c, "ask this `HOST`, for the runs of agent run -via", (*command).query)
}

func (f *Flag) add(c *cobra.Command, usage string, action func(*command) error) *cobra.Command {
	destination := c.Flags().String(flagName, "", usage)
	if c.Flag(binaryFlag) == nil {
		c.Flags().StringArray(binaryFlag, nil, "with -via: the agent's `FILE` for a host of another architecture")
		c.PostRun = func(c *cobra.Command, _ []string) {
			if !c.Flags().Changed(flagName) {
				ignored.NoVia.Warn(f.ui, c.Flags())
			}
		}
	}
	here := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if f.isOnHost {
			f.addToHints(*destination)
		}
		if !f.Forwards(c) {
			return here(c, args)
		}
		f.linger()
		cmd, err := newCommand(f.ui, c, *destination)
		if err != nil {
			return err
		}
		defer cmd.close()
		return action(cmd)
	}
	return c
}

// hintedCommand matches the commands that take the flag, but do not quote the user's line.
var hintedCommand = lazy.Regexp(`agent job (attach|list|logs|status|stop|wait)\b`)

// addToHints makes the commands that the host suggests work on the user's machine.
func (f *Flag) addToHints(destination string) {
	rewrite := f.ui.Rewriter
	f.ui.Rewriter = func(message string) string {
		return hintedCommand.ReplaceAllStringFunc(rewrite(message), func(command string) string {
			return command + " -" + flagName + " " + phrase.ShellQuote(destination)
		})
	}
}

// checkSystem rejects a run whose tasks or servers would be on this machine, unless that runs Linux.
func (f *Flag) checkSystem(c *cobra.Command, system string) error {
	on := c.Flag("on").Value.String()
	if system == "linux" || on == "cluster" || c.Flags().Changed("dry-run") || c.Flags().Changed("feed") {
		return nil
	}
	name, line := "HOST", parseLine(c, f.ui.Args)
	if hosts, ok := strings.CutPrefix(on, "ssh:"); ok && !strings.Contains(hosts, ",") {
		name, line = hosts, line.without("on")
	}
	words := line.words()
	words = slices.Insert(words, slices.Index(words, c.Name())+1, "-"+flagName, name)
	hint := "run it on a machine with Linux that you can log in to:\n  agent " + phrase.Escape(output.Retype(words))
	if system == "windows" {
		hint += "\nor use the program for Linux in WSL 2"
	}
	return exit.Usagef("this system cannot run tasks, and cannot drive -on ssh: or -on slurm\n%s", hint)
}

// redirects returns the files that this process prints to.
func redirects(ui *output.UI) []os.FileInfo {
	return filter(statStreams(ui), func(info os.FileInfo) bool { return info.Mode().IsRegular() })
}

func statStreams(ui *output.UI) (files []os.FileInfo) {
	for _, stream := range []any{ui.Stdout, ui.Stderr} {
		if f, ok := stream.(*os.File); ok {
			if info, err := f.Stat(); err == nil {
				files = append(files, info)
			}
		}
	}
	return files
}

// printsToPipe reports whether stdout or stderr is a pipe.
func printsToPipe(ui *output.UI) bool {
	return slices.ContainsFunc(statStreams(ui), func(info os.FileInfo) bool { return info.Mode()&os.ModeNamedPipe != 0 })
}
