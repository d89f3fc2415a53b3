package httpapi

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/runlist"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits of request bodies, in bytes.
const (
	maxJobBody    = 1 << 20   // the largest job that fits in the raft log
	maxJobsBody   = 8 << 20   // the jobs of a file, with the files that are sent with them
	maxSourceBody = 600 << 10 // 256 KiB of HCL, escaped as JSON
	maxSmallBody  = 64 << 10
)

// RunParams name a run.
type RunParams struct {
	Job       string `path:"job" maxLength:"128"`
	Namespace string `query:"namespace" maxLength:"64"`
}

// Body is a response with its headers.
type Body[T any] struct {
	ReadHeaders
	Body T
}

// submitBody is api.SubmitRequest with the job as raw JSON: only package jobspec can distinguish omitted fields from
// zeros.
type submitBody struct {
	ID    sheaf.RunID     `json:"id,omitempty"`
	Hold  bool            `json:"hold,omitempty"`
	Rerun bool            `json:"rerun,omitempty"`
	Job   json.RawMessage `json:"job"`

	table *rows.Encoded // of a job with rows; Job does not have it
}

// InNamespace is the parameter of a request with a job in its body.
type InNamespace struct {
	Namespace string `query:"namespace" maxLength:"64" doc:"namespace of a job that names none, or the default one"`
}

// readJob parses a job's JSON form, which is required, and checks the caller's permission in the job's namespace. id names its run,
// or is "".
func (a *API) readJob(ctx context.Context, raw json.RawMessage, in InNamespace, id sheaf.RunID) (*sheaf.Job, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return nil, sheaf.Invalid.New("the request has no job").WithField("job").
			WithHint(`send {"job": {…}} with a job in the format that POST /v1/jobs/parse returns`)
	}
	job, err := a.ReadJob(raw)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Upload }); i >= 0 {
		return nil, sheaf.Invalid.Errorf("input %q has not been uploaded", job.Inputs[i].Name).
			WithField(fmt.Sprintf("inputs[%d].upload", i)).
			WithHint("submit with `agent job run`, or replace source and upload by the URL that `agent input upload` prints")
	}
	if name := job.SoftwareArgument(); name != "" {
		return nil, sheaf.Invalid.Errorf("%s needs the files of your project", name).WithField(name).
			WithHint("submit with `agent job run`, or write a setup block")
	}
	if in.Namespace != "" && in.Namespace != state.AllNamespaces && job.Namespace == sheaf.DefaultNamespace {
		job.Namespace = in.Namespace
	}
	if err := a.checkJobNamespace(ctx, job); err != nil {
		return nil, err
	}
	a.applyDefaults(ctx, job, id)
	return job, nil
}

func (a *API) submit(ctx context.Context, in *struct {
	InNamespace
	Body submitBody
}) (*Body[api.SubmitReply], error) {
	if jobs, isForm := ctx.Value(formKey{}).([]*sheaf.Job); isForm {
		return a.submitForm(ctx, in.InNamespace, in.Body.ID, jobs)
	}
	return a.submitOne(ctx, in.InNamespace, in.Body)
}

func (a *API) submitOne(ctx context.Context, in InNamespace, body submitBody) (*Body[api.SubmitReply], error) {
	job, err := a.readJob(ctx, body.Job, in, body.ID)
	if err != nil {
		return nil, err
	}
	if err := mayReadResults(ctx, job.Sample(sheaf.StartTime{})); err != nil {
		return nil, err
	}
	if job.OnRequest {
		return nil, sheaf.Invalid.New("the job has on_request, so it is not a single run").WithField("on_request").
			WithHint("send it to PUT /v1/standing, or leave on_request out")
	}
	if job.Stands() {
		return nil, sheaf.Invalid.New("the job has a schedule, so it is not a single run").WithField("periodic").
			WithHint("send it to PUT /v1/standing, or leave periodic out")
	}
	table, err := requestRows(ctx, job)
	if err != nil {
		return nil, err
	}
	id := body.ID
	if id == "" {
		id = api.NewRunID(job.Name)
	}
	if err := sheaf.CheckName("id", string(id)); err != nil {
		return nil, err
	}
	body.ID, body.table = id, table
	if reply, err := a.submitAtHome(ctx, body, job); reply != nil || err != nil {
		return reply, err
	}
	got, err := a.submitFilled(ctx, id, job, server.SubmitOptions{Paused: body.Hold, Rerun: body.Rerun, Rows: table})
	if err == nil {
		err = a.protectHold(ctx, got)
	}
	if err != nil {
		return nil, err
	}
	reply := api.SubmitReply{Run: a.visibleRun(ctx, got.Run), Created: got.Created, Index: got.Index}
	reply.Warning = standingJobWarning(a.Server.Snapshot(), job)
	return &Body[api.SubmitReply]{Body: reply}, nil
}

