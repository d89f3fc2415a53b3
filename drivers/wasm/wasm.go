// Package wasm is the task driver for WebAssembly modules of WASI preview 1.
//
// Modules run in wazero, in worker processes separate from the driver. A worker runs one execution at a time
// and is reused for the next. To stop a module the driver kills its worker, since checks inside the compiled
// code would make it several times slower. No worker outlives its driver: the kernel kills it when the
// driver's end of a pipe closes.
//
// A guest has no network, only the given environment, an empty standard input, and a file tree (guestfs) with
// its mounts, /tmp and /dev/null. Its memory is bounded by memory_bytes, and the worker's own by a process
// limit. Modules are compiled once for a node, in a separate process, into a cache that all workers read.
package wasm

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Name is the driver's name in a jobspec.
const Name = "wasm"

// Options configure the driver. The agent uses the zero value.
type Options struct {
	// Worker is the command line of a process that calls WorkerMain; by default this binary with the
	// arguments "plugin" and "wasm-worker".
	Worker []string

	// Lanes is how many workers serve short executions; by default one for each CPU. Long executions
	// get additional workers.
	Lanes int

	// IdleAfter is how long idle workers are kept. The last one is kept twelve times as long. By default 5 s.
	IdleAfter time.Duration
}

// defaultIdleAfter keeps workers during the gaps between the waves of a run, and not much longer: each
// holds some megabytes.
const defaultIdleAfter = 5 * time.Second

// Driver implements [drivers.Driver].
type Driver struct {
	modules *moduleCache
	pool    *pool
}

var _ drivers.Driver = (*Driver)(nil)

// New returns a driver. It starts no process before there is a module to compile. Its workers end with
// [Driver.Close] or with the process.
func New(o Options) drivers.Driver {
	if len(o.Worker) == 0 {
		// The link refers to this very binary even after its file was replaced.
		o.Worker = []string{"/proc/self/exe", "plugin", "wasm-worker"}
	}
	if o.Lanes <= 0 {
		o.Lanes = runtime.GOMAXPROCS(0)
	}
	if o.IdleAfter <= 0 {
		o.IdleAfter = defaultIdleAfter
	}
	s := &spawner{command: o.Worker}
	return &Driver{modules: newModuleCache(s), pool: newPool(s, o.Lanes, o.IdleAfter)}
}

// Fingerprint implements [drivers.Driver].
func (d *Driver) Fingerprint(context.Context) (*driverpb.FingerprintResponse, error) {
	attrs := map[string]string{
		"driver.wasm.runtime": "wazero " + wazeroVersion(),
		"driver.wasm.wasi":    "preview1",
		"driver.wasm.signals": "none",
		"driver.wasm.samples": "true",
	}
	if !canConfine() {
		attrs["driver.wasm.missing"] = "Landlock around the runtime (needs Linux 5.13)"
	}
	return &driverpb.FingerprintResponse{Name: Name, Healthy: true, Attributes: attrs}, nil
}

// wazeroVersion returns the wazero version of this binary.
func wazeroVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/tetratelabs/wazero" {
				return m.Version
			}
		}
	}
	return "unknown"
}

// Prepare implements [drivers.Driver]: it copies the module into the state
// directory, checks it and compiles it. Errors in the module or the config
// are errors of class sheaf.Invalid, sheaf.TooLarge or sheaf.Unsupported.
func (d *Driver) Prepare(ctx context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	return d.modules.prepare(ctx, req)
}

// Release implements [drivers.Driver]. The compiled module stays in the cache until the space is needed.
func (d *Driver) Release(_ context.Context, handle string) error {
	d.modules.release(handle)
	return nil
}

// Recover implements [drivers.Driver]. No execution outlives its driver, so none is running. It kills workers
// that are found nevertheless.
func (d *Driver) Recover(_ context.Context, req *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	killLeftovers(d.pool.spawner.commandLine(req.StateDir))
	removeStaleCgroups(req.StateDir)
	if dir := d.pool.spawner.workersDir(); dir != "" {
		_ = rmtree.Tree(dir) // new workers get other directories
	}
	return &driverpb.RecoverResponse{}, nil
}

// Execute implements [drivers.Driver]. When it returns, all its executions have ended.
func (d *Driver) Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	return newSession(ctx, d, events).run(commands)
}

// Close terminates the idle workers and waits for all. No Execute may be running.
func (d *Driver) Close() error {
	d.pool.close()
	return nil
}
