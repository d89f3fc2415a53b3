package httpapi

import (
	"context"
	"errors"
	"math"
	"strconv"
	"time"
	"unique"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/runlist"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// RunsParams select runs.
type RunsParams struct {
	Namespace string `query:"namespace" maxLength:"64"`
	Name      string `query:"name" maxLength:"64" doc:"name of the job"`
	Search    string `query:"search" maxLength:"128" doc:"only runs whose ID, name or parameters have each word, in any case"`
	Status    string `query:"status" enum:"unfinished,succeeded,failed,cancelled" doc:"only runs with this status"`
	Shares    bool   `query:"shares" doc:"also the parts that this region runs for other regions"`
}

// includes reports whether the caller's list has runs of a namespace and a status.
func (p RunsParams) includes(ctx context.Context, namespace string, status sheaf.RunStatus) bool {
	return (p.Status == "" || p.Status == string(status) || p.Status == "unfinished" && !status.Terminal()) &&
		(namespace == orDefault(p.Namespace) || p.Namespace == state.AllNamespaces && aclFrom(ctx).Allows(ReadJobs, namespace))
}

// viewRuns checks the caller's permissions, and waits for a change of the runs if the read is blocking.
func (a *API) viewRuns(ctx context.Context, read ReadParams, p RunsParams) (*state.Snapshot, ReadHeaders, error) {
	if p.Namespace != state.AllNamespaces {
		if err := checkNamespace(ctx, orDefault(p.Namespace)); err != nil {
			return nil, ReadHeaders{}, err
		}
	}
	return a.snapshotForRead(ctx, read, watchRuns(orDefault(p.Namespace)))
}

// readRuns calls read with the runs that pass a filter, oldest first. They may include runs that p.lists leaves out.
func (a *API) readRuns(ctx context.Context, p RunsParams, prefix, expression string, read func(*state.Snapshot, []runlist.Entry)) error {
	filter, err := ParseFilter(expression)
	if err != nil {
		return err
	}
	q := runlist.Query{Namespace: orDefault(p.Namespace), Name: p.Name, Prefix: prefix, Search: p.Search, Shares: p.Shares}
	match := func(*state.Run) (bool, error) { return true, nil }
	if filter != nil {
		// A filter must not see runs that its caller may not read: its errors would reveal them.
		callerACL := aclFrom(ctx)
		q.Filter = strconv.Quote(expression) + p.Status
		for n := range a.Server.Snapshot().Namespaces() {
			if q.Namespace == state.AllNamespaces && callerACL.Allows(ReadJobs, n.Name) {
				q.Filter += "\x00" + n.Name
			}
			if (q.Namespace == state.AllNamespaces || q.Namespace == n.Name) && mayReadOutputs(ctx, n.Name) {
				q.Filter += "\x01" + n.Name // the runs' errors differ
			}
		}
		match = func(r *state.Run) (bool, error) {
			if !p.includes(ctx, r.Job.Namespace, r.Status) {
				return false, nil
			}
			return filter.Match(a.stub(ctx, r))
		}
	}
	err = a.runs.Read(ctx, a.Server.Snapshot, q, match, read)
	if err != nil && errors.Is(err, ctx.Err()) {
		return sheaf.TimedOut.New("filtering took too long").WithCause(err).WithHint("select fewer runs with name or prefix")
	}
	return err
}

// runKind is a namespace and a status. Runs are counted by kind, so that permissions are checked once for each.
type runKind struct {
	namespace unique.Handle[string]
	status    unique.Handle[sheaf.RunStatus]
}

// maxExplainedRuns is how many runs of a page are checked for being stuck. Each check runs the scheduler.
const maxExplainedRuns = 25

// runRank orders a list with the active runs first.
type runRank uint64

const (
	rankPlaced runRank = iota
	rankWaiting
	rankFailed // the newest within a day
	rankOther
	rankCount
)

var failedStatus = unique.Make(sheaf.RunFailed)

// maxRankedFailures is how many failed runs come before newer ones. So the first page has room for those.
const maxRankedFailures = 10

// oldestRanked returns the index at which the oldest failed run that comes before newer ones was created.
func oldestRanked(all []runlist.Entry, yesterdayMs int64) uint64 {
	left := maxRankedFailures
	for i := len(all) - 1; i >= 0; i-- {
		if rankRun(&all[i], yesterdayMs, 0) == rankFailed {
			if left--; left == 0 {
				return all[i].Created
			}
		}
	}
	return 0
}

func rankRun(e *runlist.Entry, yesterdayMs int64, oldestFailed uint64) runRank {
	switch {
	case e.EndedMs == 0 && e.Placed:
		return rankPlaced
	case e.EndedMs == 0:
		return rankWaiting
	case e.Status == failedStatus && e.EndedMs >= yesterdayMs && e.Created >= oldestFailed:
		return rankFailed
	}
	return rankOther
}

// yesterdayMs returns the time a day ago. The log's time does not advance while it is idle.
func (a *API) yesterdayMs(snap *state.Snapshot) int64 {
	return max(snap.TimeMs(), a.Server.AccessMs()) - (24 * time.Hour).Milliseconds()
}

// newestRuns returns a page of runs, the newest first. With activeFirst, that is the order within each rank.
func (a *API) newestRuns(ctx context.Context, runs RunsParams, p PageParams, activeFirst bool) ([]sheaf.RunStub, string, error) {
	key, err := p.from()
	if err != nil {
		return nil, "", err
	}
	ranks := uint64(1)
	if activeFirst {
		ranks = uint64(rankCount)
	}
	from, rank := uint64(math.MaxInt64), uint64(0)
	if key != "" {
		if from, err = strconv.ParseUint(key, 10, 63); err != nil {
			return nil, "", errForeignPageToken
		}
		from, rank = from/ranks, from%ranks
	}
	page, next := []sheaf.RunStub{}, ""
	err = a.readRuns(ctx, runs, p.Prefix, p.Filter, func(snap *state.Snapshot, all []runlist.Entry) {
		last, included, yesterday := runKind{}, false, a.yesterdayMs(snap)
		oldestFailed := oldestRanked(all, yesterday)
		for ; rank < ranks; rank, from = rank+1, math.MaxInt64 {
			for i := runlist.CountBefore(all, from+1) - 1; i >= 0; i-- {
				e := &all[i]
				if activeFirst && rankRun(e, yesterday, oldestFailed) != runRank(rank) {
					continue
				}
				if k := (runKind{e.Namespace, e.Status}); k != last {
					last, included = k, runs.includes(ctx, e.Namespace.Value(), e.Status.Value())
				}
				if !included {
					continue
				}
				if len(page) == p.size() {
					next = pageToken(strconv.FormatUint(e.Created*ranks+rank, 10))
					return
				}
				page = append(page, a.stub(ctx, snap.Run(e.ID)))
			}
		}
	})
	if activeFirst {
		a.explainStuck(page)
	}
	return page, next, err
}

// explainStuck adds the reason to unfinished runs that have neither running nor recently ended partitions.
func (a *API) explainStuck(page []sheaf.RunStub) {
	left := maxExplainedRuns
	for i, r := range page {
		if r.Status.Terminal() || r.Partitions.Running > 0 || left == 0 {
			continue
		}
		left--
		page[i].Stuck = a.Server.Progress(r.ID).Stuck
	}
}

// runTotals counts runs. Unlike a list it has no pages, so the counts are exact.
func (a *API) runTotals(ctx context.Context, in *struct {
	ReadParams
	RunsParams
	Prefix string `query:"prefix" maxLength:"64" doc:"only runs whose ID has this prefix"`
	Filter string `query:"filter" doc:"HCL expression over the runs' fields"`
}) (*Body[api.RunTotals], error) {
	_, headers, err := a.viewRuns(ctx, in.ReadParams, in.RunsParams)
	if err != nil {
		return nil, err
	}
	type count struct{ all, lastDay int }
	counts := map[runKind]*count{}
	err = a.readRuns(ctx, in.RunsParams, in.Prefix, in.Filter, func(snap *state.Snapshot, all []runlist.Entry) {
		yesterday := a.yesterdayMs(snap)
		var last runKind
		var c *count
		for i := range all {
			e := &all[i]
			if k := (runKind{e.Namespace, e.Status}); k != last {
				last, c = k, counts[k]
				if c == nil {
					c = &count{}
					counts[k] = c
				}
			}
			c.all++
			if e.EndedMs >= yesterday {
				c.lastDay++
			}
		}
	})
	out := api.RunTotals{Status: map[sheaf.RunStatus]int{}, LastDay: map[sheaf.RunStatus]int{}}
	for k, c := range counts {
		if status := k.status.Value(); in.includes(ctx, k.namespace.Value(), status) {
			out.Total += c.all
			out.Status[status] += c.all
			if c.lastDay > 0 && status.Terminal() {
				out.LastDay[status] += c.lastDay
			}
		}
	}
	return &Body[api.RunTotals]{headers, out}, err
}
