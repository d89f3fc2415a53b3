package jobspec

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/sheaf"
)

// maxJobs is the maximum number of jobs in a file. A command follows all their runs concurrently.
const maxJobs = 100

// ParsePipeline is like [Parse], but accepts several job blocks, which share the variables and locals of the file. Each job
// follows those that it depends on; otherwise the order is that of the file. If one is a standing job, all are: those that read its
// result get a trigger.
func ParsePipeline(ctx context.Context, src Source, opts Options) ([]*sheaf.Job, Warnings, error) {
	return parse(ctx, src, opts, maxJobs)
}

// Dependencies returns the names of the jobs and runs that a job reads or comes after.
func Dependencies(job *sheaf.Job) []string {
	var names []string
	for _, dep := range dependencies(job) {
		if !slices.Contains(names, dep.name) {
			names = append(names, dep.name)
		}
	}
	return names
}

// dependency is a reference to another job.
type dependency struct {
	field, name string
	output      string // "" for after
}

func dependencies(job *sheaf.Job) (deps []dependency) {
	for i, in := range job.Inputs {
		if name, output, ok := sheaf.CutResult(in.Source); ok {
			deps = append(deps, dependency{fmt.Sprintf("inputs[%d].source", i), name, output})
		}
	}
	for i, name := range job.After {
		deps = append(deps, dependency{field: fmt.Sprintf("after[%d]", i), name: name})
	}
	return deps
}

// jobBlock is a job with the positions of its values.
type jobBlock struct {
	*sheaf.Job
	positions map[string]hcl.Range
}

// pipeline reads the job blocks after the first, checks how all jobs fit together, and sorts them.
func (d *decoder) pipeline(first *sheaf.Job, others []*hclsyntax.Block, opts Options) []*sheaf.Job {
	blocks := []jobBlock{{first, d.positions}}
	for _, x := range others {
		d.positions, d.failedPaths, d.sensitivePaths = map[string]hcl.Range{}, map[string]bool{}, map[string]bool{}
		d.parameters = nil
		job := &sheaf.Job{}
		if b := d.block(x, ""); b.checkLabels(x, 1) {
			b.job(job)
			d.complete(job, opts)
			blocks = append(blocks, jobBlock{job, d.positions})
		}
	}
	if len(d.diags) > 0 || len(blocks) == 1 && !opts.Local && !first.IsDownstream() {
		return []*sheaf.Job{first}
	}
	s := &jobSorter{decoder: d, local: opts.Local, byName: map[string]jobBlock{}}
	for _, b := range blocks {
		s.add(b, first)
	}
	for _, b := range blocks {
		s.visit(b)
	}
	for _, b := range blocks {
		s.renameIntermediates(b)
	}
	if len(d.diags) == 0 && slices.ContainsFunc(s.sorted, (*sheaf.Job).Stands) {
		s.addTriggers()
	}
	slices.SortStableFunc(d.diags, comparePositions)
	return s.sorted
}

// jobSorter sorts jobs topologically.
type jobSorter struct {
	*decoder
	local  bool // no other jobs exist than those of the file
	byName map[string]jobBlock
	names  []string
	stack  []string // being visited, outermost first
	sorted []*sheaf.Job
}

func (s *jobSorter) diagnostic(b jobBlock, field string, p *sheaf.Error) Diagnostic {
	s.positions = b.positions
	rng, _ := s.locate(field)
	return s.diagnosticAt(rng, p.WithField(field))
}

func (s *jobSorter) fail(b jobBlock, field string, p *sheaf.Error) {
	s.diags = append(s.diags, s.diagnostic(b, field, p))
}

func (s *jobSorter) add(b jobBlock, first *sheaf.Job) {
	if _, ok := s.byName[b.Name]; ok {
		s.fail(b, "name", sheaf.Invalid.Errorf("there are two jobs named %s", quoted(b.Name)).WithHint("rename one of them"))
		return
	}
	s.byName[b.Name], s.names = b, append(s.names, b.Name)
	for _, setting := range []struct {
		field   string
		differs bool
	}{{"namespace", b.Namespace != first.Namespace}, {"region", b.Region != first.Region}} {
		if setting.differs {
			s.fail(b, setting.field, sheaf.Invalid.Errorf("jobs %s and %s differ in their %s", quoted(first.Name), quoted(b.Name),
				setting.field).WithHintf("set the same %s in all jobs of the file", setting.field))
		}
	}
	if b.Stands() && s.local {
		field := standingField(b.Job)
		s.fail(b, field, sheaf.Invalid.Errorf("a job of a pipeline runs once here, and cannot have %s", field).
			WithHint("submit the file to a cluster with agent job run"))
	}
}

