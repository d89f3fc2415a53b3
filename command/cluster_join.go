package command

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"os"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/cluster"
	"github.com/sheaf-run/agent/command/connection"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/internal/membership"
	"github.com/sheaf-run/agent/internal/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// firstRegion is the name of a region without -region.
const firstRegion = "main"

func (e *env) clusterInit() *cobra.Command {
	var flags machineFlags
	var keys, federate string
	c := newCommand("init", "Make this machine the first server of a secure cluster",
		"Creates a CA and all keys, writes the configuration, and starts the agent. It prints the commands with which further machines\n"+
			"join. -region names the region; default: "+firstRegion+". After an interruption, repeat the command.\n\n"+
			"With -federate, the region joins a federation: pass a token of `agent cluster token region` on stdin.",
		func(c *cobra.Command, _ []string) (err error) {
			e.ui.MarkIgnored("region") // here it names the new region, so no warning applies
			named := e.conn.Flags.Region
			region := cmp.Or(named, firstRegion)
			e.conn.Flags.Region = "" // suggested commands would get it
			if err := sheaf.CheckName("region", region); err != nil || region == membership.Region {
				return cmp.Or(err, exit.Usagef("-region %s: choose a name that no other region has", region))
			}
			findAddress := cluster.OnlyAddress
			var federation *membership.Federation
			if federate != "" {
				if federation, err = readFederation(e, &flags, federate); err != nil {
					return err
				}
				findAddress = func() (string, error) { return cluster.SourceAddress(federation.Address) }
			}
			m, err := flags.plan(sheaf.MemberServer, findAddress)
			if err != nil {
				return err
			}
			if m.isNewRegion = federation != nil; m.Dir.IsComplete() {
				err = repeatInit(c.Context(), m, named, keys, federation)
			} else {
				err = bootstrapMachine(c.Context(), m, region, keys, federation)
			}
			if err == nil {
				err = m.writeConfig()
			}
			if err != nil {
				return err
			}
			if flags.foreground {
				e.printFirstTokens(m)
			}
			if err = m.start(c.Context(), e, flags.foreground); err == nil && !flags.foreground {
				e.printFirstTokens(m)
			}
			return err
		})
	flags.bind(c)
	c.Flags().StringVar(&keys, "keys", "", "take the keys from the backup in `DIR`, to restore a cluster")
	c.Flags().StringVar(&federate, "federate", "", "join the federation of the server at `HOST`")
	return c
}

func readFederation(e *env, flags *machineFlags, address string) (_ *membership.Federation, err error) {
	f := new(membership.Federation)
	if f.Address, err = withRPCPort(address); err != nil {
		return nil, err
	}
	if f.Token, err = flags.readToken(e); err == nil && f.Token.Role != sheaf.MemberRegion {
		err = exit.Usagef("this token admits a %s\n-federate needs one of `agent cluster token region`", f.Token.Role)
	}
	return f, err
}

// repeatInit checks that the flags agree with a server that exists. region may be "".
func repeatInit(ctx context.Context, m *machine, region, keys string, federation *membership.Federation) error {
	var view membership.View
	if err := m.Dir.ReadJSON(membership.ViewFile, &view); err != nil {
		return err
	}
	if cmp.Or(region, view.Region) != view.Region {
		return exit.Usagef("this machine is a server of region %s already", view.Region)
	}
	if keys != "" {
		if err := m.Dir.CopyKeys(keys); err != nil {
			return err
		}
	}
	if federation == nil {
		return nil
	}
	return duringElection(ctx, func() error { return m.FederateAgain(ctx, federation) })
}

