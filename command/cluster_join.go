package command

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/admin/cluster"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

func clusterJoin(e *env) *cobra.Command {
	var flags machineFlags
	var again bool
	c := newCommand("join HOST", "Make this machine a server or a client of a cluster",
		"Reads a token from stdin or -token, gets a certificate and keys from the server at HOST, writes the configuration, and starts\n"+
			"the agent. The token decides the role. After an interruption, repeat the command.\n\n"+
			"  echo TOKEN | agent cluster join 10.20.0.11",
		func(c *cobra.Command, args []string) error {
			address, err := withRPCPort(args[0])
			if err != nil {
				return err
			}
			token, err := flags.readToken(c.Context(), e)
			if err != nil {
				return err
			}
			if token.Role == sheaf.MemberRegion {
				return exit.Usagef("this token admits a region\npass it to `agent cluster init -region NAME -federate HOST`")
			}
			m, err := flags.plan(token.Role, func() (string, error) { return membership.SourceAddress(address) })
			if err != nil {
				return err
			}
			slow := time.AfterFunc(quietWait, func() { e.ui.Hintf("waiting for the server at %s", address) })
			err = m.enroll(func() error {
				if !m.Dir.IsComplete() || again && !isAdmitted(c.Context(), m, address, token) {
					return joinMachine(c.Context(), e.ui, m, address, token, again)
				}
				return repeatJoin(c.Context(), m, address, token)
			})
			slow.Stop()
			if err != nil {
				return err
			}
			return m.start(c.Context(), e, flags.foreground)
		})
	flags.bind(c)
	c.Flags().BoolVar(&again, "again", false, "replace this machine's identity, as after a restore; a client keeps its outputs")
	return c
}

// isAdmitted reports whether the token's cluster accepts the machine's present identity, as it does after a first `join -again`.
func isAdmitted(ctx context.Context, m *machine, address string, token membership.Token) bool {
	if ca, err := m.Dir.Certificate(membership.CAFile); err != nil || pki.KeyDigest(ca) != token.CA {
		return false
	}
	return duringElection(ctx, func() error {
		_, err := m.Query(ctx, address)
		return err
	}) == nil
}

// repeatJoin checks that a machine is still a member of the token's cluster. It learns the present addresses of the servers.
func repeatJoin(ctx context.Context, m *machine, address string, token membership.Token) error {
	if ca, err := m.Dir.Certificate(membership.CAFile); err != nil || pki.KeyDigest(ca) != token.CA {
		return cmp.Or(err, exit.Usagef("this machine is a member of another cluster\nto replace its identity, add -again"))
	}
	if _, err := m.CheckIn(ctx, address); sheaf.ClassOf(err) == sheaf.Denied {
		return err
	}
	return nil
}

func joinMachine(ctx context.Context, ui *output.UI, m *machine, address string, token membership.Token, again bool) error {
	switch {
	case m.Dir.Has(membership.BootstrapFile):
		return exit.Usagef("%s belongs to a server of a new cluster\nrepeat `agent cluster init`, or move it aside", m.Dir)
	case m.Dir.Has("server"):
		return exit.Usagef("%s has the log of a server\nstop the agent, and move that directory aside", m.Dir.Path("server"))
	case m.Dir.Has("client") && !again:
		return exit.Usagef("this machine has been a client before\nto replace its identity and keep its outputs, add -again")
	case again && cluster.HasSystemd() && cluster.IsServiceActive(ctx):
		return exit.Usagef("the agent is running\nstop it first: systemctl stop sheaf")
	}
	admitted := func() error {
		if err := os.RemoveAll(m.Dir.Path("gossip")); err != nil || !m.Dir.Has("client") { // its keyring would replace the cluster's
			return err
		}
		return forgetCluster(string(m.Dir))
	}
	return duringElection(ctx, func() error {
		reply, err := m.Join(ctx, address, token, admitted)
		if err == nil && token.Role == sheaf.MemberServer && len(reply.Servers) == 2 {
			ui.Warn("two servers survive the loss of neither\nadd a third")
		}
		return err
	})
}
