package pipeline

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// Prepare selects the jobs of -only, sets their parameters, and reports likely errors.
func Prepare(b *flagjob.Builder, all []*sheaf.Job, only []string) ([]*sheaf.Job, error) {
	jobs, err := Select(all, only)
	if err != nil {
		return nil, err
	}
	if err := b.CheckNamedPaths(jobs); err != nil {
		return nil, err
	}
	warnOmitted(b.UI, all, jobs, b.ResultDir)
	warnOrphans(b.UI, all, b.ResultDir)
	for _, job := range jobs {
		b.WarnJob(job)
	}
	if jobs[0].Stands() && len(b.Params.Assignments) == 0 { // their starts set the values
		return jobs, nil
	}
	return b.Params.ApplyAll(jobs)
}

// Select returns the named jobs and those that they need. Without names it returns all.
func Select(jobs []*sheaf.Job, names []string) ([]*sheaf.Job, error) {
	if len(names) == 0 {
		return jobs, nil
	}
	var known []string
	for _, job := range jobs {
		known = append(known, job.Name)
	}
	for _, name := range names {
		if slices.Contains(known, name) {
			continue
		}
		if near := jobspec.Nearest(name, known); near != "" {
			return nil, exit.Usagef("-only %q: the file has no such job\ndid you mean %q?", name, near)
		}
		return nil, exit.Usagef("-only %q: the file has no such job\nits jobs are %q", name, known)
	}
	needed := slices.Clone(names)
	for _, job := range slices.Backward(jobs) {
		if slices.Contains(needed, job.Name) {
			needed = append(needed, jobspec.Dependencies(job)...)
		}
	}
	return slices.DeleteFunc(slices.Clone(jobs), func(job *sheaf.Job) bool { return !slices.Contains(needed, job.Name) }), nil
}

// warnOmitted warns about outputs in dir that -only leaves out of date: those of unselected jobs that depend on a selected one.
func warnOmitted(ui *output.UI, all, selected []*sheaf.Job, dir string) {
	affected := map[string]bool{}
	for _, job := range all {
		if slices.Contains(selected, job) {
			affected[job.Name] = true
			continue
		}
		needs := slices.DeleteFunc(slices.Clone(jobspec.Dependencies(job)), func(name string) bool { return !affected[name] })
		affected[job.Name] = len(needs) > 0
		old := filepath.Join(dir, job.Name)
		if dir != "" && len(needs) > 0 && hasOldResults(old) {
			ui.Warnf("%s may be out of date: -only leaves out job %q, which needs %q\nto update it, run without -only",
				old, job.Name, needs[0])
		}
	}
}

// warnOrphans warns about the result directories in dir that none of the jobs writes.
func warnOrphans(ui *output.UI, all []*sheaf.Job, dir string) {
	entries, _ := os.ReadDir(dir) // CheckDir reports errors
	for _, e := range entries {
		written := slices.ContainsFunc(all, func(job *sheaf.Job) bool { return job.Name == e.Name() && hasResults(job) })
		old := filepath.Join(dir, e.Name())
		if e.IsDir() && !written && hasOldResults(old) {
			ui.Warnf("%q has the outputs of an earlier run, and no job of this file updates it\n"+
				"if its job was renamed or removed, delete it", old)
		}
	}
}
