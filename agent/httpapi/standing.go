package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// StandingParams name a standing job.
type StandingParams struct {
	Name      string `path:"name" maxLength:"64"`
	Namespace string `query:"namespace" maxLength:"64"`
}

// watchStanding watches all standing jobs.
func watchStanding(s *state.Snapshot) (uint64, <-chan struct{}) { return s.Index(), s.WatchStanding() }

// describeStanding returns what callers may know of a standing job.
func (a *API) describeStanding(ctx context.Context, snap *state.Snapshot, x *state.Standing, detail server.SliceDetail) sheaf.Standing {
	out := a.visibleStanding(ctx, a.Server.DescribeStanding(snap, x, detail))
	if out.Next != nil {
		out.Delayed = a.Server.ScheduleProblem()
	}
	out.Watch = a.Server.TriggerStatus(x.Namespace, x.Name)
	return out
}

func (a *API) listStanding(ctx context.Context, in *struct {
	ReadParams
	TroubledParams
	Namespace string `query:"namespace" maxLength:"64"`
}) (*CountedBody[sheaf.Standing], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchStanding)
	if err != nil {
		return nil, err
	}
	callerACL := aclFrom(ctx)
	return troubledList[*state.Standing, sheaf.Standing]{
		rows: func(yield func(*state.Standing) bool) {
			for x := range snap.AllStanding() {
				if (in.Namespace == "*" || x.Namespace == orDefault(in.Namespace)) && callerACL.Allows(ReadJobs, x.Namespace) && !yield(x) {
					return
				}
			}
		},
		key: func(x *state.Standing) string {
			if in.Namespace == "*" {
				return x.Namespace + "\x00" + x.Name
			}
			return x.Name
		},
		troubled: func(x *state.Standing) bool {
			r := snap.Run(x.Run)
			return x.FailedMs > 0 || r != nil && r.Status == sheaf.RunFailed && r.Job.Params() == nil || x.Slices.NeedsRepair()
		},
		describe: func(x *state.Standing) sheaf.Standing { return a.describeStanding(ctx, snap, x, server.CountSlices) },
	}.page(ctx, in.TroubledParams, headers)
}

func (a *API) getStanding(ctx context.Context, in *struct {
	ReadParams
	StandingParams
	All bool `query:"all" doc:"list all slices, and not only those that are not done"`
}) (*Body[sheaf.Standing], error) {
	namespace := orDefault(in.Namespace)
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchStanding)
	if err != nil {
		return nil, err
	}
	x := snap.Standing(namespace, in.Name)
	if x == nil || !aclFrom(ctx).Allows(ReadJobs, namespace) {
		return nil, sheaf.NotFound.Errorf("namespace %q has no standing job %q", namespace, in.Name).WithField("name").
			WithHint("`agent standing list` lists them")
	}
	limitToNamespace(ctx, namespace)
	detail := server.OpenSlices
	if in.All {
		detail = server.AllSlices
	}
	out := a.describeStanding(ctx, snap, x, detail)
	out.Job = visibleJob(ctx, x.Job())
	for _, follower := range snap.Followers(namespace, x.Name) {
		out.Followers = append(out.Followers, follower.Name)
	}
	out.Undelivered = snap.NotificationError(namespace, x.Name)
	if err, ok := errors.AsType[*sheaf.Error](snap.CheckUploads(out.Job)); ok {
		out.LostUpload = err.Msg
	}
	return &Body[sheaf.Standing]{headers, out}, nil
}

func (a *API) putStanding(ctx context.Context, in *struct {
	InNamespace
	Body struct {
		Job json.RawMessage `json:"job"`
	}
}) (*Body[sheaf.Standing], error) {
	job, err := a.readStanding(ctx, in.Body.Job, in.InNamespace)
	if err != nil {
		return nil, err
	}
	x, err := a.Server.PutStanding(ctx, *job)
	return &Body[sheaf.Standing]{Body: a.visibleStanding(ctx, x)}, err
}

func (a *API) checkStanding(ctx context.Context, in *struct {
	InNamespace
	Body checkStandingBody
}) (*Body[api.StandingCheckReply], error) {
	var earlier []*sheaf.Job
	var reply api.StandingCheckReply
	for _, raw := range in.Body.Jobs {
		job, err := a.readStanding(ctx, raw, in.InNamespace)
		if err != nil {
			return nil, err
		}
		if err := a.Server.CheckStanding(ctx, job, earlier); err != nil {
			return nil, err
		}
		earlier = append(earlier, job)
	}
	return &Body[api.StandingCheckReply]{Body: reply}, nil
}

// checkStandingBody is an [api.StandingCheck] whose jobs are not decoded yet.
type checkStandingBody struct {
	Jobs []json.RawMessage `json:"jobs"`
}

