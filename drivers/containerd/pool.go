package containerd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Executions that may share a container run in pooled ones, one after another. An execution takes an idle pooled container. If there is
// none, it waits for the first that another execution returns or that is created.

const (
	// defaultIdleTTL is how long a container is kept for the next execution.
	defaultIdleTTL = 30 * time.Second
	// maxIdle bounds the idle containers of all kinds: each holds some 10 MiB of memory, and its image.
	maxIdle = 16
)

// pool holds the pooled containers of one kind.
type pool struct {
	key      string
	idle     []*worker // most recently used last
	waiting  []chan acquireResult
	creating int // containers being created; at least one for each waiting execution
}

// acquireResult is a worker for a waiting execution, or the reason why there is none.
type acquireResult struct {
	w   *worker
	err error
}

// poolKey identifies the kind of a container. Executions with the same key may use the same container.
func poolKey(e *execution, names hostFiles, mounts []detachedMount) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s %q", names.key(), e.start.PoolKey(), e.conf.Cwd)
	for _, h := range mounts {
		if !inScratch(h.target) {
			fmt.Fprintf(&b, " %q %t", h.target, h.file)
		}
	}
	return b.String()
}

// acquire gets a container for the exclusive use of e.
func (s *session) acquire(e *execution, mounts []detachedMount) (*worker, error) {
	if e.stop.requestedSignal() != 0 {
		return nil, errStopped
	}
	if e.conf.WritableRoot { // a container that came too late would stay idle on a directory that the client removes
		if !s.driver.acquireSlot(s.ctx) {
			return nil, errors.New("the driver was closed")
		}
		defer s.driver.releaseSlot()
		return s.newWorker(e.id, e, mounts)
	}
	names, err := newHostFiles(e.start)
	if err != nil {
		return nil, err
	}
	key := poolKey(e, names, mounts)
	s.mu.Lock()
	p := s.getPool(key)
	if n := len(p.idle); n > 0 {
		w := p.idle[n-1]
		p.idle, s.idle = p.idle[:n-1], s.idle-1
		w.expiry.Stop()
		s.mu.Unlock()
		return w, nil
	}
	result := make(chan acquireResult, 1)
	p.waiting = append(p.waiting, result)
	if p.creating < len(p.waiting) {
		p.creating++
		s.wg.Go(func() { s.createWorker(p, e, mounts) })
	}
	s.mu.Unlock()
	select {
	case g := <-result:
		return g.w, g.err
	case <-e.stop.wake:
		err = errStopped
	case <-s.ctx.Done():
		err = errors.New("the driver was closed")
	}
	s.mu.Lock()
	if i := slices.Index(p.waiting, result); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
		s.mu.Unlock()
		return nil, err
	}
	s.mu.Unlock()
	if g := <-result; g.w != nil { // it arrived at the same moment
		s.release(g.w)
	}
	return nil, err
}

// getPool returns the pool with that key. The caller holds s.mu.
func (s *session) getPool(key string) *pool {
	p := s.pools[key]
	if p == nil {
		p = &pool{key: key}
		s.pools[key] = p
	}
	return p
}

// createWorker creates a container, if an execution is still waiting once a slot is free.
func (s *session) createWorker(p *pool, e *execution, mounts []detachedMount) {
	result := s.driver.acquireSlot(s.ctx)
	s.mu.Lock()
	if !result || len(p.waiting) == 0 {
		p.creating--
		s.prunePool(p)
		s.mu.Unlock()
		if result {
			s.driver.releaseSlot()
		}
		return
	}
	s.mu.Unlock()
	w, err := s.newWorker(p.key, e, mounts)
	s.driver.releaseSlot()
	s.mu.Lock()
	p.creating--
	s.mu.Unlock()
	if err == nil {
		s.release(w)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(p.waiting) > 0 {
		p.waiting[0] <- acquireResult{err: err}
		p.waiting = p.waiting[1:]
	}
	s.prunePool(p)
}

// release gives a clean container to the execution that has waited longest, or keeps it for a while.
func (s *session) release(w *worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.getPool(w.pool)
	if len(p.waiting) > 0 {
		p.waiting[0] <- acquireResult{w: w}
		p.waiting = p.waiting[1:]
		return
	}
	if s.ctx.Err() != nil || s.idle >= maxIdle {
		s.retire(w)
		s.prunePool(p)
		return
	}
	p.idle, s.idle = append(p.idle, w), s.idle+1
	if w.expiry == nil {
		w.expiry = time.AfterFunc(s.driver.idleTTL, func() { s.expire(w) })
	} else {
		w.expiry.Reset(s.driver.idleTTL)
	}
}

// expire terminates a container that has been idle for long.
func (s *session) expire(w *worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.getPool(w.pool)
	if i := slices.Index(p.idle, w); i >= 0 { // otherwise it was taken at the last moment
		p.idle, s.idle = slices.Delete(p.idle, i, i+1), s.idle-1
		s.retire(w)
	}
	s.prunePool(p)
}

// retireAll terminates all idle containers. Containers in use are terminated when they are returned.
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
		s.prunePool(p)
	}
}

// retire terminates an idle container that is in no list. The caller holds s.mu.
func (s *session) retire(w *worker) {
	s.wg.Go(func() {
		w.close()
		s.driver.cleanup(s.clientCtx, w.container)
	})
}

// prunePool removes an empty pool. The caller holds s.mu.
func (s *session) prunePool(p *pool) {
	if len(p.idle)+len(p.waiting)+p.creating == 0 && s.pools[p.key] == p {
		delete(s.pools, p.key)
	}
}
