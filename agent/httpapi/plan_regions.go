package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/sheaf"
)

// planTimeout bounds how long a region may take to plan its share of a job.
const planTimeout = 4 * time.Second

// planRegions plans a job over several regions. Each region plans its own share.
func (a *API) planRegions(ctx context.Context, job *sheaf.Job) (*Body[api.PlanReply], error) {
	if a.Regions == nil {
		return nil, sheaf.Invalid.New("this region belongs to no federation").WithField("multiregion").
			WithHint("remove the multiregion block, or send the job to a region of a federation")
	}
	_, reads, err := a.Server.Snapshot().Pinned(*job)
	if err != nil {
		return nil, err
	}
	m := job.Multiregion
	regions := make([]api.PlanRegion, len(m.Regions))
	ctx, cancel := context.WithTimeout(ctx, planTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, r := range m.Regions {
		regions[i] = api.PlanRegion{Name: r.Name, Home: r.Name == a.Regions.Name(), Partitions: r.Count}
		wg.Go(func() { a.planShare(ctx, job, &regions[i]) })
	}
	wg.Wait()
	if !m.HasShares() && job.Split == nil {
		estimateShares(regions, job.Count)
	}
	out := api.PlanReply{Regions: regions, Reads: reads}
	for _, r := range regions {
		if r.Problem == "" {
			out.Eligible += r.Eligible
			out.Slots += r.Slots
		}
	}
	for _, r := range regions {
		if r.Problem == "" {
			continue
		}
		out.Obstacles = append(out.Obstacles, api.Reason{What: fmt.Sprintf("region %s: %s", r.Name, r.Problem)})
		for _, in := range job.Inputs {
			if in.Region == r.Name {
				out.Eligible = 0
				out.Obstacles = append(out.Obstacles, api.Reason{What: fmt.Sprintf("only region %s may read input %q", r.Name, in.Name)})
			}
		}
	}
	for _, problem := range a.homeProblems(job) {
		out.Eligible = 0
		out.Obstacles = append(out.Obstacles,
			api.Reason{What: fmt.Sprintf("region %s, the home of the run, %s", a.Regions.Name(), problem)})
	}
	return &Body[api.PlanReply]{Body: out}, nil
}

// homeProblems lists why this region cannot be the home of a job's run, which merges, reduces and publishes.
func (a *API) homeProblems(job *sheaf.Job) (problems []string) {
	if name := a.Server.Snapshot().MissingSecret(job); name != "" {
		problems = append(problems, fmt.Sprintf("has no secret %q for this job", name))
	}
	switch got := a.Server.DryRun(*job); {
	case got.Nodes == 0:
		problems = append(problems, "has no nodes to merge the outputs")
	case !got.Placeable() && len(job.Outputs) > 0:
		problems = append(problems, "cannot complete the result: "+got.Text())
	}
	return problems
}

// planShare has a region plan its share of a job.
func (a *API) planShare(ctx context.Context, job *sheaf.Job, r *api.PlanRegion) {
	share := job.ShareOf(r.Name, max(r.Partitions, job.Count, 1))
	got, err := a.planInRegion(ctx, r, share)
	var domainErr *sheaf.Error
	switch {
	case err != nil && errors.As(err, &domainErr):
		r.Problem = domainErr.Msg
		r.Answers = domainErr.Class != sheaf.Unavailable && domainErr.Class != sheaf.NotFound
	case err != nil:
		r.Problem = "it does not answer: " + err.Error()
	default:
		r.Answers, r.Eligible, r.Slots, r.Obstacles = true, got.Eligible, got.Slots, got.Obstacles
		switch {
		case got.Refuses != "":
			r.Problem = got.Refuses
		case got.Eligible == 0 && len(got.Obstacles) > 0:
			r.Problem = "no node can run it: " + got.Obstacles[0].What
		case got.Eligible == 0:
			r.Problem = "no node can run it"
		}
	}
}

func (a *API) planInRegion(ctx context.Context, r *api.PlanRegion, share *sheaf.Job) (api.PlanReply, error) {
	if r.Home {
		if err := a.quotaRejection(share, true); err != nil {
			return api.PlanReply{}, err
		}
		return a.planPlacement(share, nil), nil
	}
	body, err := json.Marshal(share)
	if err != nil {
		return api.PlanReply{}, fmt.Errorf("encode the share of region %q: %w", r.Name, err)
	}
	var reply api.PlanReply
	resp, err := a.proxy.CallRegion(ctx, r.Name, http.MethodPost, sharePlanPath, "", nil, body)
	if err == nil {
		err = resp.Decode(&reply)
	}
	return reply, err
}

// sharePlanPath is where a region plans a share for another one. Like running it, that needs no token. So it is only served on the
// federation's port, and is not below /v1/, where agents forward the requests of users.
const sharePlanPath = "/federation/plan"

// WithSharePlans adds the planning of shares to the handler for other regions.
func (a *API) WithSharePlans(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		home, ok := federation.Caller(r.Context())
		if !ok || r.Method != http.MethodPost || r.URL.Path != sharePlanPath {
			next.ServeHTTP(w, r)
			return
		}
		reply, err := a.planForRegion(home, http.MaxBytesReader(w, r.Body, maxJobBody))
		if err != nil {
			writeProblem(w, a.log, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(reply) // the home has given up
	})
}

func (a *API) planForRegion(home string, body io.Reader) (api.PlanReply, error) {
	if !a.Server.IsLeader() {
		return api.PlanReply{}, sheaf.Unavailable.New("the leader is changing").WithHint(sheaf.HintTryAgain)
	}
	raw, err := io.ReadAll(body)
	if err != nil {
		return api.PlanReply{}, sheaf.Invalid.New("the job cannot be read").WithCause(err)
	}
	share, err := a.ReadJob(raw)
	if err != nil {
		return api.PlanReply{}, err
	}
	if reason := a.shareRejection(home, share); reason != "" {
		return api.PlanReply{Refuses: reason}, nil
	}
	return a.planPlacement(share, nil), nil
}

// estimateShares spreads partitions over the regions in proportion to their free slots.
func estimateShares(regions []api.PlanRegion, partitions int) {
	capacity := 0
	for _, r := range regions {
		if r.Problem == "" {
			capacity += r.Slots
		}
	}
	remaining := partitions
	for i := range regions {
		r := &regions[i]
		r.Estimated = true
		if r.Problem != "" || capacity == 0 {
			continue
		}
		r.Partitions = remaining * r.Slots / capacity
		remaining, capacity = remaining-r.Partitions, capacity-r.Slots
	}
}

// shareRejection explains why this region would not run a share of another region's job, or "".
func (a *API) shareRejection(home string, share *sheaf.Job) string {
	if err := a.Server.RegionRejection(home); err != nil {
		return err.Error()
	}
	if err := a.Server.CheckShare(home, share.Namespace); err != nil {
		return err.Error()
	}
	if name := a.Server.Snapshot().MissingSecret(share); name != "" {
		return fmt.Sprintf("it has no secret %q for this job", name)
	}
	if err := a.quotaRejection(share, true); err != nil {
		return err.Error()
	}
	return ""
}
