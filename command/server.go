package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

func serverMembers(e *env) *cobra.Command {
	return list[api.Member]{
		fetch: func(client *api.Client, ctx context.Context, _ api.Read) ([]api.Member, api.Meta, error) {
			members, err := client.Members(ctx)
			if err == nil {
				markLeader(ctx, client, members)
			}
			return members, api.Meta{}, err
		},
		header: []string{"NAME", "ROLE", "STATUS", "RPC", "LEADER", "VERSION"},
		row: func(m api.Member) []string {
			return []string{m.Name, m.Role, m.Status, m.RPC, fmt.Sprint(m.Leader), m.Tags["version"]}
		},
		id:      func(m api.Member) string { return m.Name },
		unpaged: true,
	}.command(e, "members", "List the agents of the cluster",
		"Lists the agents in the gossip pool and their versions, and marks the leader.")
}

// markLeader marks the leader if the responding agent, a client, does not know it. Without a leader, it marks none.
func markLeader(ctx context.Context, client *api.Client, members []api.Member) {
	if slices.ContainsFunc(members, func(m api.Member) bool { return m.Leader }) {
		return
	}
	leader, err := client.Leader(ctx)
	if err != nil {
		return
	}
	for i := range members {
		members[i].Leader = members[i].RPC == leader && strings.Contains(members[i].Role, "server")
	}
}

func serverLeave(e *env) *cobra.Command {
	return newCommand("leave", "Remove the agent from the cluster and stop it",
		"Removes the connected agent from the cluster and stops it. A server first transfers its leadership and leaves the raft "+
			"configuration.\n"+
			"Do not use this for a restart: an agent stopped with SIGTERM stays a member. The only server cannot leave.",
		func(c *cobra.Command, _ []string) error {
			client, err := e.conn.AgentClient(c.Context())
			if err != nil {
				return err
			}
			return client.Leave(c.Context())
		})
}
