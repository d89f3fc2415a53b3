package wasm

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// maxUnusedModules bounds the unused modules that the driver remembers as compiled, so that their next run
// starts no compiler. Each takes some hundred bytes.
const maxUnusedModules = 256

// moduleCache holds the modules that this driver has prepared.
type moduleCache struct {
	spawner *spawner

	mu           sync.Mutex
	byDigest     map[string]*preparedModule // by digest, which is the handle
	unused       []string                   // digests of unreferenced modules, the last released one at the end
	compilations int                        // number of started compilations; for tests
}

// preparedModule is a module in the store. ready is closed when it is compiled; minMemory and err are valid from
// then on.
type preparedModule struct {
	ref       moduleRef
	refs      int
	ready     chan struct{}
	minMemory uint64
	err       error
}

func newModuleCache(s *spawner) *moduleCache {
	return &moduleCache{spawner: s, byDigest: map[string]*preparedModule{}}
}

func (m *moduleCache) prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	config, err := parseConfig(req.ConfigJson)
	if err != nil {
		return nil, err
	}
	if n := req.Network; n != "" && n != "none" {
		return nil, sheaf.Invalid.Errorf("network %q is not available: WebAssembly tasks have none", n).WithField("network").
			WithHint(`leave network out, or write network = "none"`)
	}
	path, err := modulePath(config.Module)
	if err != nil {
		return nil, err
	}
	if req.StateDir == "" {
		return nil, fmt.Errorf("prepare module: no state directory is set")
	}
	m.spawner.commandLine(req.StateDir)
	store := newStore(req.StateDir)
	ref, err := store.add(path)
	if err != nil {
		return nil, err
	}
	digest := "sha256:" + ref.digest
	if req.PinnedDigest != "" && req.PinnedDigest != digest {
		return nil, sheaf.Invalid.Errorf("the module %s is %s, and the run was submitted with %s", path, digest, req.PinnedDigest).
			WithField("config.module").WithHint("submit the job again to use the module as it is now")
	}
	p, err := m.acquire(ctx, ref)
	if err != nil {
		return nil, fmt.Errorf("module %s: %w", path, err)
	}
	if limit := uint64(req.MemoryBytes); req.MemoryBytes > 0 && p.minMemory > limit/wasmPage*wasmPage {
		m.release(ref.digest)
		return nil, sheaf.Invalid.Errorf("the module needs %d bytes of memory to start", p.minMemory).WithField("resources.memory").
			WithLimitf("%d bytes", limit).WithHint("raise memory in resources")
	}
	store.evict(m.evict)
	return &driverpb.PrepareResponse{Handle: ref.digest, Digest: digest}, nil
}

// acquire returns the module once it is compiled. Concurrent callers share one compilation. On success it
// adds a reference.
func (m *moduleCache) acquire(ctx context.Context, ref moduleRef) (*preparedModule, error) {
	for {
		m.mu.Lock()
		p := m.byDigest[ref.digest]
		if p != nil && p.ref != ref && p.idle() {
			p = nil // it was compiled in another store
		}
		first := p == nil
		if first {
			m.markUsed(ref.digest)
			p = &preparedModule{ref: ref, ready: make(chan struct{})}
			m.byDigest[ref.digest] = p
			m.compilations++
		}
		m.mu.Unlock()
		if first {
			p.minMemory, p.err = m.spawner.compileCached(ctx, ref)
			if p.err != nil {
				m.mu.Lock()
				delete(m.byDigest, ref.digest)
				m.mu.Unlock()
			}
			close(p.ready)
		}
		select {
		case <-p.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		switch {
		case p.err == nil:
			m.mu.Lock()
			p.refs++
			m.byDigest[ref.digest] = p
			m.markUsed(ref.digest)
			m.mu.Unlock()
			return p, nil
		case first || sheaf.ClassOf(p.err) == sheaf.Invalid:
			return nil, p.err
		}
		// The other caller's compilation was abandoned, so this caller retries.
	}
}

// get returns the module of a handle.
func (m *moduleCache) get(handle string) (moduleRef, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.byDigest[handle]
	if p == nil || p.refs == 0 {
		return moduleRef{}, false
	}
	return p.ref, true
}

// release drops a reference. The module is still remembered as compiled.
func (m *moduleCache) release(handle string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.byDigest[handle]
	if p == nil || p.refs == 0 {
		return
	}
	p.refs--
	if p.refs > 0 {
		return
	}
	m.unused = append(m.unused, handle)
	if len(m.unused) > maxUnusedModules {
		delete(m.byDigest, m.unused[0])
		m.unused = slices.Delete(m.unused, 0, 1)
	}
}

// idle reports whether the module is compiled and has no references. The caller holds modules.mu.
func (p *preparedModule) idle() bool {
	select {
	case <-p.ready:
		return p.refs == 0
	default:
		return false
	}
}

// markUsed removes a digest from the list of unreferenced modules. The caller holds mu.
func (m *moduleCache) markUsed(digest string) {
	m.unused = slices.DeleteFunc(m.unused, func(d string) bool { return d == digest })
}

// evict removes a module from the store with remove and forgets it, unless it is in use.
func (m *moduleCache) evict(digest string, remove func() error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.byDigest[digest]; p != nil {
		if !p.idle() {
			return false
		}
		delete(m.byDigest, digest)
		m.markUsed(digest)
	}
	return remove() == nil
}
