package command

import (
	"bytes"
	"fmt"
	"os"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

func (e *env) operatorSnapshot() *cobra.Command {
	return grouped("snapshot", "Back up and restore the cluster's state", e.snapshotSave(), e.snapshotInspect(), e.snapshotRestore())
}

func (e *env) snapshotSave() *cobra.Command {
	return &cobra.Command{
		Use: "save FILE", Short: "Save a snapshot of the state to a file", Args: args(1, "one file"),
		Long: "Saves the servers' replicated state: jobs, runs, nodes, secrets (sealed), tokens, settings. It does not include outputs, which are on the clients.\n" +
			"FILE appears only after its digest has been verified.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			var got api.SnapshotInfo
			err = replaceFile(given[0], 0o600, "snapshot", isSnapshot, func(f *os.File) error {
				err := client.SaveSnapshot(c.Context(), f)
				if err == nil {
					got, err = inspectSnapshot(f.Name())
				}
				return err
			})
			if err != nil {
				return err
			}
			return e.printSnapshot(got)
		},
	}
}

// isSnapshot reports whether a file begins like a snapshot.
func isSnapshot(head []byte) bool { return bytes.HasPrefix(head, []byte("sheaf-raft-snapshot ")) }

func (e *env) snapshotInspect() *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Show the contents of a snapshot", Args: args(1, "one file"),
		Long: "Verifies a snapshot file and prints a summary of its contents. This needs no agent.\n\n" + exitHelp,
		RunE: func(_ *cobra.Command, given []string) error {
			got, err := inspectSnapshot(given[0])
			if err != nil {
				return err
			}
			return e.printSnapshot(got)
		},
	}
}

func (e *env) printSnapshot(s api.SnapshotInfo) error {
	if ok, err := e.shaped(s, fmt.Sprint(s.Index)); ok {
		return err
	}
	fmt.Fprintf(e.out, "index    %d\nterm     %d\ntime     %s\ncluster  %s\nregion   %s\nruns     %d\nnodes    %d\nsize     %s\n\n",
		s.Index, s.Term, s.Time.Format(time.RFC3339), s.Cluster, s.Region, s.Runs, s.Nodes, humanize.IBytes(uint64(s.Bytes)))
	rows := [][]string{{"TABLE", "ROWS", "SIZE"}}
	for _, x := range s.Tables {
		rows = append(rows, []string{x.Name, fmt.Sprint(x.Rows), humanize.IBytes(uint64(x.Bytes))})
	}
	return e.table(rows)
}

func (e *env) snapshotRestore() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "restore FILE", Short: "Restore the state from a snapshot", Args: args(1, "one file"),
		Long: "Replaces the state of all servers with a snapshot. Clients end the tasks of runs that are not in it, and keep those runs' results for a week.\n" +
			"The file is verified first: a damaged one changes nothing. The leader saves the old state to server/replaced in its data directory.\n\n" +
			exitHelp,
		RunE: func(c *cobra.Command, given []string) error {
			if _, err := inspectSnapshot(given[0]); err != nil {
				return err
			}
			f, err := os.Open(given[0])
			if err != nil {
				return fmt.Errorf("open the snapshot: %w", err)
			}
			defer f.Close()
			client, err := e.client()
			if err != nil {
				return err
			}
			got, err := client.RestoreSnapshot(c.Context(), f, force)
			if err != nil {
				return err
			}
			if ok, err := e.shaped(got, fmt.Sprint(got.Index)); ok {
				return err
			}
			fmt.Fprintf(e.out, "restored the state of index %d: %d runs, %d nodes\n", got.Index, got.Runs, got.Nodes)
			return nil
		},
	}
	c.Flags().BoolVar(&force, "force", false, "accept a snapshot of another cluster")
	return c
}
