package execution

import "github.com/sheaf-run/agent/sheaf"

// Effects lists the work for the caller, in the order of the fields. The caller reports the outcome of each item with the method named.
type Effects struct {
	Prepare        []*Run       // have the driver prepare the run: Prepared
	Fetch          []Fetch      // get the shards of a window: Fetched, FetchFailed
	CancelPrefetch []*Prefetch  // retracted or killed: call their Stop
	Prefetch       []*Prefetch  // fetch their inputs, which are remote; no report is expected
	StageAhead     []*Prefetch  // create their directories, and keep them for their Stage
	Stage          []*Execution // create its directories: Staged, StageFailed
	Unstage        []*Execution // killed meanwhile: cancel its staging soon, since it may be waiting for a host
	Start          []*Execution // hand it to its driver: Started, Exited
	Stop           []*Execution // have its driver stop it; Execution.Stop has the reason
	StopWorker     []*Worker    // end its process: WorkerStopped
	Collect        []*Execution // digest the outputs of a success, then remove the rest: Collected, CollectFailed
	Store          []*Execution // write its Result durably: Stored
	Send           []*Result    // durable: send when there is a session: Acked
	Keep           []*Result    // acked: its output stays, or there is none
	Drop           []*Result    // acked: delete its output
	StartBuiltin   []*Execution // start a split or merge: BuiltinSealed, BuiltinFailed
	CancelBuiltin  []*Execution // cancel a split or merge
	Forget         []*Run       // nothing is left of it; Run.Deleted says whether to delete its data too

	Reports []*Execution // running for a while: report to the servers
	Save    []*Execution // outlived CheckpointAge: write to the checkpoint
	Watch   []*Execution // outlived CheckpointAge: measure its disk use
	Hung    []*Execution // its driver was asked to stop it and has not
}

// Fetch requests the shards of consecutive partitions.
type Fetch struct {
	Run          *Run
	First, Count uint32
}

// Empty reports whether there is no work.
func (f *Effects) Empty() bool {
	return len(f.Prepare)+len(f.Fetch)+len(f.CancelPrefetch)+len(f.Prefetch)+len(f.StageAhead)+len(f.Stage)+len(f.Unstage)+len(f.Start)+
		len(f.Stop)+len(f.Collect)+len(f.Store)+len(f.Send)+len(f.Keep)+len(f.Drop)+len(f.StartBuiltin)+len(f.CancelBuiltin)+len(f.Forget)+
		len(f.Reports)+len(f.Save)+len(f.Watch)+len(f.Hung)+len(f.StopWorker) == 0
}

// reset empties the batches and keeps their memory.
func (f *Effects) reset() {
	truncate(&f.Prepare, &f.Forget)
	truncate(&f.Fetch)
	truncate(&f.StopWorker)
	truncate(&f.CancelPrefetch, &f.Prefetch, &f.StageAhead)
	truncate(&f.Stage, &f.Unstage, &f.Start, &f.Stop, &f.Collect, &f.Store, &f.StartBuiltin, &f.CancelBuiltin, &f.Reports, &f.Save,
		&f.Watch, &f.Hung)
	truncate(&f.Send, &f.Keep, &f.Drop)
}

func truncate[T any](batches ...*[]T) {
	for _, b := range batches {
		clear(*b)
		*b = (*b)[:0]
	}
}

// Shards are fetched shards, from partition First on; nil for a missing one.
type Shards struct {
	First  uint32
	Shards []*sheaf.Shard
}