func (a *API) parse(ctx context.Context, in *struct{ Body api.ParseRequest }) (*Body[*sheaf.Job], error) {
	jobs, err := a.Parse(ctx, jobspec.Source{Name: "jobspec", Data: []byte(in.Body.HCL), HasFiles: in.Body.HasFiles}, in.Body.Vars, false)
	if err != nil {
		return nil, err
	}
	return &Body[*sheaf.Job]{Body: jobs[0]}, nil
}

func (a *API) plan(ctx context.Context, in *struct {
	InNamespace
	Body json.RawMessage
}) (*Body[api.PlanReply], error) {
	job, err := a.readJob(ctx, in.Body, in.InNamespace, "")
	if err != nil {
		return nil, err
	}
	unfinished := a.unfinishedEqualRuns(ctx, job)
	if job, err = a.fillNow(job); err != nil {
		return nil, err
	}
	if err := a.quotaRejection(job, accessFrom(ctx).region != ""); err != nil {
		return nil, err
	}
	var warnings []string
	if warning := standingJobWarning(a.Server.Snapshot(), job); warning != "" {
		warnings = append(warnings, warning)
	}
	if job.Multiregion != nil {
		out, err := a.planRegions(ctx, job)
		if err == nil {
			out.Body.Warnings, out.Body.Unfinished = append(out.Body.Warnings, warnings...), unfinished
		}
		return out, err
	}
	out, err := a.planLocal(job)
	if err != nil {
		return nil, err
	}
	out.Warnings, out.Unfinished = append(out.Warnings, warnings...), unfinished
	if from := accessFrom(ctx).region; from != "" {
		out.Refuses = a.shareRejection(from, job)
	}
	return &Body[api.PlanReply]{Body: out}, nil
}

// planLocal lists the obstacles to a job in this region.
func (a *API) planLocal(job *sheaf.Job) (api.PlanReply, error) {
	_, reads, err := a.Server.Snapshot().Pinned(*job)
	if err != nil {
		return api.PlanReply{}, err
	}
	return a.planPlacement(job, reads), nil
}

// planPlacement is planLocal for a job whose inputs exist. reads are the runs whose results it reads in this region.
func (a *API) planPlacement(job *sheaf.Job, reads []sheaf.RunID) api.PlanReply {
	got := a.Server.DryRun(*job)
	out := api.PlanReply{Eligible: got.Feasible, Slots: a.Server.Slots(*job), Reads: reads,
		Warnings: missingAttributes(job, a.Server.Snapshot())}
	warnings, remedies := a.Server.InputWarnings(a.Server.Snapshot(), reads, true)
	out.Warnings, out.Remedies = append(out.Warnings, warnings...), remedies
	spare, _ := a.Server.Snapshot().Quota(job.Namespace).Limit.Spare(nil, state.Reservation(job.Task.Resources))
	out.Slots = min(out.Slots, spare)
	if got.Nodes == 0 {
		out.Obstacles = append(out.Obstacles, api.Reason{What: "the cluster has no nodes yet"})
	}
	for _, r := range got.Reasons {
		out.Obstacles = append(out.Obstacles, api.Reason{What: r.Text, Nodes: len(r.Nodes), LacksInput: r.Code == match.NoSource})
	}
	full := 0
	for _, r := range got.Preferred {
		if r.Code == scheduler.Full {
			full += len(r.Nodes)
		}
	}
	if full > 0 && full == got.Feasible {
		out.Warnings = append(out.Warnings, "the devices that it needs are in use by other runs: it waits for its turn")
	}
	return out
}

