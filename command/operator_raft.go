package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/hostpath"
)

var serverHeader = []string{"ID", "NAME", "RPC", "STATE", "VOTER", "ALIVE", "HEALTHY", "LAST CONTACT", "INDEX"}

func serverRow(s api.Server) []string {
	state, healthy, lastContact, index := "follower", "-", "-", "-"
	if s.Leader {
		state = "leader"
	}
	if h := s.Health; h != nil {
		healthy, index = fmt.Sprint(h.Healthy), fmt.Sprint(h.LastIndex)
		if h.LastContact >= 0 {
			lastContact = h.LastContact.String()
		}
	}
	return []string{s.ID, s.Name, s.Address, state, fmt.Sprint(s.Voter), fmt.Sprint(s.Alive), healthy, lastContact, index}
}

func raftListPeers(e *env) *cobra.Command {
	return list[api.Server]{
		fetch: func(client *api.Client, ctx context.Context, _ api.Read) ([]api.Server, api.Meta, error) {
			peers, err := client.RaftPeers(ctx, false)
			return peers, api.Meta{}, err
		},
		header:  serverHeader,
		row:     serverRow,
		id:      func(s api.Server) string { return s.ID },
		unpaged: true,
	}.command(e, "list-peers", "List the servers and their state",
		"Lists the servers in the raft configuration, and others that gossip knows. With -stale, the connected agent\n"+
			"responds from its own state, even without a leader. With ACLs, it must have had a leader since it started.")
}

func raftRemovePeer(e *env) *cobra.Command {
	var force bool
	c := apiCommand(e, "remove-peer ID", "Remove a lost server from the cluster",
		"Removes a server that is permanently gone. To remove a running one, use `agent server leave`.",
		func(ctx context.Context, client *api.Client, id string) error {
			return client.RemovePeer(ctx, api.RemovePeer{ID: id, Force: force})
		})
	c.Flags().BoolVar(&force, "force", false, "remove it even if it is running; the leader may add it again")
	return c
}

func raftTransfer(e *env) *cobra.Command {
	var id string
	c := apiCommand(e, "transfer-leadership", "Transfer leadership to another server",
		"Transfers leadership to the given voter, or to the one with the most complete log. Work continues, and clients find the "+
			"new leader automatically.",
		func(ctx context.Context, client *api.Client, _ string) error {
			return client.TransferLeadership(ctx, id)
		})
	c.Flags().StringVar(&id, "id", "", "the `ID` of the new leader")
	return c
}

func raftReset(ui *output.UI) *cobra.Command {
	var dir string
	var force bool
	c := newCommand("reset", "Reset a server with a corrupt store",
		"Moves the raft directory of a stopped server aside, and gives the server a new ID in the same cluster. When it starts,\n"+
			"it replaces the old server and gets the state from the leader. The reset fails if no other server has the state.",
		func(_ *cobra.Command, _ []string) error {
			dir, err := absDataDir(dir)
			if err != nil {
				return err
			}
			newPath, err := resetServer(dir, force)
			if err != nil {
				return err
			}
			if ok, err := ui.Encode(map[string]string{"moved": newPath}, newPath); ok {
				return err
			}
			ui.Println("moved to", newPath)
			ui.Hintf("start the server now; delete the moved directory once `agent operator raft list-peers` shows the server as a voter")
			return nil
		})
	c.Flags().StringVar(&dir, "data-dir", "", "the agent's data `DIR`, as in its configuration")
	c.Flags().BoolVar(&force, "force", false, "reset it even if no other server is known to have the state")
	return c
}

func raftRecover(ui *output.UI) *cobra.Command {
	var dir string
	var peers []string
	c := newCommand("recover", "Recover a cluster from the remaining servers",
		"Recovers a cluster that has permanently lost its quorum. Stop all remaining servers, run this command on each of them with "+
			"the same -peer flags, and start them.\n"+
			"All entries in their logs then count as committed; entries that only the lost servers had are lost. Each server's ID "+
			"and address are in\n"+
			"server/raft/servers.json in its data directory.\n\n"+
			"    agent operator raft recover -data-dir /var/lib/sheaf -peer ID1=10.0.0.1:7611 -peer ID2=10.0.0.2:7611",
		func(_ *cobra.Command, _ []string) error {
			dir, err := absDataDir(dir)
			if err != nil {
				return err
			}
			addresses := map[string]string{}
			for _, p := range peers {
				id, address, ok := strings.Cut(p, "=")
				if !ok || id == "" || address == "" {
					return exit.Usagef("-peer %q: write it as ID=HOST:PORT", p)
				}
				if addresses[id] != "" {
					return exit.Usagef("-peer %q: this ID is given twice", p)
				}
				addresses[id] = address
			}
			if len(addresses) == 0 {
				return exit.Usagef("list every remaining server: -peer ID=HOST:PORT")
			}
			log, err := newLogger(ui.Stderr, "warn")
			if err != nil {
				return err
			}
			index, err := recoverServer(dir, addresses, log)
			if err != nil {
				return err
			}
			if ok, err := ui.Encode(map[string]uint64{"index": index}, fmt.Sprint(index)); ok {
				return err
			}
			ui.Println("recovered at index", index)
			ui.Hintf("run the same command on the other servers in the list, then start all of them")
			return nil
		})
	c.Flags().StringVar(&dir, "data-dir", "", "the agent's data `DIR`, as in its configuration")
	c.Flags().StringArrayVar(&peers, "peer", nil,
		"a remaining server, as `ID=HOST:PORT` with its RPC port; repeat it for each one, including this server")
	return c
}

// absDataDir returns the absolute path for -data-dir, which is required.
func absDataDir(dir string) (string, error) {
	if dir == "" {
		return "", exit.Usagef("-data-dir is missing: set it to the data_dir of the agent's configuration")
	}
	abs, err := hostpath.Abs(dir)
	if err != nil {
		return "", exit.Usagef("-data-dir %q: %v", dir, err)
	}
	return abs, nil
}
