package httpapi

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of a blocking read.
const (
	defaultWait = time.Minute
	maxWait     = 10 * time.Minute
)

// ReadParams are the query parameters of every read.
type ReadParams struct {
	Index string `query:"index" doc:"wait until the state is past this index"`
	Wait  string `query:"wait" doc:"maximum time to wait; default: 60s, at most 10m"`
	Stale bool   `query:"stale" doc:"any server may answer from its own state"`
}

// ReadHeaders report how fresh a response is.
type ReadHeaders struct {
	Index       string `header:"X-Sheaf-Index"`
	KnownLeader string `header:"X-Sheaf-KnownLeader"`
	LastContact string `header:"X-Sheaf-LastContact"`
	NextToken   string `header:"X-Sheaf-NextToken"`
}

func (p ReadParams) parse() (index uint64, wait time.Duration, err error) {
	wait = defaultWait
	if p.Index != "" {
		if index, err = strconv.ParseUint(p.Index, 10, 64); err != nil {
			return 0, 0, sheaf.Invalid.Errorf("index %q must be a non-negative integer", p.Index).WithField("index").
				WithLimit("18446744073709551615")
		}
	}
	if p.Wait != "" {
		wait, err = time.ParseDuration(p.Wait)
		if err != nil || wait < 0 || wait > maxWait {
			return 0, 0, sheaf.Invalid.Errorf("wait %q is out of range", p.Wait).WithField("wait").WithLimit(maxWait.String()).
				WithHint(`write a duration, for example "60s"`)
		}
	}
	return index, wait, nil
}

// verifyRead ensures that the server's snapshot holds every acknowledged write or, with stale, any state at all.
func (a *API) verifyRead(ctx context.Context, stale bool) error {
	if stale {
		return a.Server.VerifyStale(ctx)
	}
	return a.Server.VerifyRead(ctx)
}

// snapshotForRead returns a snapshot for a read: one that holds every acknowledged write or, with stale, the server's current
// one. With an index, it waits until watch reports a higher one; watch returns the index of the requested data and a channel that
// closes when the data changes.
func (a *API) snapshotForRead(ctx context.Context, p ReadParams,
	look func(*state.Snapshot) (index uint64, changed <-chan struct{})) (*state.Snapshot, ReadHeaders, error) {
	after, wait, err := p.parse()
	if err != nil {
		return nil, ReadHeaders{}, err
	}
	if err := a.verifyRead(ctx, p.Stale); err != nil {
		return nil, ReadHeaders{}, err
	}
	snap := a.Server.Snapshot()
	index, changed := look(snap)
	if after > 0 && index <= after {
		release, err := a.waits.acquire()
		if err != nil {
			return nil, ReadHeaders{}, err
		}
		defer release()
		timer := time.NewTimer(wait)
		defer timer.Stop()
	waiting:
		for index <= after {
			select {
			case <-changed:
			case <-snap.Abandoned():
			case <-timer.C:
				break waiting
			case <-ctx.Done():
				return nil, ReadHeaders{}, ctx.Err()
			}
			if snap = a.Server.Snapshot(); snap.Level() < level.Floor {
				return nil, ReadHeaders{}, sheaf.Unavailable.New("an older snapshot was restored").WithHint(sheaf.HintTryAgain)
			}
			index, changed = look(snap)
		}
	}
	leader, _ := a.Server.Leader()
	return snap, ReadHeaders{
		Index: strconv.FormatUint(index, 10), KnownLeader: strconv.FormatBool(leader != ""),
		LastContact: strconv.FormatInt(a.Server.LastContact().Milliseconds(), 10),
	}, nil
}

// watchRuns watches the runs of a namespace, or all runs with "*".
func watchRuns(namespace string) func(*state.Snapshot) (uint64, <-chan struct{}) {
	return func(s *state.Snapshot) (uint64, <-chan struct{}) { return s.WatchRunsOf(namespace) }
}

// watchNodes watches all nodes.
func watchNodes(s *state.Snapshot) (uint64, <-chan struct{}) { return s.WatchNodeTable() }

// watchRun watches one run.
func watchRun(id sheaf.RunID) func(*state.Snapshot) (uint64, <-chan struct{}) {
	return func(s *state.Snapshot) (uint64, <-chan struct{}) {
		r, ch := s.WatchRun(id)
		if r == nil {
			return s.Index(), ch
		}
		return r.Modified, ch
	}
}

// findRun finds a run by its ID, a unique prefix of it, or its job's name, which means this region's latest run. It
// treats runs that the caller may not read as missing.
func findRun(s *state.Snapshot, namespace, ref string, callerACL *acl.ACL) (*state.Run, error) {
	namespace = orDefault(namespace)
	missing := sheaf.NotFound.Errorf("no run or job is called %q", ref).WithField("job").WithHint("`agent job list` lists the runs")
	if !callerACL.Allows(acl.ReadJobs, namespace) {
		return nil, missing
	}
	if r := s.Run(sheaf.RunID(ref)); r != nil && r.Job.Namespace == namespace && !r.IsPack() {
		return r, nil
	}
	if r := s.LatestRun(namespace, ref); r != nil && !r.IsPack() {
		return r, nil
	}
	var found []*state.Run
	if ref != "" {
		for r := range s.RunsWithPrefix(ref) {
			isOtherRegionsJob := r.Share != nil && r.Job.Name == ref // its ID begins with that name
			if r.Job.Namespace == namespace && !r.IsPack() && !isOtherRegionsJob {
				found = append(found, r)
			}
			if len(found) > 3 {
				break
			}
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		// A tombstone does not say which namespace its run was in.
		if callerACL.IsManagement() && s.Tombstone(sheaf.RunID(ref)) != nil {
			return nil, sheaf.NotFound.Errorf("run %q was deleted, and its outputs with it", ref).WithField("job").
				WithHint("the servers keep as many runs as `server { retention { … } }` says; submit the job again")
		}
		return nil, missing
	}
	var ids []string
	for _, r := range found {
		ids = append(ids, string(r.ID))
	}
	return nil, sheaf.Conflict.Errorf("%q matches more than one run: %s", ref, strings.Join(ids, ", ")).WithField("job").
		WithHint("use a longer prefix of the ID")
}
