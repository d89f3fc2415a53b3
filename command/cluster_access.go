package command

import (
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func clusterExport(ui *output.UI) *cobra.Command {
	return newCommand("export", "Print the saved address, token and CA",
		"Prints ~/.config/sheaf/cluster, for `agent cluster import` on another machine. It may contain a management token.",
		func(*cobra.Command, []string) error {
			saved, err := connection.ReadSavedCluster()
			if err != nil {
				return err
			}
			if saved == nil {
				return exit.Usagef("there is no %s\nrun this on the machine of `agent cluster init`", connection.SavedClusterFile())
			}
			_, err = ui.Stdout.Write(saved.Encode())
			return err
		})
}

func clusterImport(ui *output.UI) *cobra.Command {
	return newCommand("import", "Save the address, token and CA of a cluster",
		"Reads the output of `agent cluster export` from stdin, and saves it for later commands. It replaces no other token.",
		func(*cobra.Command, []string) error {
			content, err := userfile.Read("-", ui.Stdin, connection.MaxSavedBytes)
			if err != nil {
				return exit.Usagef("%v", err)
			}
			imported, err := connection.ParseSavedCluster("stdin", content)
			if err != nil {
				return err
			}
			saved, err := connection.ReadSavedCluster()
			if err != nil {
				return err
			}
			if saved != nil && (saved.Token != imported.Token || !isSameCA(saved.CA, imported.CA)) {
				return exit.Usagef("%s has another token\nmove it aside, or set XDG_CONFIG_HOME to another directory",
					connection.SavedClusterFile())
			}
			return imported.Save()
		})
}
