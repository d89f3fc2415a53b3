package leader

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// surveyTakes bounds a listing: ten million objects take a bucket a quarter of an hour.
	surveyTakes = time.Hour
	// startWaits is how long a start by request or on schedule waits for the digests of its data. Without them, the next look
	// starts another run, which reuses all outputs if nothing changed.
	startWaits = 3 * time.Second
)

// survey is the finding of a look at the data of a job.
type survey struct {
	data  []state.InputDigest
	waits string // why there is nothing to start on yet
	empty bool   // it waits because no file matches the split
}

// SurveyIn has another region survey inputs that only it can read.
type SurveyIn func(ctx context.Context, region string, req *wire.SurveyRequest) (*wire.SurveyReply, error)

// survey returns the digests of the inputs that trigger a standing job, each from the region that reads it. job is the job of its
// next run.
func (t *Term) survey(ctx context.Context, x *state.Standing, job *sheaf.Job, w *watchedJob) (survey, error) {
	pinned, reads, err := t.Store.Snapshot().Pinned(*job)
	if err != nil {
		return survey{waits: err.Error()}, nil
	}
	trigger := x.Job().Trigger
	if trigger == nil { // removed since the start began
		return survey{}, nil
	}
	if trigger.When != "" {
		pinned.Trigger = trigger // so that nodes check the marker
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTakes)
	defer cancel()
	var found survey
	matched := uint64(0)
	for _, part := range surveyParts(&pinned, trigger.OnChange, t.Home) {
		reply, err := t.surveyPart(ctx, part, reads, w)
		if err != nil {
			return survey{}, err
		}
		for i, name := range part.inputs {
			digest := reply.Digest[i]
			if i < len(reply.Stamp) && t.Store.Snapshot().Level() >= level.Recovery { // an earlier leader would see a change
				digest = slices.Concat(digest, reply.Stamp[i])
			}
			found.data = append(found.data, state.InputDigest{Input: name, Digest: digest})
			matched += reply.Matched[i]
			if len(reply.Digest[i]) == 0 {
				return survey{waits: fmt.Sprintf("input %q has no marker file %q yet", name, trigger.When)}, nil
			}
		}
	}
	if matched == 0 && job.Split != nil && !job.Split.AllowEmpty {
		found.waits, found.empty = "no file matches the split yet", true
	}
	return found, nil
}

// surveyPart is the part of a survey that one region makes.
type surveyPart struct {
	region string // "" for this one
	job    *sheaf.Job
	inputs []string
}

// surveyParts groups the inputs that trigger a job by the region that reads them. home is the name of this region.
func surveyParts(job *sheaf.Job, inputs []string, home string) []surveyPart {
	if job.Multiregion == nil {
		return []surveyPart{{job: job, inputs: inputs}}
	}
	var parts []surveyPart
	for _, in := range job.Inputs {
		if !slices.Contains(inputs, in.Name) {
			continue
		}
		region, readable := in.Region, []string{in.Region}
		if region == home || region == "" {
			region, readable = "", []string{"", home}
		}
		i := slices.IndexFunc(parts, func(p surveyPart) bool { return p.region == region })
		if i < 0 {
			share := job.ShareOf(in.Region, max(job.Count, 1))
			share.Inputs, share.Trigger = job.InputsIn(readable...), job.Trigger
			if s := job.Split; s != nil && s.BasePath == "" && s.Combine == nil && len(job.Inputs) > 1 {
				split := *s
				split.BasePath, share.Split = "/", &split // the default for several inputs, although the region may read only one
			}
			i, parts = len(parts), append(parts, surveyPart{region: region, job: share})
		}
		parts[i].inputs = append(parts[i].inputs, in.Name)
	}
	return parts
}

