package command

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"path"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/admin/cluster"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// firstRegion is the name of a region without -region.
const firstRegion = "main"

func clusterInit(e *env) *cobra.Command {
	var flags machineFlags
	var keys, federate string
	var hidesTokens bool
	c := newCommand("init", "Make this machine the first server of a secure cluster",
		"Creates a CA and all keys, writes the configuration, and starts the agent. It prints the commands with which further machines\n"+
			"join. -region names the region; default: "+firstRegion+". After an interruption, repeat the command.\n\n"+
			"With -federate, the region joins a federation: pass a token of `agent cluster token region` on stdin. In a running cluster,\n"+
			"repeat that on each server. After the authoritative region was removed, "+
			"a plain init on each server makes this one authoritative.",
		func(c *cobra.Command, _ []string) (err error) {
			e.ui.MarkIgnored("region") // here it names the new region, so no warning applies
			named := e.conn.Flags.Region
			region := cmp.Or(named, firstRegion)
			e.conn.Flags.Region = "" // suggested commands would get it
			if err := sheaf.CheckName("region", region); err != nil || region == membership.Region {
				return cmp.Or(err, exit.Usagef("-region %s: choose a name that no other region has", region))
			}
			findAddress := cluster.DefaultAddress
			var federation *membership.Federation
			if federate != "" {
				if federation, err = readFederation(c.Context(), e, &flags, federate); err != nil {
					return err
				}
				findAddress = func() (string, error) { return membership.SourceAddress(federation.Address) }
			}
			m, err := flags.plan(sheaf.MemberServer, findAddress)
			if err != nil {
				return err
			}
			m.isNewRegion = federation != nil
			err = m.enroll(func() error {
				if m.Dir.IsComplete() {
					return repeatInit(c.Context(), m, named, keys, federation)
				}
				return bootstrapMachine(c.Context(), m, region, keys, federation)
			})
			if err != nil {
				return err
			}
			if hidesTokens {
				return m.start(c.Context(), e, flags.foreground)
			}
			isNew := m.Dir.Has(membership.BootstrapFile)
			if flags.foreground {
				printNextSteps(c.Context(), e.ui, m, isNew)
			}
			if err = m.start(c.Context(), e, flags.foreground); err == nil && !flags.foreground {
				printNextSteps(c.Context(), e.ui, m, isNew)
			}
			return err
		})
	flags.bind(c)
	c.Flags().BoolVar(&hidesTokens, "hide-tokens", false, "print no commands for further machines, because others can read the output")
	c.Flags().StringVar(&keys, "keys", "", "take the keys from the backup in `DIR`, to restore a cluster")
	c.Flags().StringVar(&federate, "federate", "", "join the federation of the server at `HOST`")
	return c
}

func readFederation(ctx context.Context, e *env, flags *machineFlags, address string) (_ *membership.Federation, err error) {
	f := new(membership.Federation)
	if f.Address, err = withRPCPort(address); err != nil {
		return nil, err
	}
	if f.Token, err = flags.readToken(ctx, e); err == nil && f.Token.Role != sheaf.MemberRegion {
		err = exit.Usagef("this token admits a %s\n-federate needs one of `agent cluster token region`", f.Token.Role)
	}
	return f, err
}

// repeatInit checks that the flags agree with a server that exists, and changes its federation. region may be "".
func repeatInit(ctx context.Context, m *machine, region, keys string, federation *membership.Federation) error {
	before, err := m.Dir.View()
	region = cmp.Or(region, before.Region)
	switch {
	case err != nil:
		return err
	case before.Region == "":
		return exit.Usagef("%s has the keys of a client\nmove it aside", m.Dir)
	case region != before.Region && federation == nil:
		return exit.Usagef("this machine is a server of region %s already", before.Region)
	case keys != "":
		if err := m.Dir.CopyKeys(keys); err != nil {
			return err
		}
	}
	if err := checkStillMember(ctx, m); err != nil {
		return err
	}
	if federation == nil {
		return m.Dir.TakeAuthority()
	}
	return duringElection(ctx, func() error { return m.FederateLater(ctx, region, federation) })
}

