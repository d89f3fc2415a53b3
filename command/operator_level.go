package command

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

func operatorLevel(e *env) *cobra.Command {
	return apiCommand(e, "level", "Show the level of the log's format, and the agents that hold it back",
		"Prints the level of the log's format. New features need a higher level, which the leader sets as soon as all servers "+
			"and ready clients support it.\n"+
			"Until then every server can be rolled back to its earlier version; afterwards earlier versions reject its data directory.",
		func(ctx context.Context, client *api.Client, _ string) error {
			levels, err := client.Levels(ctx)
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(levels, fmt.Sprint(levels.Level)); ok {
				return err
			}
			e.ui.Printf("level   %d\nnewest  %d\n", levels.Level, levels.Newest)
			if len(levels.Waits)+len(levels.Clients) == 0 {
				return nil
			}
			rows := [][]string{{"AGENT", "VERSION", "SUPPORTS", "REASON"}}
			for _, server := range levels.Waits {
				rows = append(rows, []string{cmp.Or(server.Name, server.ID), server.Version, fmt.Sprint(server.Supports), server.Reason})
			}
			for _, c := range levels.Clients {
				rows = append(rows, []string{c.Name, c.Version, fmt.Sprint(c.Supports), "upgrade this client, or stop it"})
			}
			e.ui.Println()
			return e.ui.Table(rows)
		})
}
