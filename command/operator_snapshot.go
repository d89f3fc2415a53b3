package command

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func snapshotSave(e *env) *cobra.Command {
	return apiCommand(e, "save FILE", "Save a snapshot of the state to a file",
		"Saves the servers' replicated state: jobs, runs, nodes, secrets (sealed), tokens, settings. It does not include outputs, "+
			"which are on the clients.\n"+
			"FILE appears only after its digest has been verified.",
		func(ctx context.Context, client *api.Client, file string) error {
			var info api.SnapshotInfo
			var readErr error
			err := userfile.Replace(file, 0o600, "snapshot", isSnapshot, func(f *os.File) error {
				if err := client.SaveSnapshot(ctx, f); err != nil {
					return err
				}
				if info, readErr = inspectSnapshot(f.Name()); info.Bytes == 0 { // otherwise its checksum is right
					return readErr
				}
				return nil
			})
			if err != nil {
				return err
			}
			if readErr != nil {
				e.ui.Notef("saved %q with a correct checksum; to see its contents, use the version of the servers", file)
				_, err := e.ui.Encode(info, fmt.Sprint(info.Index))
				return err
			}
			return printSnapshot(e.ui, info)
		})
}

// isSnapshot reports whether a file begins like a snapshot.
func isSnapshot(head []byte) bool { return bytes.HasPrefix(head, []byte("sheaf-raft-snapshot ")) }

func snapshotInspect(ui *output.UI) *cobra.Command {
	return newCommand("inspect FILE", "Show the contents of a snapshot",
		"Verifies a snapshot file and prints a summary of its contents. This needs no agent.",
		func(_ *cobra.Command, args []string) error {
			info, err := inspectSnapshot(args[0])
			if err != nil {
				return err
			}
			return printSnapshot(ui, info)
		})
}

func printSnapshot(ui *output.UI, s api.SnapshotInfo) error {
	if ok, err := ui.Encode(s, fmt.Sprint(s.Index)); ok {
		return err
	}
	ui.Printf("index    %d\nterm     %d\ntime     %s\ncluster  %s\nregion   %s\nruns     %d\nnodes    %d\nsize     %s\n\n",
		s.Index, s.Term, s.Time.Format(time.RFC3339), s.Cluster, s.Region, s.Runs, s.Nodes, phrase.Bytes(s.Bytes))
	rows := [][]string{{"TABLE", "ROWS", "SIZE"}}
	for _, table := range s.Tables {
		rows = append(rows, []string{table.Name, fmt.Sprint(table.Rows), phrase.Bytes(table.Bytes)})
	}
	return ui.Table(rows)
}

func snapshotRestore(e *env) *cobra.Command {
	var force bool
	c := apiCommand(e, "restore FILE", "Restore the state from a snapshot",
		"Replaces the state of all servers with a snapshot. Clients stop the tasks of runs that are not in it, and keep those runs' "+
			"results for a week.\n"+
			"The file is verified first: a corrupt one changes nothing. The leader saves the old state to server/replaced in its "+
			"data directory.",
		func(ctx context.Context, client *api.Client, file string) error {
			if _, err := inspectSnapshot(file); err != nil {
				return err
			}
			f, err := os.Open(file)
			if err != nil {
				return fmt.Errorf("open the snapshot: %w", err)
			}
			defer f.Close()
			info, err := client.RestoreSnapshot(ctx, f, force)
			if err != nil {
				return err
			}
			if info.Rollback != nil {
				for _, warning := range info.Rollback.Warnings {
					e.ui.Warn(warning)
				}
			}
			return e.ui.Resultf(info, fmt.Sprint(info.Index), "restored the state of index %d: %d runs, %d nodes",
				info.Index, info.Runs, info.Nodes)
		})
	c.Flags().BoolVar(&force, "force", false, "accept a snapshot of another cluster")
	return c
}
