package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/reuse"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// runningPartitions returns the partitions of a run that clients report running.
func (a *API) runningPartitions(r *state.Run) map[int]bool {
	running := map[int]bool{}
	for _, x := range a.Server.Progress(r.ID).Running {
		for i := x.First; i <= x.Last; i++ {
			running[i] = true
		}
	}
	return running
}

func asRunning(p sheaf.Partition, running map[int]bool) sheaf.Partition {
	if p.State == sheaf.PartitionAssigned && running[p.Index] {
		p.State = sheaf.PartitionRunning
	}
	return p
}

func (a *API) listPartitions(ctx context.Context, in *struct {
	RunParams
	ReadParams
	PageParams
	State      string `query:"state" maxLength:"16" doc:"only partitions in this state"`
	Partitions string `query:"partitions" maxLength:"65536" doc:"only these partitions, for example 3,7-9"`
	Batch      bool   `query:"batch" doc:"add all rows of each batch"`
	Files      bool   `query:"files" doc:"name the first file of each partition, if the job splits files"`
}) (*Body[[]sheaf.Partition], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	ranges, err := parsePartitions(r, in.Partitions)
	if err != nil {
		return nil, err
	}
	from, err := in.number()
	if err != nil {
		return nil, err
	}
	running := a.runningPartitions(r)
	if in.State != "" {
		var want sheaf.PartitionState
		if err := want.UnmarshalText([]byte(in.State)); err != nil {
			return nil, sheaf.Invalid.Errorf("unknown partition state %q", in.State).WithField("state").
				WithLimit("pending, assigned, running, succeeded, failed, cancelled or reused")
		}
		if want == sheaf.PartitionRunning {
			want = sheaf.PartitionAssigned
		}
		if in.Partitions == "" {
			limit := 0
			if in.Filter == "" && want != sheaf.PartitionAssigned { // then each range has an item
				limit = in.size() + 1
			}
			ranges = r.RangesFrom(want, from, limit)
		}
	}
	rows := func(yield func(sheaf.Partition) bool) {
		for _, x := range ranges {
			for i := max(x.First, from); i <= x.Last; i++ {
				p := asRunning(snap.Partition(r, i), running)
				if in.State != "" && p.State.String() != in.State {
					continue
				}
				if !yield(p) {
					return
				}
			}
		}
	}
	params := in.PageParams
	params.NextToken, params.Prefix, params.Reverse = "", "", false
	page, next, err := Page(ctx, params, rows, func(p sheaf.Partition) string { return strconv.Itoa(p.Index) })
	headers.NextToken = next
	if err == nil {
		err = a.addRowValues(ctx, r, page, in.Batch)
	}
	for i := 0; i < len(page) && err == nil && in.Files && mayReadOutputs(ctx, r.Job.Namespace); i++ {
		err = a.eachFirstInput(ctx, r, page[i].Index, 1, func(first sheaf.FailedInput) { page[i].File = &first })
	}
	return &Body[[]sheaf.Partition]{headers, page}, err
}

// parsePartitions parses a list of partitions and checks that the run has them; "" means all.
func parsePartitions(r *state.Run, s string) (sheaf.Ranges, error) {
	total := r.Counts().Total
	if s == "" {
		return sheaf.Ranges{{First: 0, Last: total - 1}}, nil
	}
	ranges, err := sheaf.ParseRanges(s)
	if err != nil {
		return nil, sheaf.Invalid.Errorf("invalid list of partitions %q", s).WithField("partitions").
			WithHint(`write numbers and ranges, for example "3,7-9"`)
	}
	if last := ranges[len(ranges)-1].Last; last >= total {
		return nil, sheaf.NotFound.Errorf("run %s has no partition %d", r.ID, last).WithField("partitions").
			WithLimitf("%d partitions, from 0", total)
	}
	return ranges, nil
}

// parsePartition parses a partition's number and checks that the run has it. "reduce", or the number after the last
// partition's, means the run's reduce.
func parsePartition(r *state.Run, s string) (int, error) {
	n, err := strconv.Atoi(s)
	if s == "reduce" && r.Partitions != nil {
		n, err = r.Partitions.Len(), nil
	}
	if err == nil && r.IsReduce(n) {
		return n, nil
	}
	if err != nil || n < 0 || n >= r.Counts().Total {
		return 0, sheaf.NotFound.Errorf("run %s has no partition %q", r.ID, s).WithField("partition").
			WithLimitf("%d partitions, from 0", r.Counts().Total)
	}
	return n, nil
}

func (a *API) getPartition(ctx context.Context, in *struct {
	RunParams
	ReadParams
	N string `path:"n" maxLength:"12"`
}) (*Body[sheaf.Partition], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	n, err := parsePartition(r, in.N)
	if err != nil {
		return nil, err
	}
	one := []sheaf.Partition{asRunning(snap.Partition(r, n), a.runningPartitions(r))}
	err = a.addRowValues(ctx, r, one, false)
	return &Body[sheaf.Partition]{headers, one[0]}, err
}

// partitionInputs lists the files that a partition reads, in any state.
func (a *API) partitionInputs(ctx context.Context, in *struct {
	RunRead
	N     string `path:"n" maxLength:"12"`
	Atoms string `query:"atoms" maxLength:"7" doc:"maximum number of atoms; default: 100, at most 10000"`
}) (*Body[api.PartitionInputs], error) {
	limit, err := countParam("atoms", in.Atoms, defaultAtoms, maxPerPage)
	if err != nil {
		return nil, err
	}
	_, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	out := api.PartitionInputs{Atoms: []api.Atom{}}
	n, err := parsePartition(r, in.N)
	if err == nil && !r.IsReduce(n) {
		err = a.Server.Shards(ctx, r, n, 1, int(limit), func(read outputs.ShardInfo) error {
			out = api.PartitionInputs{Atoms: appendAtoms(out.Atoms, read.Atoms), Total: read.Total, Bytes: read.Bytes}
			return nil
		})
	}
	return &Body[api.PartitionInputs]{headers, out}, err
}