func (a *API) listRuns(ctx context.Context, in *struct {
	ReadParams
	PageParams
	RunsParams
	Newest bool   `query:"newest" doc:"the newest run first, instead of by ID"`
	Active bool   `query:"active_first" doc:"like newest, but first the runs on nodes, the waiting ones, and the last day's failures"`
	IDs    string `query:"ids" maxLength:"16384" doc:"only the runs with these IDs, separated by commas; they are listed by ID"`
}) (*Body[[]sheaf.RunStub], error) {
	snap, headers, err := a.viewRuns(ctx, in.ReadParams, in.RunsParams)
	if err != nil {
		return nil, err
	}
	if (in.Newest || in.Active) && in.IDs == "" {
		page, next, err := a.newestRuns(ctx, in.RunsParams, in.PageParams, in.Active)
		headers.NextToken = next
		return &Body[[]sheaf.RunStub]{headers, page}, err
	}
	q := runlist.Query{Namespace: orDefault(in.Namespace), Name: in.Name, Search: in.Search, Shares: in.Shares}
	stubs := func(runs iter.Seq[*state.Run]) iter.Seq[sheaf.RunStub] {
		return func(yield func(sheaf.RunStub) bool) {
			for r := range runs {
				if r != nil && q.Selects(r) && in.includes(ctx, r.Job.Namespace, r.Status) && !yield(a.stub(ctx, r)) {
					return
				}
			}
		}
	}
	key := func(s sheaf.RunStub) string { return string(s.ID) }
	if in.IDs != "" {
		var runs []*state.Run
		for _, id := range slices.Compact(slices.Sorted(strings.SplitSeq(in.IDs, ","))) {
			runs = append(runs, snap.Run(sheaf.RunID(id)))
		}
		page, next, err := Page(ctx, in.PageParams, stubs(slices.Values(runs)), key)
		headers.NextToken = next
		return &Body[[]sheaf.RunStub]{headers, page}, err
	}
	page, next, err := PageFrom(ctx, in.PageParams, func(from string) iter.Seq[sheaf.RunStub] {
		return stubs(snap.RunsFrom(in.Prefix, sheaf.RunID(from), in.Reverse))
	}, key)
	headers.NextToken = next
	return &Body[[]sheaf.RunStub]{headers, page}, err
}

// stub returns a run's stub. It counts partitions that clients report running separately from those that wait on their
// node.
func (a *API) stub(ctx context.Context, r *state.Run) sheaf.RunStub {
	s := a.visibleRun(ctx, r.Stub())
	if s.Partitions.Assigned > 0 {
		s.Partitions.Running = min(a.Server.Progress(r.ID).Running.Len(), s.Partitions.Assigned)
		s.Partitions.Assigned -= s.Partitions.Running
	}
	if r.Status.Terminal() {
		s.Unreached = a.Server.UnavailableOutputs(a.Server.Snapshot(), r)
	}
	return s
}

// lookup finds the run of a read, and waits for it to change if the read is blocking.
func (a *API) lookup(ctx context.Context, p ReadParams, in RunParams) (*state.Snapshot, *state.Run, ReadHeaders, error) {
	first := p
	first.Index = ""
	snap, headers, err := a.snapshotForRead(ctx, first, watchRuns(orDefault(in.Namespace)))
	if err != nil {
		return nil, nil, headers, err
	}
	r, err := a.findRun(ctx, snap, in.Namespace, in.Job)
	if err != nil {
		return nil, nil, headers, err
	}
	p.Stale = true // the call above has already verified the read
	if snap, headers, err = a.snapshotForRead(ctx, p, watchRun(r.ID)); err != nil {
		return nil, nil, headers, err
	}
	r = snap.Run(r.ID)
	if r == nil {
		return nil, nil, headers, sheaf.NotFound.Errorf("the run of %q has been deleted", in.Job).WithField("job")
	}
	return snap, r, headers, nil
}

// RunRead are the parameters of a read of a run.
type RunRead struct {
	RunParams
	ReadParams
}

func (a *API) getRun(ctx context.Context, in *RunRead) (*Body[api.Run], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	return &Body[api.Run]{headers, api.Run{RunStub: a.stub(ctx, r), Job: *visibleJob(ctx, r.Job), Image: r.Image, Warnings: r.Warnings(),
		Regions: a.Server.RunRegions(snap, r)}}, nil
}

