package launch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// LeaveTimeout is how long a client over SSH may take to stop its tasks and push their checkpoints. It gives up earlier by itself.
const LeaveTimeout = 3 * time.Minute

// SSH is the launcher that runs one node on each of some hosts. Their connections pass through this process, and end with it.
type SSH struct {
	Connector

	mu       sync.Mutex
	node     Node
	hosts    []string
	launches map[string]*sshLaunch // the latest of each host
	count    int
}

type sshLaunch struct {
	number int
	name   string
	conn   *Connection // nil while it connects, and if that has failed
	failed bool        // it could not connect
}

// hasEnded reports whether the launch's host is free again.
func (l *sshLaunch) hasEnded() bool {
	return l.failed || (l.conn != nil && l.describe().State != Running)
}

// describe returns the state of a launch that has connected.
func (l *sshLaunch) describe() Launch {
	select {
	case <-l.conn.Done():
		if err := l.conn.Err(); err != nil {
			return Launch{l.name, Failed, err.Error()}
		}
		return Launch{Name: l.name, State: Done}
	default:
		return Launch{Name: l.name, State: Running}
	}
}

// Configure sets what later launches use.
func (s *SSH) Configure(node Node, hosts []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node, s.hosts = node, hosts
	if s.launches == nil {
		s.launches = map[string]*sshLaunch{}
	}
}

// reserve creates a launch on the free host that was used longest ago, so that a broken one does not keep the others from their turn.
func (s *SSH) reserve() (host string, l *sshLaunch, node Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest := s.count + 1
	for _, h := range s.hosts {
		last := s.launches[h]
		if last == nil {
			last = &sshLaunch{failed: true}
		}
		if last.number < oldest && last.hasEnded() {
			host, oldest = h, last.number
		}
	}
	if host != "" {
		s.count++
		s.launches[host] = &sshLaunch{number: s.count, name: fmt.Sprintf("%s-%d", host, s.count)}
	}
	return host, s.launches[host], s.node
}

// Start implements Launcher. Nobody watches a launcher, so it never prompts.
func (s *SSH) Start(ctx context.Context) (string, error) {
	host, l, node := s.reserve()
	if l == nil {
		return "", errors.New("all hosts are in use")
	}
	conn, err := s.Connect(ctx, host, l.name, node, false)
	s.mu.Lock()
	defer s.mu.Unlock()
	l.conn, l.failed = conn, err != nil
	if err != nil {
		return "", fmt.Errorf("host %s: %w", host, err)
	}
	return l.name, nil
}

// List implements Launcher.
func (s *SSH) List(context.Context) (list []Launch, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, host := range slices.Sorted(maps.Keys(s.launches)) {
		if l := s.launches[host]; l.conn != nil {
			list = append(list, l.describe())
		}
	}
	return list, nil
}

// Cancel implements Launcher. No launch is ever queued.
func (s *SSH) Cancel(context.Context, string) error { return nil }

// Close tells all nodes to leave gracefully, and waits for that. No call of Start may be in progress.
func (s *SSH) Close() {
	var stopping sync.WaitGroup
	defer stopping.Wait()
	for _, l := range s.launches {
		if l.conn != nil {
			stopping.Go(func() { l.conn.Stop(LeaveTimeout) })
		}
	}
}