// checkStillMember returns an error if the other servers say that this one was removed.
func checkStillMember(ctx context.Context, m *machine) error {
	if m.Dir.Has(membership.BootstrapFile) { // it has yet to write the first members
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, quietWait)
	defer cancel()
	if _, err := m.Query(ctx); sheaf.ClassOf(err) == sheaf.Denied {
		return err
	}
	return nil
}

// checkNoSurvivor returns an error if a restore would found a second cluster with the keys of a live one. saved may be nil.
func checkNoSurvivor(ctx context.Context, m *machine, saved *connection.SavedCluster) error {
	var known api.Config
	if saved != nil {
		known = saved.Config()
	}
	_, port, _ := net.SplitHostPort(m.Endpoints.RPC) // it was checked
	if server := cluster.FindSurvivor(ctx, known, net.JoinHostPort(m.conf.Bind, port)); server != "" {
		return exit.Usagef("-keys: the server at %s is still running, and this would found a second cluster\n"+
			"run `agent cluster remove` for the lost server, and join with `agent cluster token server`; "+
			"to restore a snapshot, stop all servers first", server)
	}
	return nil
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
	if keys != "" && membership.Dir(keys).Has(path.Base(membership.CAKeyFile)) {
		if err := checkNoSurvivor(ctx, m, saved); err != nil {
			return err
		}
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

// validTokens returns the tokens that still admit machines, by ID. It returns none if no server responds.
func validTokens(ctx context.Context, saved *connection.SavedCluster) map[string]sheaf.ClusterToken {
	client, err := api.New(saved.Config())
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, quietWait)
	defer cancel()
	members, _, _ := client.Membership(ctx, api.Read{})
	valid := map[string]sheaf.ClusterToken{}
	for _, t := range members.Tokens {
		if time.Now().Before(t.Expires) && (t.Uses == 0 || t.Used < t.Uses) {
			valid[t.ID] = t
		}
	}
	return valid
}

// printNextSteps prints the commands for further machines, whose tokens follow from the management token. Unless the cluster is new, it
// leaves out those that are no longer valid.
func printNextSteps(ctx context.Context, ui *output.UI, m *machine, isNew bool) {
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
	var valid map[string]sheaf.ClusterToken
	if !isNew {
		valid = validTokens(ctx, saved)
	}
	for i, token := range tokens {
		stored, isValid := valid[token.ID]
		if !isNew && !isValid {
			ui.Hintf("`agent cluster token %s` prints the command for a further %[1]s", token.Role)
			continue
		}
		if ttl, _ := membership.TokenDefaults(token.Role); !isNew && time.Until(stored.Expires) < ttl*9/10 {
			comments[i] = fmt.Sprintf("on a further %s, until %s", token.Role, stored.Expires.Local().Format(time.DateTime))
		}
		ui.Printf("echo %s | agent cluster join %s # %s\n", token.Encode(), withoutRPCPort(m.Endpoints.RPC), comments[i])
	}
	ui.Hintf("%s has the management token: copy it to ~/.config/sheaf on your own machine\n"+
		"back up that file and %s, apart from snapshots", connection.SavedClusterFile(), m.Dir.Path("keys"))
	ui.Hintf("the web page is at https://%s/ui/", m.Endpoints.HTTP)
	if !runsTasks(m.conf) {
		settings := "`client = true`"
		if users := cluster.FreeUsers(); users != "" {
			settings += fmt.Sprintf(" and `users = %q`", users)
		}
		ui.Hintf("this server runs no tasks, because init had no -client; "+
			"to change that, add %s to the cluster block in %s, and repeat init", settings, filepath.Join(m.configDir, cluster.ConfigFile))
	}
}
