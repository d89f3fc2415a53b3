package command

import (
	"fmt"

	"github.com/spf13/cobra"
)

func (e *env) operatorLevel() *cobra.Command {
	return &cobra.Command{
		Use: "level", Short: "Show the level of the log's format, and the servers that hold it back", Args: args(0, "no arguments"),
		Long: "Prints the level of the log's format. New features need a higher level, which the leader sets as soon as all servers support it.\n" +
			"Until then every server can go back to its earlier version; afterwards earlier versions refuse its data directory.\n\n" +
			exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			l, err := client.Levels(c.Context())
			if err != nil {
				return err
			}
			if ok, err := e.shaped(l, fmt.Sprint(l.Level)); ok {
				return err
			}
			fmt.Fprintf(e.out, "level   %d\nnewest  %d\n", l.Level, l.Newest)
			if len(l.Waits) == 0 {
				return nil
			}
			rows := [][]string{{"SERVER", "VERSION", "SUPPORTS", "REASON"}}
			for _, w := range l.Waits {
				name := w.Name
				if name == "" {
					name = w.ID
				}
				rows = append(rows, []string{name, w.Version, fmt.Sprint(w.Supports), w.Reason})
			}
			fmt.Fprintln(e.out)
			return e.table(rows)
		},
	}
}
