package executor

import "github.com/sheaf-run/agent/client/execution"

// applyEffects carries out effects until the core has none left. It reuses the memory of fx.
func (e *Executor) applyEffects(fx *execution.Effects) {
	for {
		e.loop.Core.Effects(e.loop.Now, fx)
		if fx.Empty() {
			return
		}
		e.apply(fx)
	}
}

func (e *Executor) apply(fx *execution.Effects) {
	each(fx.Prepare, e.preparer.prepare)
	each(fx.Fetch, e.shards.fetch)
	each(fx.CancelPrefetch, func(p *execution.Prefetch) { p.Stop() })
	each(fx.Prefetch, e.stager.prefetch)
	each(fx.StageAhead, e.stager.stageAhead)
	each(fx.Stage, e.stager.stage)
	each(fx.Unstage, func(x *execution.Execution) { ensureTask(x).unstage() })
	each(fx.Start, e.starter.start)
	each(fx.Stage, e.sampler.begin)
	each(fx.Start, e.sampler.begin)
	each(fx.Stop, e.starter.stop)
	each(fx.StopWorker, e.workers.free)
	if len(fx.Start)+len(fx.Stop) > 0 {
		e.drivers.Flush()
	}
	each(fx.Collect, e.collector.collect)
	each(fx.Drop, e.deliverer.drop)
	e.records.add(fx.Store, fx.Keep, fx.Drop)
	e.recovery.acked(fx.Keep, fx.Drop)
	each(fx.Send, e.deliverer.removeSent)
	e.results.SendResults(fx.Send)
	each(fx.StartBuiltin, e.builtins.start)
	each(fx.CancelBuiltin, e.builtins.cancel)
	each(fx.Forget, e.forget)
	each(fx.Reports, func(x *execution.Execution) { e.logs.open(x) }) // so that readers who follow a log find it
	e.Link.SendRunning(fx.Reports)
	e.state.save(fx.Save)
	e.diskWatch.measure(fx.Watch)
	each(fx.Hung, func(x *execution.Execution) { e.drivers.Kill(runState(x.Run).driver) })
}

func each[T any](list []T, f func(T)) {
	for _, element := range list {
		f(element)
	}
}

// forget releases all that the components hold for a run that has no executions or results left.
func (e *Executor) forget(r *execution.Run) {
	e.shards.forget(r)
	e.stager.forget(r)
	e.preparer.forget(r)
	if runState(r).specSaved {
		e.state.removeRun(r.ID)
	}
	if r.Deleted() && !runState(r).reduce {
		e.Deleter.DeleteRun(r.ID)
	}
}
