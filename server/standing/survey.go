package standing

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// surveyTimeout bounds a listing: ten million objects take a bucket a quarter of an hour.
	surveyTimeout = time.Hour
	// digestTimeout is how long a start by request or on schedule waits for the digests of its inputs. Without them, the next poll starts
	// another run, which reuses all outputs if nothing changed.
	digestTimeout = 3 * time.Second
)

// surveyResult describes the inputs of a job at one poll.
type surveyResult struct {
	digests  []state.InputDigest
	notReady string // why there is nothing to start on yet
}

// encode returns the digests for a command.
func (r surveyResult) encode() (digests []*fsm.InputDigest) {
	for _, d := range r.digests {
		digests = append(digests, &fsm.InputDigest{Input: d.Input, Digest: d.Digest})
	}
	return digests
}

// survey returns the digests of the inputs that trigger a standing job, each from the region that reads it. job is the job of its next
// run.
func (p *Poller) survey(ctx context.Context, settings *sheaf.Trigger, job *sheaf.Job, j *polledJob) (surveyResult, error) {
	pinned, reads, err := p.Snapshot().Pinned(*job)
	if err != nil || settings == nil { // removed since the start began
		return surveyResult{}, err
	}
	unwatched := &sheaf.Trigger{}
	for _, in := range job.Inputs {
		if in.Latest && !slices.Contains(settings.OnChange, in.Name) {
			unwatched.OnChange = append(unwatched.OnChange, in.Name)
		}
	}
	if len(unwatched.OnChange) > 0 { // they start nothing, but a run must wait until they exist
		if _, err := p.surveyPinned(ctx, unwatched, &pinned, reads, j); err != nil {
			return surveyResult{}, err
		}
	}
	return p.surveyPinned(ctx, settings, &pinned, reads, j)
}

// surveyPinned is survey for a job whose surveyed results are pinned to the runs in reads.
func (p *Poller) surveyPinned(
	ctx context.Context, settings *sheaf.Trigger, job *sheaf.Job, reads []sheaf.RunID, j *polledJob,
) (result surveyResult, err error) {
	pinned := *job
	if settings.When != "" {
		pinned.Trigger = settings // so that nodes check the marker
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var matched uint64
	for _, group := range groupByRegion(&pinned, settings.OnChange, p.home) {
		reply, err := p.surveyGroup(ctx, group, reads, j)
		if err != nil {
			return surveyResult{}, err
		}
		for i, name := range group.inputs {
			digest := reply.Digest[i]
			if len(digest) == 0 {
				return surveyResult{notReady: fmt.Sprintf("input %q has no marker file %q yet", name, settings.When)}, nil
			}
			digest = withInherited(digest, job, name)
			if i < len(reply.Stamp) {
				digest = slices.Concat(digest, reply.Stamp[i])
			}
			result.digests = append(result.digests, state.InputDigest{Input: name, Digest: digest})
			matched += reply.Matched[i]
		}
	}
	if matched == 0 && job.Split != nil && !job.Split.AllowEmpty && !job.IsDownstream() {
		result.notReady = "no file matches the split yet"
	}
	return result, nil
}

// withInherited mixes the values that a job takes from an input into the digest of its files, so that two days with equal files differ.
// A later stage takes its rows from the run upstream, and they may have changed although the files have not.
func withInherited(digest []byte, job *sheaf.Job, input string) []byte {
	if i := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Name == input }); job.Split.IsFrom(input) {
		sum := sha256.Sum256(fmt.Appendf(nil, "%x %s", digest, job.Inputs[i].Source))
		digest = sum[:]
	}
	for _, p := range job.Parameters {
		if p.From == input {
			sum := sha256.Sum256(fmt.Appendf(nil, "%x %s=%s", digest, p.Name, *p.Value))
			digest = sum[:]
		}
	}
	return digest
}

// inputGroup is the inputs that one region surveys.
type inputGroup struct {
	region string // "" for this one
	job    *sheaf.Job
	inputs []string
}

// groupByRegion groups the inputs that trigger a job by the region that reads them. home is the name of this region.
func groupByRegion(job *sheaf.Job, inputs []string, home string) (groups []inputGroup) {
	if job.Multiregion == nil {
		return []inputGroup{{job: job, inputs: inputs}}
	}
	for _, in := range job.Inputs {
		if !slices.Contains(inputs, in.Name) {
			continue
		}
		region, readable := in.Region, []string{in.Region}
		if region == home || region == "" {
			region, readable = "", []string{"", home}
		}
		i := slices.IndexFunc(groups, func(g inputGroup) bool { return g.region == region })
		if i < 0 {
			share := job.ShareOf(in.Region, max(job.Count, 1))
			share.Inputs, share.Trigger = job.InputsIn(readable...), job.Trigger
			if s := job.Split; s != nil && s.BasePath == "" && s.Combine == nil && len(job.WithoutBroadcasts().Inputs) > 1 {
				split := *s
				split.BasePath, share.Split = "/", &split // the default for several inputs, although the region may read only one
			}
			i, groups = len(groups), append(groups, inputGroup{region: region, job: share})
		}
		groups[i].inputs = append(groups[i].inputs, in.Name)
	}
	return groups
}

