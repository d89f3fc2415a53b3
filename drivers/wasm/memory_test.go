package wasm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// WASM runtimes leak if they are not closed. Neither worker nor driver may grow with the number of
// executions.
func TestMemoryStaysFlat(t *testing.T) {
	s := newFixture(t, Options{Lanes: 1})
	touch := s.start(guest{memory: [2]byte{64, 64}, body: []byte{ // writes to its last page
		0x41, 0x80, 0x80, 0xfc, 0x01, 0x41, 1, 0x36, 2, 0,
	}}.bytes())
	batch := func(n int) uint64 {
		var wait []string
		for range n {
			start := s.cloneStart(touch)
			wait = append(wait, start.Execution)
			s.Start(start)
			if len(wait) == 50 {
				for _, id := range wait {
					if x := s.Wait(id).Exited; x.ExitCode != 0 || x.PeakMemoryBytes != 64*wasmPage {
						t.Fatalf("got %v, want exit code 0 and a peak of 64 pages", x)
					}
				}
				wait = wait[:0]
			}
		}
		var limit uint64
		waitFor(t, "a worker idles", func() bool {
			s.driver.pool.mu.Lock()
			defer s.driver.pool.mu.Unlock()
			for _, c := range s.driver.pool.idle {
				limit = max(limit, statmBytes(strconv.Itoa(c.cmd.Process.Pid), statmResident))
			}
			return limit > 0
		})
		return limit
	}
	warm := batch(5000)
	if after := batch(15000); after > warm+4<<20 {
		t.Errorf("got %d KiB after 20,000 executions, want at most 4 MiB more than the %d KiB after 5,000", after>>10, warm>>10)
	}
}

func TestGuestMemory(t *testing.T) {
	m, err := newGuestMemory()
	if err != nil {
		t.Fatal(err)
	}
	const limit = 70 << 20
	for range 3 {
		m.reset(limit + 1)
		if b := m.Reallocate(limit + wasmPage); b != nil || !m.growFailed {
			t.Errorf("growth past the limit: got %d bytes and growFailed %v, want none and true", len(b), m.growFailed)
		}
		b := m.Reallocate(wasmPage)
		for _, size := range []uint64{wasmPage, retainedBytes, retainedBytes + wasmPage, limit} {
			grown := m.Reallocate(size)
			if len(grown) != int(size) || &grown[0] != &b[0] {
				t.Fatalf("grown to %d bytes, want %d in place", len(grown), size)
			}
			for _, i := range []uint64{size - wasmPage, size - 1} {
				if grown[i] != 0 {
					t.Fatalf("byte %d: got the previous guest's data, want 0", i)
				}
				grown[i] = 0xff
			}
			if size < limit {
				clear(grown)
			}
		}
		m.Free()
		if m.peak != limit || m.mapped > retainedMapping {
			t.Errorf("got peak %d with %d bytes mapped, want the limit and at most retainedMapping", m.peak, m.mapped)
		}
	}
}

// A module is compiled once for the node, even if many runs prepare it concurrently.
func TestCompiledOnce(t *testing.T) {
	d, state := newDriver(t, Options{}), newState(t)
	module := writeFile(t, "m.wasm", noopModule)
	var wait sync.WaitGroup
	for range 8 {
		wait.Go(func() {
			if p, err := prepare(t, d, state, module); err != nil || "sha256:"+p.Handle != p.Digest {
				t.Errorf("prepare: got %v, %v, want the digest as the handle", p, err)
			}
		})
	}
	wait.Wait()
	if d.modules.compilations != 1 {
		t.Errorf("compiled %d times, want once", d.modules.compilations)
	}
	compiled, err := filepath.Glob(state + "/wasm/*/compiled/*/*")
	if err != nil || len(compiled) != 1 {
		t.Errorf("the cache holds %v, %v; want one file", compiled, err)
	}
	if left, _ := filepath.Glob(state + "/wasm/new-*"); len(left) > 0 {
		t.Errorf("got leftover temporary files %v, want none", left)
	}
}

