package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// A job that does not state reuse gets it only as far as files decide its result. Nothing compares what a server has replied.

func (p *Pipeline) reruns(job *sheaf.Job) bool { return p.Rerun || p.Renewed[job.Name] != "" }

// FindRenewed sets Renewed. changed returns the inherited variables that have changed since the reusable results of a job ran.
func (p *Pipeline) FindRenewed(ctx context.Context, own *deps.OwnFiles, changed func(*sheaf.Job) []string) {
	p.Renewed = map[string]string{}
	for _, job := range p.Jobs {
		if p.Rerun || job.Meta[sheaf.DefaultReuseMeta] == "" || !job.Reuse || job.Task.Driver != "exec" {
			continue
		}
		r := &renewal{own: own, variables: changed(job), searched: map[string]bool{}}
		for _, run := range p.lastRuns(ctx, job) {
			r.hasSucceeded, r.sets = run.Status == sheaf.RunSucceeded, deps.Sets{}
			if r.searchJob(job); r.reason == "" && deps.FindsMisses(job) && (r.hasSucceeded || len(r.variables) > 0) {
				_ = p.Client.Ended(ctx, string(run.ID), api.EndedOptions{Logs: true}, r.add) // results without their records are not reused
			}
		}
		if r.reason != "" {
			p.Renewed[job.Name] = r.reason
		}
	}
}

// lastRuns returns the runs whose records cover what a job would reuse. A trial covers only some samples, so the earlier runs count too.
func (p *Pipeline) lastRuns(ctx context.Context, job *sheaf.Job) []sheaf.RunStub {
	last, _, err := p.Client.Summary(ctx, job.Name, api.Read{})
	if err != nil || !last.Status.Terminal() { // there is none, or the submission reports it
		return nil
	}
	if !last.Trial {
		return []sheaf.RunStub{last.RunStub}
	}
	runs, _ := p.allRuns(ctx) // the submission reports it
	return slices.DeleteFunc(runs, func(run sheaf.RunStub) bool { return run.Name != job.Name || !run.Status.Terminal() })
}

// renewal finds why a job runs again.
type renewal struct {
	own          *deps.OwnFiles
	variables    []string
	hasSucceeded bool // otherwise the run is continued, whatever it has connected to
	sets         deps.Sets
	searched     map[string]bool
	reason       string
}

func (r *renewal) searchJob(job *sheaf.Job) {
	for _, setting := range envvar.Overrides(os.Getenv) {
		if slices.Contains(r.variables, strings.TrimPrefix(setting.Name, "$")) {
			r.reason = cmp.Or(r.reason, setting.Name+" changed")
		}
	}
	r.variables = slices.DeleteFunc(r.variables, envvar.IsExempt)
	r.note(envvar.Named(strings.Join(job.Task.Texts(), "\n"), r.variables), "its command")
	for _, f := range job.Task.Files {
		r.note(envvar.Named(string(f.Data), r.variables), strconv.Quote(f.Path))
	}
}

func (r *renewal) note(variable, by string) {
	if variable != "" && r.reason == "" {
		r.reason = fmt.Sprintf("$%s changed, and %s names it", variable, by)
	}
}

// add returns io.EOF once there is a reason.
func (r *renewal) add(e api.Ended) error {
	t, err := deps.Decode(e.Trace)
	if err != nil {
		return nil //nolint:nilerr // it has no trace
	}
	if t.Connection != "" && r.hasSucceeded {
		r.reason = "it connected to " + t.Connection + "; to keep its results, write reuse = true"
	}
	maps.Copy(r.sets, t.Sets)
	for a := range t.All(r.sets) {
		if len(r.variables) == 0 || r.reason != "" {
			break
		}
		if a.IsRead() && path.IsAbs(a.Path) && !r.searched[a.Path] && r.own.Has(a.Path) {
			r.searched[a.Path] = true
			r.note(envvar.NamedInFile(a.Path, r.variables), strconv.Quote(a.Path))
		}
	}
	if r.reason != "" {
		return io.EOF
	}
	return nil
}
