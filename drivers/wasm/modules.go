package wasm

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// compileTimeout bounds the compilation of one module. Go's own compiler, built as a module of 30 MB, takes a
// quarter of it.
const compileTimeout = 2 * time.Minute

// maxRemembered bounds the unused modules that the driver remembers as compiled, so that their next run
// starts no compiler. Each takes some hundred bytes.
const maxRemembered = 256

// modules holds the modules that this driver has prepared.
type modules struct {
	spawner *spawner

	mu         sync.Mutex
	byName     map[string]*prepared // by digest, which is the handle
	remembered []string             // digests of unreferenced modules, the last released one at the end
	started    int                  // number of started compilations; for tests
}

// prepared is a module in the store. ready is closed when it is compiled; minMemory and err are valid from
// then on.
type prepared struct {
	ref       moduleRef
	refs      int
	ready     chan struct{}
	minMemory uint64
	err       error
}

func newModules(s *spawner) *modules {
	return &modules{spawner: s, byName: map[string]*prepared{}}
}

func (m *modules) prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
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
	m.spawner.mark(req.StateDir)
	store := storeIn(req.StateDir)
	ref, err := store.add(path)
	if err != nil {
		return nil, err
	}
	digest := "sha256:" + ref.digest
	if req.PinnedDigest != "" && req.PinnedDigest != digest {
		return nil, sheaf.Invalid.Errorf("the module %s is %s, and the run was submitted with %s", path, digest, req.PinnedDigest).
			WithField("config.module").WithHint("submit the job again to use the module as it is now")
	}
	p, err := m.compiled(ctx, ref)
	if err != nil {
		return nil, fmt.Errorf("module %s: %w", path, err)
	}
	if limit := uint64(req.MemoryBytes); req.MemoryBytes > 0 && p.minMemory > limit/wasmPage*wasmPage {
		m.release(ref.digest)
		return nil, sheaf.Invalid.Errorf("the module needs %d bytes of memory to start", p.minMemory).WithField("resources.memory").
			WithLimitf("%d bytes", limit).WithHint("raise memory in resources")
	}
	store.trim(m.drop)
	return &driverpb.PrepareResponse{Handle: ref.digest, Digest: digest}, nil
}

// compiled returns the module once it is compiled. Concurrent callers share one compilation. On success it
// adds a reference.
func (m *modules) compiled(ctx context.Context, ref moduleRef) (*prepared, error) {
	for {
		m.mu.Lock()
		p := m.byName[ref.digest]
		if p != nil && p.ref != ref && p.idle() {
			p = nil // it was compiled in another store
		}
		mine := p == nil
		if mine {
			m.recall(ref.digest)
			p = &prepared{ref: ref, ready: make(chan struct{})}
			m.byName[ref.digest] = p
			m.started++
		}
		m.mu.Unlock()
		if mine {
			p.minMemory, p.err = m.spawner.compile(ctx, ref)
			if p.err != nil {
				m.mu.Lock()
				delete(m.byName, ref.digest)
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
			m.byName[ref.digest] = p
			m.recall(ref.digest)
			m.mu.Unlock()
			return p, nil
		case mine || sheaf.ClassOf(p.err) == sheaf.Invalid:
			return nil, p.err
		}
		// The other caller's compilation was abandoned, so this caller tries.
	}
}

// get returns the module of a handle.
func (m *modules) get(handle string) (moduleRef, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.byName[handle]
	if p == nil || p.refs == 0 {
		return moduleRef{}, false
	}
	return p.ref, true
}

// release drops a reference. The module is still remembered as compiled.
func (m *modules) release(handle string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.byName[handle]
	if p == nil || p.refs == 0 {
		return
	}
	if p.refs--; p.refs > 0 {
		return
	}
	m.remembered = append(m.remembered, handle)
	if len(m.remembered) > maxRemembered {
		delete(m.byName, m.remembered[0])
		m.remembered = slices.Delete(m.remembered, 0, 1)
	}
}

// idle reports whether the module is compiled and has no references. The caller holds modules.mu.
func (p *prepared) idle() bool {
	select {
	case <-p.ready:
		return p.refs == 0
	default:
		return false
	}
}

// recall removes a digest from the list of unreferenced modules. The caller holds mu.
func (m *modules) recall(digest string) {
	m.remembered = slices.DeleteFunc(m.remembered, func(d string) bool { return d == digest })
}

// drop removes a module from the store with remove and forgets it, unless it is in use.
func (m *modules) drop(digest string, remove func() error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.byName[digest]; p != nil {
		if !p.idle() {
			return false
		}
		delete(m.byName, digest)
		m.recall(digest)
	}
	return remove() == nil
}
