package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-memdb"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Complete reports whether the run's result can be an input of another run: it succeeded, and is merged or had nothing to merge.
// The state machine must use [Run.CompleteAt].
func (r *Run) Complete() bool { return r.CompleteAt(level.Newest) }

// CompleteAt is like [Run.Complete] at a level of the log. Earlier servers accept only merged results.
func (r *Run) CompleteAt(logLevel uint32) bool {
	return r.Status == sheaf.RunSucceeded && (r.Result.Sealed || logLevel >= level.Teams && r.hasNothingToMerge())
}

// hasNothingToMerge reports whether the run's job has outputs, but no partition has made any.
func (r *Run) hasNothingToMerge() bool {
	if r.Share != nil || len(r.Job.Results()) == 0 {
		return false
	}
	c := r.Counts()
	return c.Succeeded+c.Reused == 0
}

// pin replaces the jobs whose results the run's job reads with the runs in [Run.Reads]. No other run may share the
// job.
func (r *Run) pin() {
	next := 0
	for i := range r.Job.Inputs {
		in := &r.Job.Inputs[i]
		if _, output, ok := sheaf.CutResult(in.Source); ok && next < len(r.Reads) {
			in.Source = sheaf.ResultURL(string(r.Reads[next]), output)
			next++
		}
	}
}

// SpecJSON returns the job for clients: as submitted, but with its current memory, with the results that it reads pinned to runs, and
// without inputs that only other regions can read.
func (r *Run) SpecJSON() []byte {
	job := r.LocalJob()
	if len(r.Reads) == 0 && r.Memory == 0 && job == r.Job {
		return r.JobJSON
	}
	return EncodeJob(job)
}

// Pin pins the results that the run's job reads to runs. Runs that the job comes after may still be active; all others must be complete.
// The error names the input whose result does not exist.
func (t *Txn) Pin(r *Run) error {
	after := make([]*Run, 0, len(r.After))
	for _, id := range r.After {
		after = append(after, t.Peek(id))
	}
	reads, err := resolveReads(t.mem, r.Job, after, t.Level())
	if err != nil {
		return err
	}
	r.Reads = reads
	r.pin()
	return nil
}

// Pinned returns the job with the results that it reads pinned, as if it were submitted now.
func (s *Snapshot) Pinned(job sheaf.Job) (sheaf.Job, []sheaf.RunID, error) {
	if _, err := s.resolveUploads(&job); err != nil {
		return job, nil, err
	}
	var after []*Run
	for _, name := range job.After {
		dependency := s.Run(sheaf.RunID(name))
		if dependency == nil || dependency.Job.Namespace != job.Namespace {
			dependency = s.LatestWholeRun(level.Newest, job.Namespace, name)
		}
		if dependency != nil {
			after = append(after, dependency)
		}
	}
	reads, err := resolveReads(s.txn(), &job, after, max(s.Level(), level.Floor))
	if err != nil || len(reads) == 0 {
		return job, nil, err
	}
	job.Inputs = slices.Clone(job.Inputs)
	(&Run{Job: &job, Reads: reads}).pin()
	return job, reads, nil
}

// resolveReads returns the runs whose results a job reads, in the order of its inputs.
func resolveReads(mem *memdb.Txn, job *sheaf.Job, after []*Run, logLevel uint32) ([]sheaf.RunID, error) {
	var reads []sheaf.RunID
	for i, in := range job.Inputs {
		name, output, ok := sheaf.CutResult(in.Source)
		if !ok {
			continue
		}
		r, err := resolveResult(mem, job.Namespace, name, after, logLevel)
		if r != nil && r.Share != nil && logLevel >= level.Recovery {
			err = sheaf.Invalid.Errorf("cannot read the result of run %s here: only its home, region %s, has it", r.ID, r.Share.Home).
				WithHintf("submit this job with -region %s, or publish that result and read it from there", r.Share.Home)
		}
		if err == nil {
			err = checkOutput(r, output)
		}
		if err != nil {
			err.Field = fmt.Sprintf("inputs[%d].source", i)
			return nil, err
		}
		reads = append(reads, r.ID)
	}
	return reads, nil
}

// resolveResult finds the run that a name refers to: a run that the job comes after, or else the run with that ID, or else
// the newest complete run of the job with that name. With an error it returns the run that the error is about.
func resolveResult(mem *memdb.Txn, namespace, name string, after []*Run, logLevel uint32) (*Run, *sheaf.Error) {
	for _, r := range after {
		if r != nil && (string(r.ID) == name || r.Job.Name == name) {
			return r, nil
		}
	}
	row, err := mem.First(tableRuns, byID, nameKey(sheaf.RunID(name)))
	must(err)
	if r, _ := row.(*Run); r != nil && r.Job.Namespace == namespace {
		if r.Result.Expired {
			return r, r.ExpiredError()
		}
		if !r.CompleteAt(logLevel) && len(r.Job.Results()) > 0 {
			return r, sheaf.Invalid.Errorf("run %s has no complete result: it is %s", r.ID, r.Status).
				WithHint("wait for it, or name it in after")
		}
		return r, nil
	}
	it, err := mem.GetReverse(tableRuns, byJob+"_prefix", jobKey(namespace, name))
	must(err)
	var latest *Run
	for row := it.Next(); row != nil; row = it.Next() {
		r := row.(*Run)
		if r.Job.Trial {
			continue
		}
		if r.CompleteAt(logLevel) {
			return latestDated(r, it, logLevel), nil
		}
		if latest == nil || latest.Share != nil && r.Share == nil && logLevel >= level.Shares {
			latest = r
		}
	}
	if latest != nil && len(latest.Job.Results()) == 0 {
		return latest, nil // it has no outputs to read
	}
	if latest != nil {
		return latest, sheaf.Invalid.Errorf("job %q has no complete result yet: its latest run, %s, is %s", name, latest.ID, latest.Status).
			WithHintf("wait for it, or write after = [%q]", name)
	}
	return nil, sheaf.Invalid.Errorf("there is no run or job %q in namespace %q to read a result from", name, namespace).
		WithHint("run that job first")
}