func (p *Poller) surveyGroup(ctx context.Context, group inputGroup, reads []sheaf.RunID, j *polledJob) (*wire.SurveyReply, error) {
	jobJSON, err := json.Marshal(group.job)
	if err != nil {
		return nil, fmt.Errorf("encode the job: %w", err)
	}
	req := &wire.SurveyRequest{JobJson: jobJSON, Inputs: group.inputs, Versions: p.Snapshot().Level() >= level.Versions}
	if group.region == "" {
		return p.surveyLocal(ctx, group.job, req, reads, j)
	}
	if p.cluster.Federation == nil {
		return nil, fmt.Errorf("only region %s can read input %q, and this server belongs to no federation", group.region, group.inputs[0])
	}
	var reply *wire.SurveyReply
	conn, err := p.cluster.Federation.Connect(group.region)
	if err == nil {
		reply, err = wire.NewRegionsClient(conn).SurveyInputs(ctx, req)
	}
	return reply, surveyError("region "+group.region, req, reply, err)
}

// SurveyForRegion has a node survey inputs of a job for the trigger of another region.
func (p *Poller) SurveyForRegion(ctx context.Context, job *sheaf.Job, req *wire.SurveyRequest) (*wire.SurveyReply, error) {
	return p.surveyLocal(ctx, job, &wire.SurveyRequest{JobJson: req.JobJson, Inputs: req.Inputs, Versions: req.Versions}, nil, &polledJob{})
}

// surveyLocal has the nodes of this region that must do so answer req, with permission to read the results of the runs in reads.
func (p *Poller) surveyLocal(
	ctx context.Context, job *sheaf.Job, req *wire.SurveyRequest, reads []sheaf.RunID, j *polledJob,
) (*wire.SurveyReply, error) {
	if nodes := ownCopies(p.Snapshot(), job, req.Inputs); len(nodes) > 0 {
		return p.surveyEach(ctx, nodes, job, req, reads, j)
	}
	n, err := p.pickNode(job, j)
	if err != nil {
		return nil, err
	}
	return p.surveyNode(ctx, &n.Node, job, req, reads)
}

func (p *Poller) surveyNode(
	ctx context.Context, n *sheaf.Node, job *sheaf.Job, req *wire.SurveyRequest, reads []sheaf.RunID,
) (*wire.SurveyReply, error) {
	req = proto.CloneOf(req)
	for _, run := range state.Granted(job, reads) {
		req.Reads, req.Grants = append(req.Reads, string(run)), append(req.Grants, p.cluster.Grant(n, run))
	}
	conn, err := p.cluster.Node(n.ID)
	if err != nil {
		return nil, err
	}
	reply, err := conn.Survey(ctx, req)
	return reply, surveyError("node "+string(n.ID), req, reply, err)
}

// surveyError validates the response of a node or region.
func surveyError(peer string, req *wire.SurveyRequest, reply *wire.SurveyReply, err error) error {
	switch {
	case status.Code(err) == codes.DeadlineExceeded:
		return fmt.Errorf("%s did not list the inputs in time", peer)
	case err != nil:
		return fmt.Errorf("%s: %s", peer, status.Convert(err).Message())
	case len(reply.Digest) != len(req.Inputs) || len(reply.Matched) != len(req.Inputs):
		return fmt.Errorf("%s answered for %d of %d inputs", peer, len(reply.Digest), len(req.Inputs))
	}
	return nil
}

// pickNode returns the node that listed the inputs last, or another one that can if it is down.
func (p *Poller) pickNode(job *sheaf.Job, j *polledJob) (*state.Node, error) {
	p.mu.Lock()
	last := j.node
	p.mu.Unlock()
	required, _ := level.ForJob(job) // the job may have changed since
	if n := p.Snapshot().Node(last); n != nil && n.Status == sheaf.NodeReady && level.ForNode(n.Attributes) >= required {
		return n, nil
	}
	id, err := p.cluster.FindReader(job)
	if err != nil {
		return nil, err
	}
	n := p.Snapshot().Node(id)
	if n == nil {
		return nil, fmt.Errorf("node %s was purged", id)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	j.node = id
	return n, nil
}

// InputDigests returns the digests of the inputs on which a run of a standing job starts now, for the log. It returns nil if they take
// too long. job is the job of the run.
func (p *Poller) InputDigests(ctx context.Context, x *state.Standing, job *sheaf.Job) []*fsm.InputDigest {
	p.mu.Lock()
	j := p.jobs[jobKey{x.Namespace, x.Name}]
	if j != nil && !j.polling {
		j.polling = true // so that no change starts a run at the same time
		p.polling++
		defer func() {
			p.mu.Lock()
			j.Delay(time.Now())
			p.mu.Unlock()
			p.release(j)
		}()
	}
	p.mu.Unlock()
	if j == nil { // it has no trigger
		return p.sourceDigests(ctx, x, job).encode()
	}
	ctx, cancel := context.WithTimeout(ctx, digestTimeout)
	defer cancel()
	result, err := p.survey(ctx, x.Job().Trigger, job, j)
	if err != nil {
		p.Logger.Debug("starting a standing job without digests of its inputs", "namespace", x.Namespace, "job", x.Name, "error", err)
	}
	return result.encode()
}
