package transfer

import (
	"context"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

// Locks lets one copy of an attempt arrive at a time. Otherwise one that is superseded could delete the files of one that counts. The zero
// value is ready for use.
type Locks struct {
	mu   sync.Mutex
	held map[lockKey]chan struct{} // closed when it is unlocked
}

type lockKey struct {
	run sheaf.RunID
	store.Key
}

// Lock locks all of the attempts, once none of them is locked.
func (l *Locks) Lock(ctx context.Context, run sheaf.RunID, keys []store.Key) (unlock func(), err error) {
	for {
		l.mu.Lock()
		i := slices.IndexFunc(keys, func(k store.Key) bool { return l.held[lockKey{run, k}] != nil })
		if i < 0 {
			break
		}
		unlocked := l.held[lockKey{run, keys[i]}]
		l.mu.Unlock()
		select {
		case <-unlocked:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	defer l.mu.Unlock()
	if l.held == nil {
		l.held = map[lockKey]chan struct{}{}
	}
	unlocked := make(chan struct{})
	for _, k := range keys {
		l.held[lockKey{run, k}] = unlocked
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, k := range keys {
			delete(l.held, lockKey{run, k})
		}
		close(unlocked)
	}, nil
}
