package wasm

import (
	"context"
	"fmt"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// compileCPU bounds the CPU time for one module. Go's own compiler, built as a module of 30 MB, takes an eighth of it.
	compileCPU = 4 * time.Minute
	// compileTimeout bounds the wall time. It passes first only on a node that is very busy, so it says nothing about the module.
	compileTimeout = 30 * time.Minute
)

// compile compiles a module into its cache and returns its initial memory. It uses a separate worker, which
// hostile code may crash.
func (s *spawner) compile(ctx context.Context, ref moduleRef) (minMemory uint64, err error) {
	setup := setupMessage{compiler: true, confine: canConfine(), writable: []string{ref.dir}}
	c, err := s.spawn(setup)
	if err != nil {
		return 0, err
	}
	compileCtx, cancel := context.WithTimeout(ctx, compileTimeout)
	defer cancel()
	defer c.close()
	defer context.AfterFunc(compileCtx, c.kill)()
	var l loadResult
	if err = c.awaitReady(); err == nil {
		l, err = c.load(ref)
	}
	switch {
	case ctx.Err() != nil:
		return 0, fmt.Errorf("compile the module: %w", ctx.Err())
	case compileCtx.Err() != nil:
		return 0, sheaf.Unavailable.New("this node is too busy to compile the module").WithLimit(compileTimeout.String())
	case err != nil:
		c.close()
		death := c.exitInfo()
		f := invalidModule("the module crashed its compiler: %s", death.message)
		if state := c.cmd.ProcessState; state.UserTime()+state.SystemTime() > compileCPU-time.Second {
			f = invalidModule("compiling the module takes too long")
			f.limit, f.hint = compileCPU.String()+" of CPU time", "make the module smaller"
		} else if death.outOfMem {
			f = invalidModule("compiling the module takes too much memory")
			f.limit, f.hint = fmt.Sprintf("%d MiB", compilerData>>20), "make the module smaller"
		}
		return 0, f.err()
	}
	if l.fault != nil {
		return 0, l.fault.err()
	}
	return l.minMemory, nil
}
