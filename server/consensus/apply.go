package consensus

import (
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sheaf-run/agent/sheaf"
)

// enqueueTimeout is how long a command may wait in raft's queue: without a quorum a write must fail within 5 s.
const enqueueTimeout = 4 * time.Second

// LeaderError reports that another server leads. It is the cause of errors of class NotLeader.
type LeaderError struct {
	Address string // host:port of the leader's RPC; empty if there is none
}

// Error returns a message with the leader's address.
func (e *LeaderError) Error() string {
	if e.Address == "" {
		return "no leader is known"
	}
	return "the leader is at " + e.Address
}

// Apply appends a command and waits until it is committed and applied here. The command must not exceed the limit of
// its kind, and the caller must not change it afterwards. Errors are of class NotLeader (nothing happened; see
// LeaderError), Unavailable or TimedOut (the command may still be applied).
func (n *Node) Apply(ctx context.Context, command []byte) (reply any, index uint64, err error) {
	r, err := n.leaderRaft()
	if err != nil {
		return nil, 0, err
	}
	f := r.Apply(command, enqueueTimeout)
	if err := n.await(ctx, f); err != nil {
		return nil, 0, err
	}
	reply = f.Response()
	if h, ok := reply.(haltedReply); ok {
		return nil, 0, sheaf.Internal.New("this server has halted").WithCause(h.err)
	}
	return reply, f.Index(), nil
}

// Barrier returns once every earlier committed entry is applied here.
func (n *Node) Barrier(ctx context.Context) error {
	r, err := n.leaderRaft()
	if err != nil {
		return err
	}
	return n.await(ctx, r.Barrier(enqueueTimeout))
}

// VerifyLeader returns once a quorum has confirmed that this server still leads.
func (n *Node) VerifyLeader(ctx context.Context) error {
	r, err := n.leaderRaft()
	if err != nil {
		return err
	}
	return n.await(ctx, r.VerifyLeader())
}

func (n *Node) leaderRaft() (*raft.Raft, error) {
	r := n.raft.Load()
	if r == nil {
		return nil, sheaf.Unavailable.New("this server is starting")
	}
	if r.State() != raft.Leader {
		return nil, n.NotLeader()
	}
	return r, nil
}

// NotLeader returns the error for a write on a follower. Its class is NotLeader if the leader is known, else
// Unavailable.
func (n *Node) NotLeader() error {
	address, self := n.Leader()
	if self {
		address = ""
	}
	class, msg := sheaf.NotLeader, "this server does not lead"
	if address == "" {
		class, msg = sheaf.Unavailable, "the servers have no leader"
	}
	return class.New(msg).WithCause(&LeaderError{address}).WithHint("try again in a moment")
}

// await waits for the result of a raft operation, until ctx ends or raft has shut down.
func (n *Node) await(ctx context.Context, f raft.Future) error {
	failAtShutdown(f, n.stopped)
	err := ctx.Err()
	if err == nil {
		if ctx.Done() == nil {
			err = f.Error()
		} else {
			done := make(chan error, 1)
			go func() { done <- f.Error() }()
			select {
			case err = <-done:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return n.NotLeader()
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.Is(err, raft.ErrEnqueueTimeout):
		return timeoutError(err)
	}
	return sheaf.Unavailable.New("the servers could not agree").WithCause(err).WithHint("it may have been done: asking again is safe")
}

// failAtShutdown makes a future fail once stopped is closed. Raft never responds to those that are in one of its buffered channels when it
// shuts down. Its futures have a field for this, which it sets only for a few kinds, and their types are not exported.
func failAtShutdown(f raft.Future, stopped chan struct{}) {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		if field := v.Elem().FieldByName("ShutdownCh"); field.CanSet() && field.IsNil() {
			field.Set(reflect.ValueOf(stopped))
		}
	}
}

func timeoutError(err error) error {
	return sheaf.TimedOut.New("the servers did not answer in time").WithCause(err).WithHint("it may have been done: asking again is safe")
}

// Leader returns the RPC address of the leader, or "" if none is known, and whether this server leads.
func (n *Node) Leader() (address string, self bool) {
	r := n.raft.Load()
	if r == nil {
		return "", false
	}
	a, id := r.LeaderWithID()
	return string(a), string(id) == n.config.Identity.Server && a != ""
}

// LeaderTerm returns the term of the leader that this server knows, or 0 if it knows none.
func (n *Node) LeaderTerm() uint64 {
	r := n.raft.Load()
	if r == nil {
		return 0
	}
	term := r.CurrentTerm() // read first: raft forgets the leader before it begins a term
	if address, _ := r.LeaderWithID(); address == "" {
		return 0
	}
	return term
}

// Loading reports whether Run is still checking the log or restoring the snapshot.
func (n *Node) Loading() bool { return n.raft.Load() == nil }

// LastContact returns the time since the last contact with the leader; 0 on the leader.
func (n *Node) LastContact() time.Duration {
	r := n.raft.Load()
	if r == nil || r.State() == raft.Leader {
		return 0
	}
	last := r.LastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}

// Peers returns the servers of the latest configuration, including this one.
func (n *Node) Peers() []Peer {
	r := n.raft.Load()
	if r == nil {
		return nil
	}
	f := r.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return configPeers(f.Configuration())
}

func configPeers(c raft.Configuration) []Peer {
	var peers []Peer
	for _, s := range c.Servers {
		peers = append(peers, Peer{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return peers
}
