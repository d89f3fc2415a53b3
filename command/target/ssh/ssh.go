// Package ssh runs tasks on hosts that the user can log in to.
package ssh

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// tokenTTL is the lifetime of a join token, which is renewed for later connections.
	tokenTTL = time.Hour
	// joinPoll is how often the nodes are listed while a client starts.
	joinPoll = 20 * time.Millisecond
	// leaveTimeout is how long stopped tasks without checkpoints may take to exit.
	leaveTimeout = 3 * time.Second
	// maxLogins is how many hosts are started concurrently. By default, a jump host drops logins beyond ten.
	maxLogins = 8
	// copyHintDelay is how long copying the agent may take before the user learns about it.
	copyHintDelay = 3 * time.Second
)

// Kind adds the flags of this target, and returns its row.
func Kind(flags *pflag.FlagSet) target.Kind {
	binaries := flags.StringArray("agent-binary", nil,
		"with -on ssh, -on kubernetes or -via: the agent's `FILE` for hosts of another architecture; may be repeated")
	hostCache := flags.String("host-cache", "",
		"with -on ssh: hosts keep the files that they get in this `PATH`, below their home unless it is absolute")
	return target.Kind{
		Traits:   target.Traits{Name: "ssh", Remote: true, Path: "${node.attr." + launch.PathAttribute + "}"},
		Argument: "HOST,HOST",
		Flags:    []string{"agent-binary", "host-cache"},
		New: func(env target.Env, settings target.Settings, hosts string) (target.Target, error) {
			return newTarget(env, settings, hosts, *binaries, *hostCache)
		},
	}
}

func newTarget(env target.Env, settings target.Settings, hosts string, binaries []string, hostCache string) (target.Target, error) {
	s := &supplier{ui: env.UI, settings: settings, hostCache: hostCache, hosts: strings.Split(hosts, ",")}
	if err := sheaf.CheckSSHHosts(s.hosts); err != nil {
		return nil, exit.Usagef("-on %q: %s", "ssh:"+hosts, phrase.WithHint(err))
	}
	var err error
	if s.connector.Binaries, err = launch.OpenBinaries(binaries); err != nil {
		return nil, exit.Usagef("%v", err)
	}
	s.connector.OnMessage = func(line string) { env.UI.Notef("%s", line) }
	return &target.Temporary{Env: env, Supply: s.supply}, nil
}

// supplier supplies a temporary cluster with one node on each host. It ignores the demand: the user has named the hosts, and a wrong one
// is reported before anything runs.
type supplier struct {
	ui        *output.UI
	settings  target.Settings
	hosts     []string
	hostCache string
	connector launch.Connector

	// supply sets these.
	client *api.Client
	node   launch.Node
}

func (s *supplier) supply(ctx context.Context, a *localagent.Agent, jobs []*sheaf.Job, ready func()) error {
	s.client, s.connector.Serve = a.Client, a.ServePipe
	s.node = launch.Node{Args: []string{"-grace", "0s", "-user-sources"},
		Token: launch.Tokens(a.Client, api.JoinTokenRequest{Pool: "ssh", TTL: sheaf.Duration(tokenTTL)})}
	s.node.Args = append(s.node.Args, s.settings.RuntimeArgs(jobs)...)
	if s.hostCache != "" {
		s.node.Args = append(s.node.Args, "-host-cache="+s.hostCache)
	}
	conns, err := s.connectAll(ctx)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err != nil {
		cancel()
	} else {
		ready()
	}
	var running sync.WaitGroup
	var left atomic.Int32
	left.Store(int32(len(conns)))
	for i, conn := range conns {
		if conn == nil {
			continue
		}
		running.Go(func() {
			lost := s.supervise(ctx, s.hosts[i], conn)
			switch {
			case ctx.Err() != nil:
			case left.Add(-1) > 0:
				s.ui.Warnf("lost host %s, whose tasks continue on the others: %v", phrase.Escape(s.hosts[i]), lost)
			default:
				err = exit.Errorf(exit.Failure, "lost host %s, and no other is left: %v", phrase.Escape(s.hosts[i]), lost)
			}
		})
	}
	running.Wait()
	return err
}

// connectAll returns a connection for each host, or the first error with those that exist.
func (s *supplier) connectAll(ctx context.Context) ([]*launch.Connection, error) {
	var copying atomic.Bool
	s.connector.HasOneHost = len(s.hosts) == 1
	s.connector.OnCopy = func(string) { copying.Store(true) }
	defer time.AfterFunc(copyHintDelay, func() {
		if copying.Load() {
			s.ui.Progressf("copying the agent to the hosts; they keep it in ~/.cache/sheaf")
		}
	}).Stop()
	conns := make([]*launch.Connection, len(s.hosts))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxLogins)
	for i, host := range s.hosts {
		group.Go(func() (err error) {
			if conns[i], err = s.connect(ctx, host, true); err != nil {
				return exit.Errorf(exit.Failure, "cannot use host %s: %v", phrase.Escape(host), err)
			}
			return nil
		})
	}
	return conns, group.Wait()
}

// connect returns once the node of a host is ready.
func (s *supplier) connect(ctx context.Context, host string, mayPrompt bool) (*launch.Connection, error) {
	name := fmt.Sprintf("%s-%d", host, time.Now().UnixNano())
	conn, err := s.connector.Connect(ctx, host, name, s.node, mayPrompt)
	if err != nil {
		return nil, err
	}
	for {
		nodes, _, err := s.client.Nodes(ctx, api.Read{})
		if err != nil {
			conn.Stop(0)
			return nil, err
		}
		if slices.ContainsFunc(nodes, func(n sheaf.Node) bool {
			return n.Attributes[sheaf.LaunchAttribute] == name && n.Status == sheaf.NodeReady
		}) {
			return conn, nil
		}
		select {
		case <-conn.Done():
			return nil, exitReason(conn)
		case <-time.After(joinPoll):
		}
	}
}

// supervise stops the client of a host when ctx is done. Until then it replaces a broken connection, and returns why it cannot.
func (s *supplier) supervise(ctx context.Context, host string, conn *launch.Connection) (err error) {
	for err == nil {
		select {
		case <-conn.Done():
			if conn.Err() == nil { // somebody wants the machine back
				return exitReason(conn)
			}
			if errors.Is(conn.Err(), tunnel.ErrForeignOutput) { // it would happen again after the next login
				return conn.Err()
			}
			if ctx.Err() == nil {
				s.warnBroken(host)
			}
			conn, err = s.connect(ctx, host, false)
		case <-ctx.Done():
			if s.settings.Task.Checkpoint {
				conn.Stop(launch.LeaveTimeout)
			} else {
				conn.Stop(leaveTimeout)
			}
			return ctx.Err()
		}
	}
	return err
}

// warnBroken says what a broken connection costs.
func (s *supplier) warnBroken(host string) {
	loss := "start again"
	if s.settings.Task.Checkpoint && s.settings.SharedFS {
		loss = "run again"
	} else if s.settings.Task.Checkpoint {
		loss = "start again without what they have added to their checkpoints, which are saved only when a task exits"
	}
	s.ui.Warnf("the connection to %s broke: the tasks that ran there %s", phrase.Escape(host), loss)
}

func exitReason(conn *launch.Connection) error {
	if err := conn.Err(); err != nil {
		return err
	}
	return errors.New("its client was stopped")
}