func (s *jobSorter) visit(b jobBlock) {
	if slices.Contains(s.sorted, b.Job) {
		return
	}
	s.stack = append(s.stack, b.Name)
	for _, dep := range dependencies(b.Job) {
		producer, ok := s.byName[dep.name]
		if !ok {
			s.reportExternal(b, dep)
			continue
		}
		if i := slices.Index(s.stack, dep.name); i >= 0 {
			s.fail(b, dep.field, sheaf.Invalid.Errorf("jobs depend on each other in a cycle: %s → %s", strings.Join(s.stack[i:], " → "),
				dep.name).WithHint("remove one of these dependencies"))
			continue
		}
		s.checkOutput(b, dep, producer.Job)
		s.visit(producer)
	}
	s.checkInherited(b)
	s.checkUpstream(b)
	s.stack = s.stack[:len(s.stack)-1]
	s.sorted = append(s.sorted, b.Job)
}

// reportExternal reports a dependency that is not in the file. A cluster may have that job, so there it is only an error if it
// looks like a misspelling.
func (s *jobSorter) reportExternal(b jobBlock, dep dependency) {
	others := slices.DeleteFunc(slices.Clone(s.names), func(name string) bool { return name == b.Name })
	p := sheaf.Invalid.Errorf("the file has no job %s", quoted(dep.name))
	switch {
	case s.local && len(others) == 0:
		s.fail(b, dep.field, p.WithHint("add its job block to the file"))
	case s.local, Nearest(dep.name, others) != "":
		s.fail(b, dep.field, p.WithHint(didYouMean(dep.name, others)))
	case len(s.warnings) < maxDiagnostics:
		s.warnings = append(s.warnings, s.diagnostic(b, dep.field, &sheaf.Error{Msg: p.Msg + ", so the cluster must have a run of it"}))
	}
}

func (s *jobSorter) checkOutput(b jobBlock, dep dependency, producer *sheaf.Job) {
	var names []string
	for _, out := range producer.Results() {
		names = append(names, out.Name)
	}
	if dep.output == "" || slices.Contains(names, dep.output) {
		return
	}
	hint := fmt.Sprintf("add output %s { … } to it", quoted(dep.output))
	if len(names) > 0 {
		hint = didYouMean(dep.output, names)
	}
	s.fail(b, dep.field, sheaf.Invalid.Errorf("job %s has no output %s", quoted(dep.name), quoted(dep.output)).WithHint(hint))
}

// callerDefaults replaces the defaults of a cluster with those that the options ask for.
func callerDefaults(j *sheaf.Job, opts Options, isSet func(path string) bool) {
	if (opts.Local || opts.Reuses) && !isSet("reuse") {
		ReuseByDefault(j)
	}
	if opts.Local {
		localDefaults(j, isSet)
	}
}

// ReuseByDefault turns on reuse for a job that does not state it, if it is a batch job in one region.
func ReuseByDefault(j *sheaf.Job) {
	if j.Type == sheaf.JobBatch && j.Multiregion == nil {
		j.Reuse = true
		markDefault(j, sheaf.DefaultReuseMeta)
	}
}

// localDefaults sets the other defaults of a shell: see [Options.Local].
func localDefaults(j *sheaf.Job, isSet func(path string) bool) {
	if !isSet("retry.attempts") {
		j.Retry.Attempts = 1
		markDefault(j, sheaf.DefaultAttemptsMeta)
	}
	localResources("task.resources.", &j.Task, func(path string) bool {
		return isSet(path) || path == memoryPath && j.Retry.MaxMemory > 0 // only a limit can grow
	})
	awaitByDefault("task.", &j.Task, isSet)
	if j.Reduce != nil {
		awaitByDefault("reduce.task.", &j.Reduce.Task, isSet)
		localResources("reduce.task.resources.", &j.Reduce.Task, isSet)
	}
	SettleUnstated(j)
}

func markDefault(j *sheaf.Job, key string) {
	if j.Meta == nil {
		j.Meta = map[string]string{}
	}
	j.Meta[key] = "true"
}

func localResources(prefix string, t *sheaf.Task, isSet func(path string) bool) {
	r := &t.Resources
	if !isSet(prefix+"cpu") && !isSet(prefix+"cores") {
		r.Cores = 1
	}
	for _, name := range []string{"memory", "disk", "pids"} {
		if (t.Driver == "exec" || t.IsShell()) && !isSet(prefix+name) && !slices.Contains(r.Unlimited, name) {
			r.Unlimited = append(r.Unlimited, name)
		}
	}
}

// Pin returns a copy of a job that depends on the runs of its file by their IDs. It then reads their results, even if someone submits a job
// of the same name meanwhile. Without runs, it comes after no job of the file.
func Pin(job *sheaf.Job, all []*sheaf.Job, runs []sheaf.RunStub) sheaf.Job {
	pinned, needs := *job, Dependencies(job)
	pinned.After = slices.DeleteFunc(slices.Clone(job.After), func(name string) bool {
		return slices.ContainsFunc(all, func(j *sheaf.Job) bool { return j.Name == name })
	})
	for _, run := range runs {
		if slices.Contains(needs, run.Name) {
			pinned.After = append(pinned.After, string(run.ID))
		}
	}
	return pinned
}