// bootstrapMachine writes the keys, then the user's token, and then what makes the server bootstrap a cluster with them.
func bootstrapMachine(ctx context.Context, m *machine, region, keys string, federation *membership.Federation) error {
	saved, err := connection.ReadSavedCluster()
	switch {
	case err != nil:
		return err
	case connection.SavedClusterFile() == "":
		return exit.Usagef("there is no configuration directory to save the token in\nset HOME")
	case m.Dir.Has("server"),
		m.Dir.Has(membership.NextKeyFile) && m.Dir.Has(membership.CAKeyFile) && !m.Dir.Has(membership.BootstrapFile):
		return exit.Usagef("%s belongs to a server that has joined a cluster\nrepeat `agent cluster join`, or move it aside", m.Dir)
	}
	errOther := exit.Usagef("%s has the token of another cluster\nmove it aside", connection.SavedClusterFile())
	if saved != nil && keys == "" && !m.Dir.Has(membership.CAKeyFile) {
		return errOther
	}
	if err := m.Dir.CreateKeys(keys); err != nil {
		return err
	}
	ca, err := m.Dir.Read(membership.CAFile)
	if err != nil {
		return err
	}
	if saved == nil {
		saved = &connection.SavedCluster{CA: ca}
	} else if !isSameCA(saved.CA, ca) {
		return errOther
	}
	saved.Address, saved.Token = "https://"+m.Endpoints.HTTP, cmp.Or(saved.Token, "sheaf_"+rand.Text())
	if err := saved.Save(); err != nil {
		return err
	}
	return duringElection(ctx, func() error { return m.Bootstrap(ctx, region, saved.Token, federation) })
}

func isSameCA(a, b []byte) bool {
	return bytes.Equal(bytes.Join(bytes.Fields(a), nil), bytes.Join(bytes.Fields(b), nil))
}

// printFirstTokens prints the commands for further machines. They follow from the management token.
func (e *env) printFirstTokens(m *machine) {
	saved, _ := connection.ReadSavedCluster() // the user may have moved it
	ca, err := m.Dir.Certificate(membership.CAFile)
	if err != nil || saved == nil || !isSameCA(saved.CA, pki.EncodeCertificate(ca.Raw)) {
		return
	}
	tokens, err := m.Dir.FirstTokens(saved.Token)
	if err != nil { // it has joined
		return
	}
	comments := []string{"on two more servers, within an hour", "on each client, within a day"}
	for i, token := range tokens {
		e.ui.Printf("echo %s | agent cluster join %s # %s\n", token.Encode(), withoutRPCPort(m.Endpoints.RPC), comments[i])
	}
	e.ui.Hintf("%s has the management token: copy it to ~/.config/sheaf on your own machine\n"+
		"back up that file and %s, apart from snapshots", connection.SavedClusterFile(), m.Dir.Path("keys"))
}

func (e *env) clusterJoin() *cobra.Command {
	var flags machineFlags
	var again bool
	c := newCommand("join HOST", "Make this machine a server or a client of a cluster",
		"Reads a token from stdin, gets a certificate and keys from the server at HOST, writes the configuration, and starts the agent.\n"+
			"The token decides the role. After an interruption, repeat the command.\n\n"+
			"  echo TOKEN | agent cluster join 10.20.0.11",
		func(c *cobra.Command, args []string) error {
			address, err := withRPCPort(args[0])
			if err != nil {
				return err
			}
			token, err := flags.readToken(e)
			if err != nil {
				return err
			}
			if token.Role == sheaf.MemberRegion {
				return exit.Usagef("this token admits a region\npass it to `agent cluster init -region NAME -federate HOST`")
			}
			m, err := flags.plan(token.Role, func() (string, error) { return cluster.SourceAddress(address) })
			if err != nil {
				return err
			}
			if again || !m.Dir.IsComplete() {
				err = e.joinMachine(c.Context(), m, address, token, again)
			} else if ca, caErr := m.Dir.Certificate(membership.CAFile); caErr != nil || pki.KeyDigest(ca) != token.CA {
				err = cmp.Or(caErr, exit.Usagef("this machine is a member of another cluster\nto replace its identity, add -again"))
			} else if _, checkErr := m.CheckIn(c.Context(), address); sheaf.ClassOf(checkErr) == sheaf.Denied { // it learns new addresses
				err = checkErr
			}
			if err == nil {
				err = m.writeConfig()
			}
			if err != nil {
				return err
			}
			return m.start(c.Context(), e, flags.foreground)
		})
	flags.bind(c)
	c.Flags().BoolVar(&again, "again", false, "replace this machine's identity, as after a restore; a client keeps its outputs")
	return c
}

func (e *env) joinMachine(ctx context.Context, m *machine, address string, token membership.Token, again bool) error {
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
			e.ui.Warn("two servers survive the loss of neither\nadd a third")
		}
		return err
	})
}
