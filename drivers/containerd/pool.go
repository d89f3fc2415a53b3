package containerd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Executions that may share a container run in kept ones, one after another. An execution takes an idle kept
// container. If there is none, it waits for the first that another execution returns or that is created.

const (
	// idleLife is how long a container is kept for the next execution.
	idleLife = 30 * time.Second
	// maxIdle bounds the idle containers of all kinds: each holds some 10 MiB of memory, and its image.
	maxIdle = 16
)

// pool holds the kept containers of one kind.
type pool struct {
	key     string
	idle    []*worker // most recently used last
	waiting []chan given
	making  int // containers being created; at least one for each waiting execution
}

// given is a worker for a waiting execution, or the reason why there is none.
type given struct {
	w   *worker
	err error
}

// poolKey identifies the kind of a container. Executions with the same key may use the same container.
func poolKey(start *driverpb.Start, names names, held []held) string {
	var b strings.Builder
	b.WriteString(names.key() + " " + start.PoolKey())
	for _, h := range held {
		if !inScratch(h.target) {
			fmt.Fprintf(&b, " %q %t", h.target, h.file)
		}
	}
	return b.String()
}

// acquire gets a container for the exclusive use of e.
func (s *session) acquire(e *execution, held []held) (*worker, error) {
	if e.stop.asked() != 0 {
		return nil, errStopped
	}
	names, err := namesOf(e.start)
	if err != nil {
		return nil, err
	}
	key := poolKey(e.start, names, held)
	s.mu.Lock()
	p := s.pool(key)
	if n := len(p.idle); n > 0 {
		w := p.idle[n-1]
		p.idle, s.idle = p.idle[:n-1], s.idle-1
		w.expiry.Stop()
		s.mu.Unlock()
		return w, nil
	}
	turn := make(chan given, 1)
	p.waiting = append(p.waiting, turn)
	if p.making < len(p.waiting) {
		p.making++
		s.all.Go(func() { s.make(p, e.start, held) })
	}
	s.mu.Unlock()
	select {
	case g := <-turn:
		return g.w, g.err
	case <-e.stop.wake:
		err = errStopped
	case <-s.ctx.Done():
		err = errors.New("the driver was closed")
	}
	s.mu.Lock()
	if i := slices.Index(p.waiting, turn); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
		s.mu.Unlock()
		return nil, err
	}
	s.mu.Unlock()
	if g := <-turn; g.w != nil { // it arrived at the same moment
		s.giveBack(g.w)
	}
	return nil, err
}

// pool returns the pool with that key. The caller holds s.mu.
func (s *session) pool(key string) *pool {
	p := s.pools[key]
	if p == nil {
		p = &pool{key: key}
		s.pools[key] = p
	}
	return p
}

// make creates a container, if an execution is still waiting when its turn comes.
func (s *session) make(p *pool, start *driverpb.Start, held []held) {
	turn := s.driver.turn(s.ctx)
	s.mu.Lock()
	if !turn || len(p.waiting) == 0 {
		p.making--
		s.tidy(p)
		s.mu.Unlock()
		if turn {
			s.driver.over()
		}
		return
	}
	s.mu.Unlock()
	w, err := s.newWorker(p.key, start, held)
	s.driver.over()
	s.mu.Lock()
	p.making--
	s.mu.Unlock()
	if err == nil {
		s.giveBack(w)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(p.waiting) > 0 {
		p.waiting[0] <- given{err: err}
		p.waiting = p.waiting[1:]
	}
	s.tidy(p)
}

// giveBack gives a clean container to the execution that has waited longest, or keeps it for a while.
func (s *session) giveBack(w *worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.pool(w.pool)
	if len(p.waiting) > 0 {
		p.waiting[0] <- given{w: w}
		p.waiting = p.waiting[1:]
		return
	}
	if s.ctx.Err() != nil || s.idle >= maxIdle {
		s.retire(w)
		s.tidy(p)
		return
	}
	p.idle, s.idle = append(p.idle, w), s.idle+1
	if w.expiry == nil {
		w.expiry = time.AfterFunc(s.driver.idle, func() { s.expire(w) })
	} else {
		w.expiry.Reset(s.driver.idle)
	}
}

// expire ends a container that has been idle for long.
func (s *session) expire(w *worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.pool(w.pool)
	if i := slices.Index(p.idle, w); i >= 0 { // otherwise it was taken at the last moment
		p.idle, s.idle = slices.Delete(p.idle, i, i+1), s.idle-1
		s.retire(w)
	}
	s.tidy(p)
}

// retireAll ends all idle containers. Containers in use are ended when they are returned.
func (s *session) retireAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.pools {
		for _, w := range p.idle {
			s.idle--
			w.expiry.Stop()
			s.retire(w)
		}
		p.idle = nil
		s.tidy(p)
	}
}

// retire ends an idle container that is in no list. The caller holds s.mu.
func (s *session) retire(w *worker) {
	s.all.Go(func() {
		w.end()
		s.driver.clear(s.client, w.container)
	})
}

// tidy removes an empty pool. The caller holds s.mu.
func (s *session) tidy(p *pool) {
	if len(p.idle)+len(p.waiting)+p.making == 0 && s.pools[p.key] == p {
		delete(s.pools, p.key)
	}
}
