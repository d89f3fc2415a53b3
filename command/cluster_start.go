package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/admin/cluster"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// quietWait is how long init and join wait before they say what for.
	quietWait = 2 * time.Second
	// probeWait is longer than the leader's first probe of a client takes.
	probeWait = 5 * time.Second
)

// start starts the agent as a service, runs it in this process, or says how to start it.
func (m *machine) start(ctx context.Context, e *env, foreground bool) error {
	conf, err := loadConfig([]string{m.configDir})
	if err != nil {
		return err
	}
	final, err := conf.Finalize()
	switch {
	case err != nil:
		return err
	case foreground:
		return startConfigured(ctx, e, conf)
	case !cluster.HasSystemd() && m.service().Restart:
		e.ui.Hintf("stop the agent, and start it again with: agent start -config %s", phrase.ShellQuote(m.configDir))
		return nil
	case !cluster.HasSystemd():
		e.ui.Hintf("%s is a %s; start the agent with: agent start -config %s", m.Name, m.Role, phrase.ShellQuote(m.configDir))
		return nil
	}
	if err := m.service().Start(ctx); err != nil {
		return err
	}
	if err := m.awaitReady(ctx, e.ui, final); err != nil {
		return err
	}
	describeMember(ctx, e.ui, final)
	return nil
}

func (m *machine) awaitReady(ctx context.Context, ui *output.UI, conf agentConfig) error {
	host := conf.Bind
	if net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	own := api.Config{Address: "https://" + net.JoinHostPort(host, strconv.Itoa(conf.Ports.HTTP)),
		CACert: m.Dir.Path(membership.CAFile), TLSServerName: "localhost"}
	shown := map[string]bool{}
	for started := time.Now(); ; {
		err := checkReady(ctx, own)
		if f := conf.Federation; err == nil && f != nil && f.Authoritative != "" && m.isNewRegion {
			err = checkKnownRegion(ctx, own, f.Authoritative, f.Name)
		}
		if err == nil {
			return nil
		}
		if ctx.Err() == nil && (time.Since(started) > readyTimeout || !cluster.IsServiceActive(ctx)) {
			return exit.Errorf(exit.Failure, "the agent is not ready: %v\nsee `journalctl -u sheaf`, and repeat this command", err)
		}
		if reason := err.Error(); time.Since(started) > quietWait && !shown[reason] {
			shown[reason] = true
			ui.Hintf("waiting for the agent: %s", reason)
		}
		if err := wait.Sleep(ctx, clusterPoll); err != nil {
			return err
		}
	}
}

func checkReady(ctx context.Context, conf api.Config) error {
	client, err := api.New(conf)
	if err != nil {
		return err
	}
	defer client.Close()
	health, err := client.Health(ctx)
	if err == nil && !health.Ready {
		err = errors.New(strings.Join(health.Reasons, "; "))
	}
	return err
}

// checkKnownRegion returns an error until the authoritative region can be reached, and lists the new one.
func checkKnownRegion(ctx context.Context, conf api.Config, authoritative, name string) error {
	conf.Region = authoritative
	client, err := api.New(conf)
	if err != nil {
		return err
	}
	defer client.Close()
	names, err := client.Regions(ctx)
	if err == nil && !slices.Contains(names, name) {
		err = fmt.Errorf("region %s does not know this one yet", authoritative)
	}
	return err
}

// describeMember prints the name and the usable drivers of a member whose agent is ready, and warns if the servers cannot reach it.
func describeMember(ctx context.Context, ui *output.UI, conf agentConfig) {
	conf, err := conf.Finalize()
	if err != nil {
		return // its files have just changed
	}
	var node *membership.Node
	if runsTasks(conf) {
		node = awaitNode(ctx, conf.Member())
	}
	if node == nil {
		ui.Hintf("%s is a %s of the cluster", conf.Name, conf.Cluster.Role)
		return
	}
	if node.Unreachable != "" {
		ui.Warnf("%s gets no work that another client can take, because %s", conf.Name, node.Unreachable)
	}
	ui.Hintf("%s is a %s of the cluster; usable drivers: %s",
		conf.Name, conf.Cluster.Role, cmp.Or(healthyDrivers(sheaf.Node{Drivers: node.Drivers}), "none"))
}

// awaitNode returns the leader's view of a member's client, or nil.
func awaitNode(ctx context.Context, m *membership.Member) *membership.Node {
	ctx, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	for retry := 0; ; retry++ {
		if reply, err := m.Query(ctx); err == nil && reply.Node != nil {
			return reply.Node
		}
		if wait.Sleep(ctx, wait.Backoff(clusterPoll, time.Second, retry)) != nil {
			return nil
		}
	}
}

// adviseMember replaces the advice to start an agent for development, on a machine that is part of a cluster.
func adviseMember(err error) {
	e, ok := errors.AsType[*sheaf.Error](err)
	if !ok || e.Hint != api.HintNoAgent {
		return
	}
	if saved, _ := connection.ReadSavedCluster(); saved != nil { // the command has reported an error
		e.Hint = "check that the servers in " + connection.SavedClusterFile() + " are running, or set SHEAF_ADDR"
	} else if cluster.IsMember() {
		e.Hint = "copy ~/.config/sheaf/cluster from the machine of `agent cluster init`, or set SHEAF_ADDR"
	}
}
