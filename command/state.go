package command

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
)

func stateList(ui *output.UI) *cobra.Command {
	return newCommand("list", "List the commands whose finished work is remembered",
		"Lists the state that commands, pipelines and Python keep on this machine, the last used first.",
		func(*cobra.Command, []string) error {
			list := ui.NewList("ID", "SIZE", "USED", "DIRECTORY", "OUTPUT", "COMMAND")
			for _, s := range statedir.List() {
				err := list.Add(s, s.ID, s.ID, phrase.Bytes(s.Bytes), s.Used.Format(time.DateOnly), cmp.Or(s.Dir, "-"), cmp.Or(s.Out, "-"),
					cmp.Or(s.Command, "-"))
				if err != nil {
					return err
				}
			}
			return list.End("no command has kept state")
		})
}

func stateRemove() *cobra.Command {
	return newCommand("remove ID", "Forget the finished work of a command",
		"Removes a state of `agent state list`. Files in -o stay, but the next -resume runs all items again, "+
			"also those that their tasks have already edited.",
		func(_ *cobra.Command, args []string) error { return statedir.Remove(args[0]) })
}

func stateMove() *cobra.Command {
	return newCommand("move OLD", "Take over the finished work of a directory that has moved here",
		"Gives the state of the directory OLD, and of those below it, to the working directory. State follows most renames by itself. "+
			"Run this after a move to another disk, on NFS or Windows, or if only 0.5.0 has run there.",
		func(_ *cobra.Command, args []string) error { return statedir.Move(args[0]) })
}
