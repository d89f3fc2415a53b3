package command

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

func (e *env) operatorRaft() *cobra.Command {
	return grouped("raft", "Manage the servers of the raft configuration", e.raftListPeers(), e.raftRemovePeer(), e.raftTransfer(),
		e.raftReset(), e.raftRecover())
}

// contact formats the time since the leader's last contact with a server.
func contact(s api.Server) string {
	if s.Health == nil || s.Health.LastContact < 0 {
		return "-"
	}
	return s.Health.LastContact.String()
}

func soundness(s api.Server) string {
	if s.Health == nil {
		return "-"
	}
	return fmt.Sprint(s.Health.Healthy)
}

var serverHeading = []string{"ID", "NAME", "RPC", "STATE", "VOTER", "ALIVE", "HEALTHY", "LAST CONTACT", "INDEX"}

func serverRow(s api.Server) []string {
	state, index := "follower", "-"
	if s.Leader {
		state = "leader"
	}
	if s.Health != nil {
		index = fmt.Sprint(s.Health.LastIndex)
	}
	return []string{s.ID, s.Name, s.Address, state, fmt.Sprint(s.Voter), fmt.Sprint(s.Alive), soundness(s), contact(s), index}
}

func (e *env) raftListPeers() *cobra.Command {
	return &cobra.Command{
		Use: "list-peers", Short: "List the servers and their state", Args: args(0, "no arguments"),
		Long: "Lists the servers in the raft configuration, and others that gossip knows. With -stale, the connected agent\n" +
			"answers from its own state, even without a leader.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			return list[api.Server]{
				heading: serverHeading,
				read: func(ctx context.Context, client *api.Client) ([]api.Server, error) {
					return client.RaftPeers(ctx, false)
				},
				id:  func(s api.Server) string { return s.ID },
				row: serverRow,
			}.run(c.Context(), e)
		},
	}
}

func (e *env) raftRemovePeer() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "remove-peer ID", Short: "Remove a lost server from the cluster", Args: args(1, "one server's ID"),
		Long: "Removes a server that is permanently gone. To remove a running one, use `agent server leave`.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			return client.RemovePeer(c.Context(), api.RemovePeer{ID: given[0], Force: force})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "remove it even if it is running; the leader may add it again")
	return c
}

func (e *env) raftTransfer() *cobra.Command {
	var id string
	c := &cobra.Command{
		Use: "transfer-leadership", Short: "Transfer leadership to another server", Args: args(0, "no arguments"),
		Long: "Transfers leadership to the given voter, or to the one with the most complete log. Work continues, and clients find the new leader automatically.\n\n" +
			exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			return client.TransferLeadership(c.Context(), id)
		},
	}
	c.Flags().StringVar(&id, "id", "", "the `ID` of the new leader")
	return c
}

func (e *env) raftReset() *cobra.Command {
	var dir string
	var force bool
	c := &cobra.Command{
		Use: "reset", Short: "Reset a server with a damaged store", Args: args(0, "no arguments"),
		Long: "Moves the raft directory of a stopped server aside, and gives the server a new ID in the same cluster. When it starts,\n" +
			"it replaces the old server and gets the state from the leader. The reset fails if no other server has the state.\n\n" +
			exitHelp,
		RunE: func(_ *cobra.Command, _ []string) error {
			dir, err := dataDir(dir)
			if err != nil {
				return err
			}
			moved, err := resetServer(dir, force)
			if err != nil {
				return err
			}
			if ok, err := e.shaped(map[string]string{"moved": moved}, moved); ok {
				return err
			}
			fmt.Fprintln(e.out, "moved to", moved)
			e.hint("start the server now; delete the moved directory once `agent operator raft list-peers` shows the server as a voter")
			return nil
		},
	}
	c.Flags().StringVar(&dir, "data-dir", "", "the agent's data `DIR`, as in its configuration")
	c.Flags().BoolVar(&force, "force", false, "reset it even if no other server is known to have the state")
	return c
}

func (e *env) raftRecover() *cobra.Command {
	var dir string
	var peers []string
	c := &cobra.Command{
		Use: "recover", Short: "Recover a cluster from the remaining servers", Args: args(0, "no arguments"),
		Long: "Recovers a cluster that has permanently lost its quorum. Stop all remaining servers, run this command on each of them with the same -peer flags, and start them.\n" +
			"All entries in their logs then count as committed; entries that only the lost servers had are lost. Each server's ID and address are in\n" +
			"server/raft/servers.json in its data directory.\n\n" +
			"    agent operator raft recover -data-dir /var/lib/sheaf -peer ID1=10.0.0.1:7611 -peer ID2=10.0.0.2:7611\n\n" + exitHelp,
		RunE: func(_ *cobra.Command, _ []string) error {
			dir, err := dataDir(dir)
			if err != nil {
				return err
			}
			list := map[string]string{}
			for _, p := range peers {
				id, address, ok := strings.Cut(p, "=")
				if !ok || id == "" || address == "" {
					return usage("-peer %q: write it as ID=HOST:PORT", p)
				}
				if list[id] != "" {
					return usage("-peer %q: this ID is given twice", p)
				}
				list[id] = address
			}
			if len(list) == 0 {
				return usage("list every remaining server: -peer ID=HOST:PORT")
			}
			log, err := logger(e.err, "warn")
			if err != nil {
				return err
			}
			index, err := recoverServer(dir, list, log)
			if err != nil {
				return err
			}
			if ok, err := e.shaped(map[string]uint64{"index": index}, fmt.Sprint(index)); ok {
				return err
			}
			fmt.Fprintln(e.out, "recovered at index", index)
			e.hint("run the same command on the other servers in the list, then start all of them")
			return nil
		},
	}
	c.Flags().StringVar(&dir, "data-dir", "", "the agent's data `DIR`, as in its configuration")
	c.Flags().StringArrayVar(&peers, "peer", nil,
		"a remaining server, as `ID=HOST:PORT` with its RPC port; repeat it for each one, including this server")
	return c
}

func dataDir(dir string) (string, error) {
	if dir == "" {
		return "", usage("-data-dir is missing: set it to the data_dir of the agent's configuration")
	}
	abs, err := filepath.Abs(dir)
	if err != nil {
		return "", usage("-data-dir %q: %v", dir, err)
	}
	return abs, nil
}
