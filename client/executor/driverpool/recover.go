package driverpool

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Recovery is what a driver has found of the executions of an earlier process.
type Recovery struct {
	Driver  *Driver
	running []string
	// Err is why the driver could not check.
	Err error
}

// MayBeRunning reports whether the driver has found an execution, or could not check.
func (r Recovery) MayBeRunning(id string) bool { return r.Err != nil || slices.Contains(r.running, id) }

// Recover fingerprints all drivers concurrently. Each re-attaches to its known executions, and kills all others. Recover blocks the loop,
// so it is called before that handles any input.
func (p *Pool) Recover(known map[string][]*driverpb.Known) []Recovery {
	ctx := p.loop.Context()
	list := make([]Recovery, len(p.drivers))
	var wg sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(p.drivers)) {
		d := p.drivers[name]
		wg.Go(func() {
			d.setFingerprint(d.Fingerprint(ctx))
			running, err := d.Recover(ctx, known[name])
			switch {
			case err != nil:
				if ctx.Err() == nil {
					p.loop.Log.Warn("driver cannot recover its executions", "driver", name, "error", err)
				}
			case len(running) > 0 || p.cfg.KeepIdle:
				d.phase, d.lastUsed = open, time.Now()
			default:
				d.Rest()
			}
			list[i] = Recovery{Driver: d, running: running, Err: err}
		})
	}
	wg.Wait()
	p.loop.Now = time.Now()
	return list
}
