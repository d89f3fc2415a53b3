package wasm

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/sheaf-run/agent/drivers/wasm/guestfs"
	"github.com/sheaf-run/agent/sheaf"
)

// workerModules is how many compiled modules a worker keeps: few runs take turns on a node, and a large
// module's code takes megabytes.
const workerModules = 4

// module is a compiled module. Each has a runtime of its own, so that closing it frees everything.
type module struct {
	digest   string
	runtime  wazero.Runtime
	cache    wazero.CompilationCache
	compiled wazero.CompiledModule
}

// load compiles a module into its cache and checks whether it can run.
func (h *host) load(ref moduleRef) loadResult {
	m, f := h.module(ref)
	if f != nil {
		return loadResult{fault: f}
	}
	for _, d := range m.compiled.ExportedMemories() {
		return loadResult{minMemory: uint64(d.Min()) * wasmPage}
	}
	return loadResult{}
}

// module returns a module ready to run, from memory, from the cache on disk, or by compiling it.
func (h *host) module(ref moduleRef) (*module, *fault) {
	for i, m := range h.modules {
		if m.digest == ref.digest {
			copy(h.modules[1:i+1], h.modules[:i])
			h.modules[0] = m
			return m, nil
		}
	}
	if err := h.limit.set(compilerData); err != nil {
		return nil, internalFault(err)
	}
	code, err := os.ReadFile(filepath.Join(ref.dir, moduleFile))
	if err != nil {
		return nil, internalFault(fmt.Errorf("read the prepared module: %w", err))
	}
	if sum := sha256.Sum256(code); hex.EncodeToString(sum[:]) != ref.digest {
		return nil, internalFault(fmt.Errorf("the prepared module %s is corrupt: digest mismatch", ref.dir))
	}
	if f := checkFeatures(code); f != nil {
		return nil, f
	}
	m, f := h.compile(ref, code, true)
	if f != nil && !h.compiler {
		// The cache is missing or corrupt, and this worker may not write a new one.
		m, f = h.compile(ref, code, false)
	}
	if f != nil {
		return nil, f
	}
	// Loading leaves several times as much garbage as it keeps.
	code = nil //nolint:ineffassign // so that the collector below frees it
	debug.FreeOSMemory()
	h.modules = append([]*module{m}, h.modules...)
	if n := len(h.modules); n > workerModules {
		h.modules[n-1].close(h.ctx)
		h.modules = h.modules[:n-1]
	}
	return m, nil
}

// newRuntimeConfig chooses wazero's engine. See RATIONALE.md, "WebAssembly is interpreted on arm64".
func newRuntimeConfig() wazero.RuntimeConfig {
	if runtime.GOARCH == "arm64" {
		return wazero.NewRuntimeConfigInterpreter()
	}
	return wazero.NewRuntimeConfig()
}

func (h *host) compile(ref moduleRef, code []byte, cached bool) (*module, *fault) {
	m := &module{digest: ref.digest}
	// See RATIONALE.md, "WebAssembly has neither exceptions nor tail calls".
	config := newRuntimeConfig().WithCoreFeatures(api.CoreFeaturesV2 | experimental.CoreFeaturesExtendedConst)
	if cached {
		var err error
		if m.cache, err = wazero.NewCompilationCacheWithDir(filepath.Join(ref.dir, cacheDir)); err != nil {
			return nil, internalFault(fmt.Errorf("open the compile cache: %w", err))
		}
		config = config.WithCompilationCache(m.cache)
	}
	m.runtime = wazero.NewRuntimeWithConfig(h.ctx, config)
	ctx := h.ctx
	if h.compiler {
		ctx = experimental.WithCompilationWorkers(ctx, runtime.GOMAXPROCS(0))
	}
	f := m.build(ctx, code, h.tmp)
	if f != nil {
		m.close(h.ctx)
		return nil, f
	}
	return m, nil
}

func (m *module) build(ctx context.Context, code []byte, tmp *guestfs.Tmp) (f *fault) {
	defer func() {
		if p := recover(); p != nil { // wazero's decoder reads hostile bytes here
			f = invalidModule("the module cannot be compiled: %v", p)
		}
	}()
	var err error
	if m.compiled, err = m.runtime.CompileModule(ctx, code); err != nil {
		if pathErr := (*os.PathError)(nil); errors.As(err, &pathErr) {
			return internalFault(fmt.Errorf("write the compile cache: %w", err))
		}
		return compileFault(err)
	}
	if err := instantiateWASI(ctx, m.runtime, tmp); err != nil {
		return internalFault(fmt.Errorf("create the WASI functions: %w", err))
	}
	return validateModule(m.compiled, m.runtime.Module(wasi_snapshot_preview1.ModuleName).ExportedFunctionDefinitions())
}

// close frees everything. If something cannot be closed, it is freed with the process.
func (m *module) close(ctx context.Context) {
	_ = m.runtime.Close(ctx)
	if m.cache != nil {
		_ = m.cache.Close(ctx)
	}
}

func internalFault(err error) *fault {
	return &fault{class: string(sheaf.Internal), msg: err.Error()}
}
