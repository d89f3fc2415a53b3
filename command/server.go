package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
)

func (e *env) serverMembers() *cobra.Command {
	return &cobra.Command{
		Use: "members", Short: "List the agents of the cluster",
		Long: "Lists the agents in the gossip pool, and marks the leader.\n\n" + exitHelp, Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			return list[api.Member]{
				heading: []string{"NAME", "ROLE", "STATUS", "RPC", "LEADER"},
				read: func(ctx context.Context, client *api.Client) ([]api.Member, error) {
					members, err := client.Members(ctx)
					if err == nil {
						nameLeader(ctx, client, members)
					}
					return members, err
				},
				id:  func(m api.Member) string { return m.Name },
				row: func(m api.Member) []string { return []string{m.Name, m.Role, m.Status, m.RPC, fmt.Sprint(m.Leader)} },
			}.run(c.Context(), e)
		},
	}
}

// nameLeader marks the leader if the agent that answered does not know it because it is not a server: it asks a server.
// Without a leader, it marks none.
func nameLeader(ctx context.Context, client *api.Client, members []api.Member) {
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

func (e *env) serverLeave() *cobra.Command {
	return &cobra.Command{
		Use: "leave", Short: "Remove the agent from the cluster and stop it", Args: args(0, "no arguments"),
		Long: "Removes the connected agent from the cluster and stops it. A server first transfers its leadership and leaves the raft configuration.\n" +
			"Do not use this for a restart: an agent stopped with SIGTERM stays a member. The only server cannot leave.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.connected(c.Context())
			if err != nil {
				return err
			}
			return client.Leave(c.Context())
		},
	}
}

// connected returns a client for the connected agent itself. It fails if another region is selected, because an agent
// there would answer in its place.
func (e *env) connected(ctx context.Context) (*api.Client, error) {
	client, err := e.clientIn("")
	if err != nil || e.apiConfig().Region == "" {
		return client, err
	}
	there, err := e.client()
	if err != nil {
		return nil, err
	}
	meant, err := there.Self(ctx)
	if err != nil {
		return nil, err
	}
	here, err := client.Self(ctx)
	if err != nil {
		return nil, err
	}
	if here.Name != meant.Name || !here.Started.Equal(meant.Started) {
		region := e.apiConfig().Region
		return nil, usage("the connected agent, %s, is not in region %s: use -address to connect to the agent that you mean",
			here.Name, region)
	}
	return client, nil
}
