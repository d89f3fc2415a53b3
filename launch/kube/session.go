package kube

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// cleanupTimeout bounds the last calls of a session, which delay the exit.
const cleanupTimeout = 5 * time.Second

// gateway hands the agent to the workers, and carries their connections. Its methods are called in this order.
type gateway interface {
	// open returns a reference to an object that ends with the launcher.
	open(context.Context, *template) (owner list, _ error)
	start(context.Context) (endpoints, error)
	// isSending reports whether the workers must still wait for the agent.
	isSending() bool
	// forward returns when ctx is done, or the gateway is lost.
	forward(ctx context.Context, dial func() (net.Conn, error)) error
	close()
}

// endpoints are what the workers know of their gateway.
type endpoints struct {
	agent, rpc string // addresses
	arch       string // of that agent
	agentSum   []byte // its SHA-256
}

// session is the life of one gateway, with all that it owns.
type session struct {
	*Supplier
	*client
	gateway gateway
	name    string // begins the names of all objects
	first   sheaf.PoolStatus

	helperRules
	owner list // a Secret, because a Job would disown pods that it has not created

	started   chan struct{} // closed once endpoints is set
	endpoints endpoints
}

func newSession(supplier *Supplier, c *client, pool sheaf.PoolStatus) *session {
	s := &session{Supplier: supplier, client: c, name: randomName("sheaf"), first: pool, started: make(chan struct{})}
	if c.proxy != nil {
		s.gateway = &relayJob{session: s, executor: executor{client: c}, agentSent: make(chan struct{}, 1)}
	} else {
		s.gateway = &ownPod{session: s}
	}
	return s
}

// preferredArch returns the architecture of the first agent, which is this machine's unless the user has named another.
func (s *session) preferredArch() string {
	if len(s.Binaries) == 0 {
		return runtime.GOARCH
	}
	return archOf(s.Binaries[0].Machine())
}

// workerGroup returns the label of the workers.
func (s *session) workerGroup() string { return s.name + "-worker" }

func (s *session) run(ctx context.Context) error {
	defer s.gateway.close()
	defer s.finish(ctx)
	t, err := s.open(ctx)
	if err != nil {
		return err
	}
	connected, disconnect := context.WithCancel(context.WithoutCancel(ctx))
	defer disconnect()
	group, running := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		if s.endpoints, err = s.gateway.start(running); err != nil {
			return err
		}
		close(s.started)
		return s.gateway.forward(connected, func() (net.Conn, error) { return s.dial(connected) })
	})
	var supplyErr error
	group.Go(func() error {
		defer disconnect()
		if supplyErr = s.supplyWorkers(running, t); ctx.Err() != nil || isFinal(supplyErr) {
			s.awaitLeave(connected)
		}
		return supplyErr
	})
	if err := group.Wait(); !errors.Is(err, context.Canceled) {
		return err
	}
	return supplyErr // the connection has ended because of it
}

// open creates the owner of all objects.
func (s *session) open(ctx context.Context) (*template, error) {
	pool, err := s.readPool(ctx)
	if err != nil {
		return nil, err
	}
	_ = s.Client.ReportLauncher(ctx, s.Pool, sheaf.LauncherReport{Message: "the launcher is starting"}) // it is repeated
	t, err := s.newTemplate(pool)
	if err != nil {
		return nil, err
	}
	if s.helperRules, err = t.findHelperRules(ctx); err != nil {
		return nil, fmt.Errorf("create a pod: %w", err)
	}
	parent, err := s.gateway.open(ctx, t)
	if err != nil {
		return nil, err
	}
	if s.Command == nil { // an earlier launcher of the pool may have left pods, which no longer reach a server
		if err := s.retry(ctx, func() error { return s.remove(ctx, "secrets", s.ownerName()) }); err != nil {
			return nil, fmt.Errorf("delete the pods of an earlier launcher: %w", err)
		}
	}
	owner := merge(t.newSecret(s.ownerName(), parent, nil), object{"data": object{noopKey: noopProgram(s.preferredArch())}})
	if s.owner, err = s.createObject(ctx, owner); err != nil {
		return nil, fmt.Errorf("create a Secret: %w", err)
	}
	return t, nil
}

func (s *session) ownerName() string {
	if s.Command != nil {
		return s.name
	}
	return s.first.Group
}

// finish tells the leader of a standing cluster that nothing is supplied any more.
func (s *session) finish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if s.Command == nil {
		_ = s.Client.ReportLauncher(ctx, s.Pool, sheaf.LauncherReport{Stopped: true}) // or else the last report expires
	}
}

func (s *session) awaitStart(ctx context.Context) error {
	select {
	case <-s.started:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// supplyWorkers finds the images of a command while the gateway starts, and then creates pods as they are needed.
func (s *session) supplyWorkers(ctx context.Context, t *template) (err error) {
	awaitsReady, found := s.Command != nil && !s.hasOpened, map[string]Image{}
	if awaitsReady {
		for _, name := range s.Command.Images {
			if found[name], err = t.findImage(ctx, name, ""); err != nil {
				return err
			}
		}
	}
	if err := s.awaitStart(ctx); err != nil {
		return err
	}
	s.hasOpened = true
	if awaitsReady {
		s.Command.Ready(found)
	}
	return newWorkers(t).supply(ctx)
}

// awaitLeave has the workers leave in order, so that their tasks save their checkpoints. The idle workers of a command have nothing
// to save, and their cluster ends with it.
func (s *session) awaitLeave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.LeaveTimeout)
	defer cancel()
	pool, err := s.readPool(ctx)
	isIdle := err == nil && !slices.ContainsFunc(pool.Nodes, func(n sheaf.PoolMember) bool { return n.IsBusy })
	if s.Command != nil && isIdle && s.killPods(ctx, s.workerGroup()) == nil {
		return
	}
	for err := s.remove(ctx, "secrets", s.ownerName()); err == nil; err = wait.Sleep(ctx, pollInterval) {
		if pool, err := s.readPool(ctx); err != nil || len(pool.Nodes) == 0 {
			return
		}
	}
}