func (t *Term) surveyPart(ctx context.Context, part surveyPart, reads []sheaf.RunID, w *watchedJob) (*wire.SurveyReply, error) {
	jobJSON, err := json.Marshal(part.job)
	if err != nil {
		return nil, fmt.Errorf("encode the job: %w", err)
	}
	req := &wire.SurveyRequest{JobJson: jobJSON, Inputs: part.inputs}
	if part.region != "" {
		if t.SurveyIn == nil {
			return nil, fmt.Errorf("only region %s can read input %q, and this server belongs to no federation",
				part.region, part.inputs[0])
		}
		reply, err := t.SurveyIn(ctx, part.region, req)
		if status.Code(err) == codes.Unimplemented {
			return nil, fmt.Errorf("region %s cannot list inputs for a trigger: upgrade its servers", part.region)
		}
		return reply, surveyError("region "+part.region, req, reply, err)
	}
	node, err := t.surveyor(part.job, w)
	if err != nil {
		return nil, err
	}
	for _, run := range reads {
		req.Reads, req.Grants = append(req.Reads, string(run)), append(req.Grants, t.hub.Grant(&node.Node, run))
	}
	return t.surveyOn(ctx, node.ID, req)
}

// SurveyFor has a node survey inputs of a job for the trigger of another region.
func (t *Term) SurveyFor(ctx context.Context, job *sheaf.Job, req *wire.SurveyRequest) (*wire.SurveyReply, error) {
	node, err := t.surveyor(job, &watchedJob{})
	if err != nil {
		return nil, err
	}
	return t.surveyOn(ctx, node.ID, &wire.SurveyRequest{JobJson: req.JobJson, Inputs: req.Inputs})
}

func (t *Term) surveyOn(ctx context.Context, node sheaf.NodeID, req *wire.SurveyRequest) (*wire.SurveyReply, error) {
	conn, err := t.Node(node)
	if err != nil {
		return nil, err
	}
	reply, err := conn.Survey(ctx, req)
	return reply, surveyError("node "+string(node), req, reply, err)
}

// surveyError describes what is wrong with the response of a node or region, or returns nil.
func surveyError(who string, req *wire.SurveyRequest, reply *wire.SurveyReply, err error) error {
	switch {
	case status.Code(err) == codes.DeadlineExceeded:
		return fmt.Errorf("%s did not list the inputs in time", who)
	case err != nil:
		return fmt.Errorf("%s: %s", who, status.Convert(err).Message())
	case len(reply.Digest) != len(req.Inputs) || len(reply.Matched) != len(req.Inputs):
		return fmt.Errorf("%s answered for %d of %d inputs", who, len(reply.Digest), len(req.Inputs))
	}
	return nil
}

// surveyor returns the node that listed the data last, or another one that can if it is gone.
func (t *Term) surveyor(job *sheaf.Job, w *watchedJob) (*state.Node, error) {
	t.triggers.mu.Lock()
	last := w.node
	t.triggers.mu.Unlock()
	if n := t.Store.Snapshot().Node(last); n != nil && n.Status == sheaf.NodeReady {
		return n, nil
	}
	needs := level.Starts
	if job.Trigger != nil { // it has a marker file
		needs = level.Recovery
	}
	id, err := t.Reader(job, needs)
	if err != nil {
		return nil, err
	}
	n := t.Store.Snapshot().Node(id)
	if n == nil {
		return nil, fmt.Errorf("node %s was purged", id)
	}
	t.triggers.mu.Lock()
	defer t.triggers.mu.Unlock()
	w.node = id
	return n, nil
}

// DataOf returns the digests of the data on which a run of a standing job starts now, for the log; nil if the job has no trigger,
// or if they cannot be had soon. job is the job of the run.
func (t *Term) DataOf(ctx context.Context, x *state.Standing, job *sheaf.Job) []*fsm.InputDigest {
	t.triggers.mu.Lock()
	w := t.triggers.jobs[jobName{x.Namespace, x.Name}]
	alone := w != nil && !w.looking
	if alone {
		w.looking = true // so that no change starts a run at the same time
		t.triggers.free--
	}
	t.triggers.mu.Unlock()
	if w == nil {
		return nil
	}
	if alone {
		defer func() {
			t.triggers.mu.Lock()
			w.Delay(time.Now())
			t.triggers.mu.Unlock()
			t.triggers.done(w)
		}()
	}
	ctx, cancel := context.WithTimeout(ctx, startWaits)
	defer cancel()
	seen, err := t.survey(ctx, x, job, w)
	if err != nil {
		t.Logger.Debug("a start does not know its data", "namespace", x.Namespace, "job", x.Name, "error", err)
	}
	return logged(seen.data)
}
