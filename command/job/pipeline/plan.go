package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/plan"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// jobPlan describes what a job would run. The JSON output of a plan is a list of them.
type jobPlan struct {
	Job   string   `json:"job"`
	Needs []string `json:"needs,omitempty"`
	// WaitsFor has the jobs whose new results the job would read. Its partitions are not known before those exist.
	WaitsFor []string `json:"waits_for,omitempty"`
	partitionCounts

	sameResult *sheaf.RunStub // the last run of the job, if the result would equal that
}

type partitionCounts struct {
	Partitions int    `json:"partitions"`
	Run        int    `json:"run"`              // number of partitions that would run
	Reason     string `json:"reason,omitempty"` // why the first of them would run
}

// Plan draws the graph of the jobs, and prints what each would run.
func (p *Pipeline) Plan(ctx context.Context) error {
	var plans []jobPlan
	var names []string
	for _, job := range p.Jobs {
		r, err := p.planJob(ctx, job, plans)
		if err != nil {
			return fmt.Errorf("job %q: %w", job.Name, err)
		}
		plans = append(plans, r)
		names = append(names, job.Name)
	}
	if ok, err := p.UI.Encode(plans, names...); ok {
		return err
	}
	if err := plan.NewGraph(graphNodes(p.Jobs)).WriteTree(p.UI.Stdout); err != nil {
		return err
	}
	p.UI.Println()
	rows := [][]string{{"JOB", "WOULD RUN"}}
	for i, r := range plans {
		rows = append(rows, []string{r.Job, r.describe(p.Jobs[i])})
	}
	return p.UI.Table(rows)
}

// planJob predicts what a job would run, given the plans of the jobs before it.
func (p *Pipeline) planJob(ctx context.Context, job *sheaf.Job, earlier []jobPlan) (jobPlan, error) {
	r := jobPlan{Job: job.Name, Needs: jobspec.Dependencies(job)}
	reads := jobspec.Dependencies(&sheaf.Job{Inputs: job.Inputs}) // without those of `after`
	var trials []sheaf.RunStub                                    // the names of their jobs do not lead to them
	for _, e := range earlier {
		switch {
		case !slices.Contains(reads, e.Job):
		case e.sameResult == nil:
			r.WaitsFor = append(r.WaitsFor, e.Job)
		case job.Trial:
			trials = append(trials, *e.sameResult)
		}
	}
	if r.WaitsFor != nil {
		return r, nil
	}
	alone := jobspec.Pin(job, p.Jobs, trials)
	eligible, err := p.countEligible(ctx, alone)
	if err != nil {
		return r, err
	}
	if !job.Splits() {
		r.Partitions = job.Count
		if job.Type == sheaf.JobOps {
			r.Partitions = eligible
		}
		r.Run = r.Partitions
		return r, nil
	}
	r.partitionCounts, err = p.countPartitions(ctx, alone)
	if err == nil && r.Run == 0 {
		r.sameResult, err = p.findSameResult(ctx, job, r.Partitions)
	}
	return r, err
}

// countEligible returns the number of nodes that can run a job; none is an error. It prints the warnings about its placement.
func (p *Pipeline) countEligible(ctx context.Context, job sheaf.Job) (eligible int, err error) {
	placement, err := p.Client.Plan(ctx, job)
	if err != nil {
		return 0, err
	}
	if err := plan.CheckPlacement(placement); err != nil {
		return 0, err
	}
	p.UI.WarnEscaped(placement.Warnings...)
	p.UI.Advise(placement.Remedies)
	return placement.Eligible, nil
}

// countPartitions splits a job whose inputs exist, and compares it with earlier runs.
func (p *Pipeline) countPartitions(ctx context.Context, job sheaf.Job) (r partitionCounts, err error) {
	total, err := p.Client.Diff(ctx, job, func(line api.DiffLine) error {
		if line.From == "" && r.Run == 0 {
			r.Reason = strings.Join(line.Reasons, "; ")
		}
		if line.From == "" || !job.Reuse || p.reruns(&job) {
			r.Run += line.Last - line.First + 1
		}
		return nil
	})
	p.UI.WarnEscaped(total.Warnings...)
	r.Partitions, r.Reason = total.Partitions, cmp.Or(p.Renewed[job.Name], r.Reason)
	return r, err
}

// findSameResult returns the last run of a job that reuses all its partitions, if the result is the same. It is not if an input was
// deleted.
func (p *Pipeline) findSameResult(ctx context.Context, job *sheaf.Job, partitions int) (same *sheaf.RunStub, err error) {
	last, _, err := p.Client.Summary(ctx, job.Name, api.Read{})
	if err == nil && last.Status == sheaf.RunSucceeded && last.Partitions.Total == partitions && job.Reduce == nil {
		same = &last.RunStub
	} else if sheaf.ClassOf(err) == sheaf.NotFound {
		err = nil
	}
	return same, err
}

func (r *jobPlan) describe(job *sheaf.Job) string {
	reduce := ""
	if job.Reduce != nil {
		reduce = ", and its reduce"
	}
	switch {
	case r.WaitsFor != nil && job.Reuse:
		return "what the new result of " + strings.Join(r.WaitsFor, " and ") + " changes" + reduce
	case r.WaitsFor != nil:
		return "all partitions, after " + strings.Join(r.WaitsFor, " and ") + reduce
	case r.Run == 0 && job.Reduce == nil:
		return "nothing: " + phrase.Count(r.Partitions, "partition") + " reused"
	}
	s := phrase.Comma(r.Run) + " of " + phrase.Count(r.Partitions, "partition") + reduce
	if r.Reason != "" && job.Reuse {
		s += ": " + r.Reason
	}
	return s
}

// graphNodes describes jobs as the graph needs them: every dependency is an input, and files have short paths.
func graphNodes(jobs []*sheaf.Job) (nodes []sheaf.Standing) {
	for _, job := range jobs {
		node := sheaf.Standing{Name: job.Name}
		for _, in := range job.Inputs {
			if _, _, isResult := sheaf.CutResult(in.Source); !isResult {
				node.Inputs = append(node.Inputs, sheaf.StandingInput{Name: in.Name, Source: shortSource(in.Source)})
			}
		}
		for _, name := range jobspec.Dependencies(job) {
			node.Inputs = append(node.Inputs, sheaf.StandingInput{Name: name, Source: sheaf.ResultURL(name, "…")})
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// shortSource returns a source below the working directory as a relative path. That begins with ./, so that it cannot be mistaken for
// the name of a job.
func shortSource(source string) string {
	path, ok := localPath(source)
	if !ok {
		return source
	}
	path = shortPath(path)
	if filepath.IsAbs(path) {
		return path
	}
	return "./" + filepath.ToSlash(path)
}
