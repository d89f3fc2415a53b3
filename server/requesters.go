package server

import (
	"context"
	"hash/maphash"
	"sync"

	"github.com/sheaf-run/agent/server/consensus"
)

// requesters records who requested the commands that this server is writing to the log. The log names only the submitters of runs, so
// only the events of this server have it.
type requesters struct {
	seed  maphash.Seed
	mu    sync.Mutex
	names map[uint64]string // by hash of the command
}

func newRequesters() *requesters {
	return &requesters{seed: maphash.MakeSeed(), names: map[uint64]string{}}
}

type requesterKey struct{}

// WithRequester returns a context for changes that a user requests. The name appears in the events of this server, and is the
// submitter of new runs.
func WithRequester(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, requesterKey{}, name)
}

// track records the requester of a command until forget is called.
func (x *requesters) track(ctx context.Context, command []byte) (forget func()) {
	name, _ := ctx.Value(requesterKey{}).(string)
	if name == "" {
		return func() {}
	}
	key := maphash.Bytes(x.seed, command)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.names[key] = name
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		delete(x.names, key)
	}
}

// lookup returns the requester of a command, or "".
func (x *requesters) lookup(command []byte) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.names) == 0 { // most commands are the leader's own
		return ""
	}
	return x.names[maphash.Bytes(x.seed, command)]
}

// attributedLog is the log, and records the requester of each command.
type attributedLog struct {
	*consensus.Node
	requesters *requesters
}

// Apply writes a command to the log.
func (l attributedLog) Apply(ctx context.Context, command []byte) (reply any, index uint64, err error) {
	defer l.requesters.track(ctx, command)()
	return l.Node.Apply(ctx, command)
}