func (a *API) summary(ctx context.Context, in *struct {
	RunRead
	Gaps bool `query:"gaps" doc:"also report usage, and missing output in logs, which requires requests to the nodes"`
}) (*Body[sheaf.RunSummary], error) {
	snap, r, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	out := sheaf.RunSummary{RunStub: a.stub(ctx, r), Bytes: int64(r.Manifest.Bytes), Copies: a.Server.RunCopies(snap, r),
		Conflict: snap.Conflict(r), Reads: r.Reads, StartedBy: r.StartedBy(), Stages: snap.Stages(r), Trial: r.Job.Trial}
	out.StageSets = snap.StageSets(out.Stages)
	if out.Unreached = out.RunStub.Unreached; !r.Status.Terminal() {
		out.Unreached = a.Server.UnavailableOutputs(snap, r)
	}
	p := a.Server.Progress(r.ID)
	out.Rate, out.Slowest, out.Waiting, out.Stuck, out.Backups = p.Rate, p.Slowest, p.Waiting, p.Stuck, p.Backups
	warnings, remedies := a.Server.InputWarnings(snap, r.Reads, r.Status != sheaf.RunSucceeded)
	out.Warnings, out.Remedies = slices.Concat(r.Warnings(), unusableHosts(snap, r), memoryRestarts(snap, r), warnings), remedies
	if reasons := a.Server.NotAccepted(snap, r); r.Status == sheaf.RunFailed && len(reasons) > 0 { // the log knows only of their silence
		out.Error = strings.TrimPrefix(out.Error+"; ", "; ") + strings.Join(reasons, "; ")
	}
	if len(r.Job.Notify) > 0 {
		if problem := snap.NotificationError(r.Job.Namespace, r.Job.Name); problem != "" {
			out.Warnings = append(out.Warnings, problem)
		}
	}
	if p.ETA {
		low, high := sheaf.Duration(p.ETALow), sheaf.Duration(p.ETAHigh)
		out.ETALow, out.ETAHigh = &low, &high
	}
	out.Parameters = r.Job.Parameters
	out.RunningTotals = runningTotals(a.Server.RunningAttempts(r), r.Job.Task.Resources, time.Now())
	out.Reduce, out.Regions = snap.Reduce(r), a.Server.RunRegions(snap, r)
	if r.Result.Sealed {
		out.ResultSHA = hex.EncodeToString(r.Result.Digest[:])
	}
	out.Published = r.PublishedURL()
	if out.Published != "" {
		out.PublishedCID = r.Result.Car.Root
		if r.Result.Superseded {
			out.Warnings = append(out.Warnings, "the published copy is the result from before the retry: a run publishes once; "+
				"`agent job results` has the current one, and a new run publishes again")
		}
	}
	out.KeepOutput = r.Job.Failure.KeepOutput
	if out.Failures, err = a.failureGroups(ctx, r); err != nil {
		return nil, err
	}
	if in.Gaps {
		var unknown error
		f := outputs.GapFinder{Snapshot: snap, Node: a.Server.Node}
		if out.Gaps, unknown = f.RunGaps(ctx, r); unknown != nil {
			out.GapsUnknown = unknown.Error()
		}
		out.LeftFiles, out.Usage = f.LeftFiles(ctx, r), r.Usage()
	}
	return &Body[sheaf.RunSummary]{headers, out}, nil
}

func (a *API) stop(ctx context.Context, in *RunParams) (*Body[sheaf.RunStub], error) {
	r, err := a.findRun(ctx, a.Server.Snapshot(), in.Namespace, in.Job)
	if err != nil {
		return nil, err
	}
	got, err := a.Server.Cancel(ctx, r.ID)
	return &Body[sheaf.RunStub]{Body: a.visibleRun(ctx, got.Run)}, err
}

func (a *API) retry(ctx context.Context, in *struct {
	RunParams
	Body api.RetryRequest
}) (*Body[sheaf.RunStub], error) {
	r, err := a.findRun(ctx, a.Server.Snapshot(), in.Namespace, in.Job)
	if err != nil {
		return nil, err
	}
	if err := checkDrivers(ctx, r.Job); err != nil {
		return nil, err
	}
	var kind server.RetryKind
	kinds := 0
	for k, set := range map[server.RetryKind]bool{server.RetryFailed: in.Body.Failed, server.RetryLost: in.Body.Lost,
		server.RetryPartitions: len(in.Body.Partitions) > 0} {
		if set {
			kind = k
			kinds++
		}
	}
	if kinds != 1 {
		return nil, sheaf.Invalid.Errorf("%d of these are given", kinds).WithField("failed, lost, partitions").WithHint("set exactly one")
	}
	if kind != server.RetryLost { // the command itself requests that
		if err := checkCollected(r.Job, r.Status); err != nil {
			return nil, err
		}
	}
	if in.Body.Memory != 0 {
		if err := jobspec.CheckMemory(in.Body.Memory); err != nil {
			return nil, err
		}
	}
	got, err := a.Server.Retry(ctx, r.ID, kind, in.Body.Partitions, in.Body.Memory)
	return &Body[sheaf.RunStub]{Body: a.visibleRun(ctx, got.Run)}, err
}

func (a *API) deleteRun(ctx context.Context, in *RunParams) (*struct{}, error) {
	r, err := a.findRun(ctx, a.Server.Snapshot(), in.Namespace, in.Job)
	if err != nil {
		return nil, err
	}
	_, err = a.Server.Delete(ctx, r.ID)
	return nil, err
}