// readStanding is like readJob for a job that is to be stored.
func (a *API) readStanding(ctx context.Context, raw json.RawMessage, in InNamespace) (*sheaf.Job, error) {
	job, err := a.readJob(ctx, raw, in, "")
	if err != nil {
		return nil, err
	}
	if err := mayReadResults(ctx, job.Sample(sheaf.StartTime{})); err != nil {
		return nil, err
	}
	if !job.Stands() {
		return nil, sheaf.Invalid.New("the job has no schedule and no trigger").WithField("periodic").
			WithHint("add a periodic or trigger block or on_request, or submit it as a run with PUT /v1/jobs")
	}
	for i, p := range job.Parameters {
		if p.Value != nil {
			return nil, sheaf.Invalid.Errorf("a standing job cannot set the value of parameter %q", p.Name).
				WithField(fmt.Sprintf("parameters[%d].value", i)).WithHint("each start sets it; write default instead")
		}
	}
	if job.Split != nil && job.Split.Rows != nil {
		return nil, sheaf.Unsupported.New("a standing job cannot have rows of its own, which would never change").WithField("split.rows").
			WithHint(`let another job copy the table to an output, and write rows = "job://JOB/OUTPUT/FILE"`)
	}
	if job.Trial {
		return nil, sheaf.Invalid.New("a standing job cannot be a trial").WithField("trial").WithHint("leave it out")
	}
	job.Namespace = orDefault(job.Namespace)
	return job, nil
}

func (a *API) pauseStanding(ctx context.Context, in *struct {
	StandingParams
	Body api.StandingChange
}) (*Body[sheaf.Standing], error) {
	namespace := orDefault(in.Namespace)
	if err := checkNamespace(ctx, namespace); err != nil {
		return nil, err
	}
	management := aclFrom(ctx).IsManagement() && (a.ACL || !in.Body.Paused)
	x, err := a.Server.PauseStanding(ctx, namespace, in.Name, in.Body.Paused, management)
	return &Body[sheaf.Standing]{Body: a.visibleStanding(ctx, x)}, err
}

func (a *API) startStanding(ctx context.Context, in *struct {
	StandingParams
	Body api.StandingStart
}) (*Body[api.SubmitReply], error) {
	namespace := orDefault(in.Namespace)
	if err := checkNamespace(ctx, namespace); err != nil {
		return nil, err
	}
	if err := sheaf.CheckName("job", in.Name); err != nil {
		return nil, err
	}
	if len(in.Body.Params) > 0 && len(in.Body.Slice) > 0 {
		return nil, sheaf.Invalid.New("a start has either params or a slice").WithField("slice")
	}
	id := in.Body.ID
	if id == "" {
		id = api.NewRunID(in.Name)
	}
	if err := sheaf.CheckName("id", string(id)); err != nil {
		return nil, err
	}
	if x := a.Server.Snapshot().Standing(namespace, in.Name); x != nil {
		if err := checkDrivers(ctx, x.Job()); err != nil {
			return nil, err
		}
	}
	check := func(job *sheaf.Job) error {
		// The stored job was checked for its author. Parameters may add results to read.
		if x := a.Server.Snapshot().Standing(namespace, in.Name); x == nil || !sameSources(x.Job(), job) {
			if err := mayReadResults(ctx, job); err != nil {
				return err
			}
		}
		return jobspec.Check(job, nil)
	}
	opts := server.StandingStart{ID: id, Params: in.Body.Params, Slice: in.Body.Slice, Hold: in.Body.Hold, Rerun: in.Body.Rerun,
		Check: check}
	got, err := a.Server.StartStanding(ctx, namespace, in.Name, opts)
	if err == nil {
		err = a.protectHold(ctx, got)
	}
	return &Body[api.SubmitReply]{Body: api.SubmitReply{Run: a.visibleRun(ctx, got.Run), Created: got.Created, Index: got.Index}}, err
}

// sameSources reports whether the results that a run reads are named in its standing job without a parameter.
func sameSources(stored, run *sheaf.Job) bool {
	return slices.EqualFunc(stored.Inputs, run.Inputs, func(a, b sheaf.Input) bool {
		_, _, reads := sheaf.CutResult(b.Source)
		_, _, isNamed := sheaf.CutResult(a.Source) // such a source has no parameter, but may be pinned to a run
		return !reads || isNamed
	})
}

func (a *API) deleteStanding(ctx context.Context, in *StandingParams) (*struct{}, error) {
	namespace := orDefault(in.Namespace)
	if err := checkNamespace(ctx, namespace); err != nil {
		return nil, err
	}
	return nil, a.Server.DeleteStanding(ctx, namespace, in.Name, aclFrom(ctx).IsManagement())
}

func (a *API) planBackfill(ctx context.Context, in *struct {
	StandingParams
	Body sheaf.BackfillRequest
}) (*Body[sheaf.BackfillPlan], error) {
	namespace := orDefault(in.Namespace)
	if err := cmp.Or(checkNamespace(ctx, namespace), a.verifyRead(ctx, false)); err != nil {
		return nil, err
	}
	plan, err := a.Server.PlanBackfill(ctx, namespace, in.Name, in.Body)
	return &Body[sheaf.BackfillPlan]{Body: plan}, err
}

func (a *API) skipSlice(ctx context.Context, in *struct {
	StandingParams
	Body api.SliceName
}) (*struct{}, error) {
	namespace := orDefault(in.Namespace)
	if err := checkNamespace(ctx, namespace); err != nil {
		return nil, err
	}
	return nil, a.Server.SkipSlice(ctx, namespace, in.Name, in.Body.Params)
}