func (a *API) explain(ctx context.Context, in *struct {
	RunParams
	ReadParams
	Partition string `query:"partition" maxLength:"12"`
}) (*Body[api.Explanation], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	n, out := -1, api.Explanation{Subject: "run", State: string(r.Status), Reasons: []api.Reason{}}
	if in.Partition != "" {
		if n, err = parsePartition(r, in.Partition); err != nil {
			return nil, err
		}
		p := asRunning(snap.Partition(r, n), a.runningPartitions(r))
		out.Subject, out.State = fmt.Sprintf("partition %d", n), p.State.String()
		if m := p.MadeBy; m != nil {
			out.Reasons = append(out.Reasons,
				api.Reason{What: fmt.Sprintf("its output was reused from partition %d of run %s, which had the same task and shard",
					m.Partition, m.Run)})
		}
		reasons, err := a.Server.ExplainReuse(ctx, r, n)
		if err != nil {
			return nil, err
		}
		if len(reasons) > 0 {
			why := strings.Join(reasons, "; ")
			reason := api.Reason{What: "it was not reused from an earlier run: " + why}
			if why != reuse.NoEarlierRun {
				reason.Rerun = why
			}
			out.Reasons = append(out.Reasons, reason)
		}
		if p.Reason != "" {
			msg := fmt.Sprintf("attempt %d ended: %s", p.Attempt, p.Reason)
			if p.ExitCode != nil && *p.ExitCode != 0 {
				msg = fmt.Sprintf("attempt %d ended with exit code %d (%s)", p.Attempt, *p.ExitCode, p.Reason)
			}
			out.Reasons = append(out.Reasons, api.Reason{What: msg, Node: p.Node, Name: nodeName(snap, p.Node)})
		}
		if p.Failures+p.Losses > 0 || p.Attempt > 0 && p.MadeBy == nil { // the state counts no preemptions or stops
			out.Reasons = append(out.Reasons, a.earlierAttemptReasons(ctx, snap, r, p)...)
		}
	}
	switch c := r.Counts(); {
	case n >= 0:
	case r.Reuse.Pending && !r.Status.Terminal():
		out.Reasons = append(out.Reasons,
			api.Reason{What: "it is being compared with earlier runs of its job; its partitions start afterwards"})
	case c.Reused > 0:
		out.Reasons = append(out.Reasons,
			api.Reason{What: fmt.Sprintf("%d of its %d partitions were reused from earlier runs", c.Reused, c.Total)})
	}
	got, err := a.Server.Explain(r.ID, n)
	if err != nil {
		return nil, err
	}
	for _, s := range got.Summary {
		if s == got.Error {
			s = cmp.Or(a.visibleError(ctx, r.Job.Namespace, r.ID, s), "the run was retried")
		}
		out.Reasons = append(out.Reasons, api.Reason{What: s})
	}
	if n < 0 && !r.Status.Terminal() {
		out.Reasons = append(out.Reasons, awaitedRegions(a.Server.RunRegions(snap, r))...)
	}
	for _, reason := range append(got.Placement.Reasons, got.Placement.Preferred[:min(len(got.Placement.Preferred), 8)]...) {
		for i, id := range reason.Nodes {
			if i == 8 {
				out.Reasons = append(out.Reasons,
					api.Reason{What: fmt.Sprintf("the same on %d more nodes: %s", len(reason.Nodes)-i, reason.Text)})
				break
			}
			out.Reasons = append(out.Reasons, api.Reason{What: reason.Text, Node: id, Name: nodeName(snap, id)})
		}
	}
	return &Body[api.Explanation]{headers, out}, nil
}

// awaitedRegions lists, for each region, why a run waits there.
func awaitedRegions(regions []sheaf.RunRegion) []api.Reason {
	var list []api.Reason
	for _, x := range regions {
		msg := ""
		switch p := x.Partitions; {
		case x.GivenUp:
			msg = "gets no more partitions: " + x.Problem
		case x.Problem != "":
			msg = x.Problem
		case x.SilentSince != nil && p.Pending+p.Assigned+p.Running > 0:
			msg = fmt.Sprintf("has not answered since %s, and %d partitions wait for it",
				x.SilentSince.Format(time.TimeOnly), p.Pending+p.Assigned+p.Running)
		case p.Pending > 0 && p.Assigned+p.Running > 0:
			msg = fmt.Sprintf("%d partitions wait for capacity there, and %d are assigned or running", p.Pending, p.Assigned+p.Running)
		default:
			continue
		}
		id := sheaf.RegionNode(x.Name)
		list = append(list, api.Reason{What: msg, Node: id, Name: sheaf.NameOfNode(id)})
	}
	return list
}

// displayName returns the display name of a node. Regions are listed among the nodes of a run.
func displayName(n *state.Node) string {
	if n.Remote != "" {
		return sheaf.NameOfNode(n.ID)
	}
	return n.Name
}

func nodeName(s *state.Snapshot, id sheaf.NodeID) string {
	if n := s.Node(id); n != nil {
		return displayName(n)
	}
	return ""
}
