package command

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/output/result"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// resultLayout returns the files that the result of a job has.
func resultLayout(job *sheaf.Job, flat bool) result.Layout {
	reduce := job.Reduce != nil
	return result.Layout{Outputs: len(job.Outputs) > 0 || reduce, Logs: true, Flat: flat, Table: job.Split.Columns() != nil, Reduce: reduce}
}

// checkResultDir returns an error if a result cannot be written to dir, or would replace the user's files there.
func checkResultDir(dir string, layout result.Layout) error {
	if err := checkFolder(dir); err != nil {
		return err
	}
	return result.Check(dir, layout)
}

// checkRunDir checks the folder of -o before a run starts, so that its result is not lost at the end.
func (e *env) checkRunDir(job *sheaf.Job, f *runFlags) error {
	if f.dir == "" || f.detach {
		return nil
	}
	if err := checkResultDir(f.dir, resultLayout(job, f.flat)); err != nil {
		return err
	}
	if f.local && job.Failure.KeepOutput {
		if err := checkResultDir(filepath.Join(f.dir, result.FailedDir), result.Layout{Outputs: true}); err != nil {
			return err
		}
	}
	if err := checkInputInResult(job, f.dir); err != nil {
		return err
	}
	return e.checkResultAsInput(job, f.dir)
}

// checkStandingDir is checkRunDir for a job that the cluster keeps.
func (e *env) checkStandingDir(ctx context.Context, c *api.Client, x sheaf.Standing, f *runFlags) error {
	if f.dir == "" || f.detach {
		return nil
	}
	x, err := c.Standing(ctx, x.Namespace, x.Name)
	if err != nil || x.Job == nil {
		return err
	}
	return e.checkRunDir(x.Job, f)
}

// inputRule returns the rule that selects a job's input files, or nil if every task sees all of them.
func inputRule(job *sheaf.Job) *shard.Rule {
	if job.Split == nil || job.Split.Columns() != nil || job.Split.Rows != nil {
		return nil
	}
	rule, _ := shard.Compile(job) // the submission reports errors
	return rule
}

// errFound ends a walk at the first hit.
var errFound = errors.New("found")

// checkInputInResult rejects a job with an input below dir that has files of the earlier result, which the new one deletes.
func checkInputInResult(job *sheaf.Job, dir string) error {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	for _, in := range job.Inputs {
		at, ok := source.TreePath(sheaf.Input{Source: abs, Mount: "/"}, in.Source)
		if !ok || at == "/" { // for dir itself, see checkResultAsInput
			continue
		}
		var file string
		err := result.Walk(dir, func(name string) error {
			if file = name; sheaf.PathWithin("/"+name, at) {
				return errFound
			}
			return nil
		})
		if errors.Is(err, errFound) {
			return usage("the job would replace its own input: %q of input %q is part of the earlier result in %q\n"+
				"name another folder with -o", filepath.Join(dir, file), in.Name, dir)
		} else if err != nil {
			return fmt.Errorf("read the earlier result in %s: %w", dir, err)
		}
	}
	return nil
}

// checkResultAsInput rejects a job whose split would take the earlier result in dir for data. It warns if tasks can see it.
func (e *env) checkResultAsInput(job *sheaf.Job, dir string) error {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	rule := inputRule(job)
	for _, in := range job.Inputs {
		inTree, ok := source.TreePath(in, abs)
		if !ok {
			continue
		}
		var file string
		err := result.Walk(dir, func(name string) error {
			if file = name; rule == nil || rule.Reads(path.Join(inTree, name)) {
				return errFound
			}
			return nil
		})
		switch {
		case !errors.Is(err, errFound):
			if err != nil {
				return fmt.Errorf("read the earlier result in %s: %w", dir, err)
			}
		case rule == nil:
			e.warn(fmt.Sprintf("%q is within input %q: tasks see the earlier result there; name a folder outside of the input with -o",
				dir, in.Name))
		default:
			return usage("the job would read its earlier result as input: %q is within input %q, and the glob matches it\n"+
				"name a folder outside of the input with -o and remove the earlier result, or narrow the glob", filepath.Join(dir, file),
				in.Name)
		}
	}
	return nil
}

// resultFilesBelow returns the sorted paths of the files that the result in dir has, if dir is within a folder.
func resultFilesBelow(folder, dir string) (files []string) {
	rel, ok := pathBelow(folder, dir)
	if dir == "" || !ok {
		return nil
	}
	_ = result.Walk(dir, func(name string) error { // checkRunDir reports errors
		files = append(files, filepath.Join(folder, rel, name))
		return nil
	})
	slices.Sort(files)
	return files
}

// warnPublishedInput warns if tasks see what their job has published. A split leaves it out, except within a matched directory.
func (e *env) warnPublishedInput(job *sheaf.Job) {
	if job.Publish == nil {
		return
	}
	rule := inputRule(job)
	for _, in := range job.Inputs {
		if at, ok := source.TreePath(in, job.Publish.To); ok && (rule == nil || rule.Encloses(at)) {
			e.warn(fmt.Sprintf("publish.to is within input %q: tasks see the results of earlier runs in %s; publish outside of the input",
				in.Name, at))
		}
	}
}

// reportEarlier reports what writing a result did to the files that were in dir before.
func (e *env) reportEarlier(dir string, sum result.Summary) {
	if sum.Moved > 0 {
		name := fmt.Sprintf("%q", sum.FirstMoved)
		if sum.Moved > 1 {
			name += " and " + counted(int(sum.Moved)-1, "other file")
		}
		e.warn(fmt.Sprintf("moved %s to %s: Sheaf does not replace files that were edited, or that it did not write",
			name, filepath.Join(dir, sum.MovedTo)))
	}
	if sum.Replaced != "" {
		e.hint("%s: replaced the incomplete result of %s", dir, printable(string(sum.Replaced)))
	}
	if sum.Previous != "" {
		until := "the next complete one"
		if sum.Transient {
			until = "the next run"
		}
		e.warn(fmt.Sprintf("this result is incomplete: the earlier one of %s is kept in %s until %s",
			sum.Previous, filepath.Join(dir, result.PreviousDir), until))
	}
}
