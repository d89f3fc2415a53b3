package command

import (
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/gossip"
)

func gossipKeygen(ui *output.UI) *cobra.Command {
	return newCommand("keygen", "Create a gossip encryption key", "Prints a new key for the gossip block of every agent's configuration.",
		func(*cobra.Command, []string) error {
			ui.Println(gossip.NewKey())
			return nil
		})
}