// latestDated returns the run with the latest date among newest and the complete ones that were submitted before it.
func latestDated(newest *Run, earlier memdb.ResultIterator, logLevel uint32) *Run {
	rule := level.DateRule(logLevel)
	if p := newest.Job.Params(); logLevel < level.Defaults || p == nil || rule.Date(*p) == "" {
		return newest
	}
	for row := earlier.Next(); row != nil; row = earlier.Next() {
		if r := row.(*Run); r.CompleteAt(logLevel) && !r.Job.Trial && r.submission(rule).HasLaterDate(newest.submission(rule)) {
			newest = r
		}
	}
	return newest
}

func (r *Run) submission(rule sheaf.DateRule) sheaf.Submission {
	return sheaf.Submission{Params: r.Job.Params(), Time: time.UnixMilli(r.SubmittedMs), Rule: rule}
}

// IsNewestResult reports whether a run is the one that job://NAME reads, and has outputs that are nowhere else.
func (s *Snapshot) IsNewestResult(r *Run) bool {
	if len(r.Job.Results()) == 0 || r.Result.Published || !r.Complete() {
		return false
	}
	newest, _ := resolveResult(s.txn(), r.Job.Namespace, r.Job.Name, nil, s.Level())
	return newest != nil && newest.ID == r.ID
}

// CheckNewestRuns rejects a job that would read an old result, because the newest finished run of that job has failed.
func (s *Snapshot) CheckNewestRuns(job *sheaf.Job) error {
	for i, in := range job.Inputs {
		name, output, ok := sheaf.CutResult(in.Source)
		namesSlice := slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.From == in.Name && p.Value != nil })
		if !ok || name == job.Name || namesSlice || s.Run(sheaf.RunID(name)) != nil || s.comesAfter(job, name) {
			continue
		}
		read, err := resolveResult(s.txn(), job.Namespace, name, nil, s.Level())
		if err != nil {
			continue // registering the run reports it
		}
		for r := range s.NewestRuns(job.Namespace, name) {
			if r.ID == read.ID {
				break
			}
			isBackfill := read.submission(s.DateRule()).HasLaterDate(r.submission(s.DateRule()))
			if r.Status == sheaf.RunFailed && r.Share == nil && !r.Job.Trial && !isBackfill {
				return sheaf.Invalid.Errorf("the newest run of job %q, %s, has failed, so this job would read an older result", name, r.ID).
					WithField(fmt.Sprintf("inputs[%d].source", i)).
					WithHintf("repair that run, or read the older one by its ID: %s", sheaf.ResultURL(string(read.ID), output))
			}
		}
	}
	return nil
}

// comesAfter reports whether a job waits for a run of another.
func (s *Snapshot) comesAfter(job *sheaf.Job, other string) bool {
	return slices.ContainsFunc(job.After, func(name string) bool {
		r := s.Run(sheaf.RunID(name))
		return name == other || r != nil && r.Job.Name == other
	})
}

func checkOutput(r *Run, output string) *sheaf.Error {
	var names []string
	for _, o := range r.Job.Results() {
		if o.Name == output {
			return nil
		}
		names = append(names, fmt.Sprintf("%q", o.Name))
	}
	e := sheaf.Invalid.Errorf("run %s of job %q has no output %q", r.ID, r.Job.Name, output).WithHint("it has " + strings.Join(names, ", "))
	if len(names) == 0 {
		e.Hint = "it has no outputs: add an output block to that job"
	}
	return e
}

// Readers returns the unfinished runs that read results of other runs, by the ID of the run they read.
func (t *Txn) Readers() map[sheaf.RunID]sheaf.RunID {
	var readers map[sheaf.RunID]sheaf.RunID
	for r := range scan[*Run](t, tableRuns, byLive, nil) {
		for _, id := range r.Reads {
			if readers == nil {
				readers = map[sheaf.RunID]sheaf.RunID{}
			}
			readers[id] = r.ID
		}
	}
	return readers
}

// RunsBeingRead returns the runs whose results unfinished runs read.
func (s *Snapshot) RunsBeingRead() map[sheaf.RunID]bool {
	read := map[sheaf.RunID]bool{}
	for r := range s.LiveRuns() {
		for _, id := range r.Reads {
			read[id] = true
		}
	}
	return read
}

// MayRead reports whether a node has an execution of a run that reads the result of another run.
func (s *Snapshot) MayRead(node uint32, name sheaf.RunID) bool {
	for r := range s.LiveRuns() {
		if slices.Contains(r.Reads, name) && s.AssignedOn(r, node) > 0 {
			return true
		}
	}
	return false
}
