package execution

import "github.com/sheaf-run/agent/sheaf"

// Effects lists the work for the caller, in the order of the fields. The caller answers each item with the
// method named.
type Effects struct {
	Prepare    []*Run       // ask the driver to make the run ready: Prepared
	Fetch      []Fetch      // get the shards of a window: Fetched, FetchFailed
	Leave      []*Ahead     // taken back or killed: call their Stop
	Ahead      []*Ahead     // fetch their inputs, which are remote; nobody waits for an answer
	StageAhead []*Ahead     // create their directories, and keep them for their Stage
	Stage      []*Execution // create its directories: Staged, StageFailed
	Unstage    []*Execution // killed meanwhile: cancel its staging soon, since it may be waiting for a host
	Start      []*Execution // hand it to its driver: Started, Exited
	Stop       []*Execution // tell its driver to end it; Execution.Stop says why
	Harvest    []*Execution // digest the outputs of a success, then remove the rest: Harvested, HarvestFailed
	Store      []*Execution // write its Result durably: Stored
	Send       []*Result    // durable: send when there is a session; Answered
	Keep       []*Result    // answered: its output stays, or there is none
	Drop       []*Result    // answered: delete its output
	Own        []*Execution // begin a split or merge: OwnEnded
	End        []*Execution // cancel a split or merge
	Forget     []*Run       // nothing is left of it; Run.Deleted says whether to delete its data too

	Reports []*Execution // running for a while: tell the servers
	Save    []*Execution // outlived YoungAge: write to the checkpoint
	Watch   []*Execution // outlived YoungAge: measure its disk use
	Hung    []*Execution // its driver was told to end it and has not
}

// Fetch requests the shards of consecutive partitions.
type Fetch struct {
	Run          *Run
	First, Count uint32
}

// Empty reports whether there is no work.
func (f *Effects) Empty() bool {
	return len(f.Prepare)+len(f.Fetch)+len(f.Leave)+len(f.Ahead)+len(f.StageAhead)+len(f.Stage)+len(f.Unstage)+len(f.Start)+
		len(f.Stop)+len(f.Harvest)+len(f.Store)+len(f.Send)+len(f.Keep)+len(f.Drop)+len(f.Own)+len(f.End)+len(f.Forget)+
		len(f.Reports)+len(f.Save)+len(f.Watch)+len(f.Hung) == 0
}

// reset empties the batches and keeps their memory.
func (f *Effects) reset() {
	truncate(&f.Prepare, &f.Forget)
	truncate(&f.Fetch)
	truncate(&f.Leave, &f.Ahead, &f.StageAhead)
	truncate(&f.Stage, &f.Unstage, &f.Start, &f.Stop, &f.Harvest, &f.Store, &f.Own, &f.End, &f.Reports, &f.Save, &f.Watch, &f.Hung)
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