// A run uses the copy of the module from its preparation, and a corrupt copy is reported.
func TestStoreKeepsTheModule(t *testing.T) {
	s := newFixture(t, Options{Lanes: 1})
	start := s.start(exitModule)
	var config struct{ Module string }
	if c, err := parseConfig(start.ConfigJson); err == nil {
		config.Module = strings.TrimPrefix(c.Module, "file://")
	}
	if err := os.WriteFile(config.Module, trapModule, 0o644); err != nil {
		t.Fatal(err)
	}
	if x := s.Run(start).Exited; x.ExitCode != 7 {
		t.Errorf("after the file was changed: exited = %v, want 7", x)
	}
	if err := os.RemoveAll(filepath.Join(s.state, storeName, start.Handle, cacheDir)); err != nil {
		t.Fatal(err)
	}
	s.driver.pool.mu.Lock()
	s.driver.pool.retire(func(*workerProcess) bool { return true })
	s.driver.pool.mu.Unlock()
	if x := s.Run(s.cloneStart(start)).Exited; x.ExitCode != 7 {
		t.Errorf("without the compile cache: exited = %v, want 7", x)
	}

	corrupt := s.start(noopModule)
	copied := filepath.Join(s.state, storeName, corrupt.Handle, moduleFile)
	b, err := os.ReadFile(copied)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-1] ^= 1
	if err := os.WriteFile(copied, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if x := s.Run(corrupt).Exited; !x.NotStarted || !strings.Contains(x.Error, "corrupt") {
		t.Errorf("with a flipped bit: exited = %v, want not started and corrupt", x)
	}
}

// A released module stays on disk, and its handle becomes invalid.
func TestRelease(t *testing.T) {
	s := newFixture(t, Options{})
	start := s.start(noopModule)
	if err := s.driver.Release(context.Background(), start.Handle); err != nil {
		t.Fatal(err)
	}
	if x := s.Run(start).Exited; !x.NotStarted {
		t.Errorf("exited = %v, want not started", x)
	}
	if _, err := os.Stat(filepath.Join(s.state, storeName, start.Handle, moduleFile)); err != nil {
		t.Error(err)
	}
}

// The next run of a module starts no compiler, unless the module was removed from the store.
func TestUnusedModulesStayCompiled(t *testing.T) {
	d, state := newDriver(t, Options{}), newState(t)
	module := writeFile(t, "m.wasm", noopModule)
	var handle string
	use := func(compilations int) {
		t.Helper()
		p, err := prepare(t, d, state, module)
		if err != nil {
			t.Fatal(err)
		}
		handle = p.Handle
		if d.modules.compilations != compilations {
			t.Errorf("compiled %d times, want %d", d.modules.compilations, compilations)
		}
	}
	removed := func() bool { return d.modules.evict(handle, func() error { return nil }) }
	release := func() { _ = d.Release(context.Background(), handle) }
	use(1)
	if removed() {
		t.Error("a module in use was removed, want it retained")
	}
	release()
	use(1)
	release()
	if !removed() {
		t.Error("an unused module was retained, want it removed")
	}
	use(2)
	state = newState(t)
	release()
	use(3)
	release()
	if n := len(d.modules.byDigest); n != 1 || len(d.modules.unused) != 1 {
		t.Errorf("%d modules are known, %v remembered; want one", n, d.modules.unused)
	}
	for i := range 2 * maxUnusedModules {
		name := fmt.Sprint(i)
		ready := make(chan struct{})
		close(ready)
		d.modules.byDigest[name] = &preparedModule{refs: 1, ready: ready}
		d.modules.release(name)
	}
	if n := len(d.modules.byDigest); n != maxUnusedModules || len(d.modules.unused) != maxUnusedModules {
		t.Errorf("%d modules are known and %d remembered, want %d", n, len(d.modules.unused), maxUnusedModules)
	}
}

func TestConfigIsReadStrictly(t *testing.T) {
	_, err := parseConfig([]byte(`{"module": "/m", "argz": []}`))
	if e, ok := errors.AsType[*sheaf.Error](err); !ok || e.Class != sheaf.Invalid {
		t.Errorf("unknown argument: got %v, want class invalid", err)
	}
	c, err := parseConfig([]byte(`{"module": "file:///a%20b/prog.wasm", "args": ["x", "y"]}`))
	if err != nil || fmt.Sprint(c.argv()) != "[prog.wasm x y]" {
		t.Errorf("got argv %q, %v, want [prog.wasm x y]", c.argv(), err)
	}
}
