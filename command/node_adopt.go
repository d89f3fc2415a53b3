package command

import (
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/output"
)

func nodeAdopt(ui *output.UI) *cobra.Command {
	var dir string
	c := newCommand("adopt", "Replace a lost node with a copy of its data directory",
		"Lets an agent with a copied data directory, from a clone or a backup, replace the original node. Without this, the servers "+
			"reject such a client.\n"+
			"If the other machine is permanently gone, stop this agent, run this command, and start the agent again.\n"+
			"It then reports which outputs are missing from the copy, and `agent job retry -lost` recreates them.\n\n"+
			"    agent node adopt -data-dir /var/lib/sheaf",
		func(_ *cobra.Command, _ []string) error {
			dir, err := absDataDir(dir)
			if err != nil {
				return err
			}
			id, err := adoptNode(dir)
			if err != nil {
				return err
			}
			if ok, err := ui.Encode(map[string]string{"node": string(id)}, string(id)); ok {
				return err
			}
			ui.Println("adopted as node", id)
			ui.Hintf("make sure that the other agent never starts again, then start this one")
			return nil
		})
	c.Flags().StringVar(&dir, "data-dir", "", "the agent's data `DIR`, as in its configuration")
	return c
}
