package executor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// checkResultKept fails a task whose result would be discarded. A filter may leave scratch files and an empty output, so that alone does
// not count.
func (c *collection) checkResultKept() *collectError {
	job := c.job
	switch {
	case c.wroteInputs && job.Meta[localexec.LacksOutMeta] != "" && slices.ContainsFunc(job.Inputs, isDownloaded):
		if !c.hasStdout && !c.hasFiles {
			return &collectError{sheaf.FailOutput, "its only result is beside its input, which is a copy and is discarded: " +
				"add -o DIR, and write to {out}"}
		}
	case isShellCommand(&job.Task) || job.Task.Workspace != nil:
	case len(job.Outputs) == 0:
		if c.logWriter != nil && c.logWriter.logs.IsStdoutCut() {
			return &collectError{sheaf.FailOutput, "the stdout of the task is longer than Sheaf keeps: add an output, and write to that"}
		}
	case c.hasFiles:
	case c.wroteInputs:
		return &collectError{sheaf.FailOutput, "the task has written within an input, which is discarded, and nothing to its outputs: " +
			"write to " + outputPath(job) + " instead"}
	case job.Task.IsShell() && !c.inWorker && !c.isClean && !c.mayFindNothing():
		return &collectError{sheaf.FailOutput, "the task has left files in its working directory, which is discarded, and nothing in its " +
			"outputs: write to " + outputPath(job) + " instead, or set allow_empty = true in that output"}
	}
	return nil
}

// checkEmptyOutput fails a task whose sample would vanish from an output.
func (c *collection) checkEmptyOutput() *collectError {
	if c.emptyOutput == "" {
		return nil
	}
	return &collectError{sheaf.FailOutput,
		fmt.Sprintf("the task has written no file to output %q: if that may happen, set allow_empty = true there", c.emptyOutput)}
}

// checkBlankName fails a task that has named all files of an output after an empty cell. They are hidden, as .txt is, so the next
// wildcard would miss the sample.
func (c *collection) checkBlankName(files []sheaf.File) *collectError {
	if !c.job.HasSamples() || c.shard == nil {
		return nil
	}
	for _, o := range c.job.Outputs {
		isVisible := func(f sheaf.File) bool { return f.Output == o.Name && !strings.Contains("/"+f.Path, "/.") }
		first := slices.IndexFunc(files, func(f sheaf.File) bool { return f.Output == o.Name })
		if first < 0 || slices.ContainsFunc(files, isVisible) {
			continue
		}
		for _, cell := range c.job.Split.NameValues(c.shard.Key) {
			if cell.Value == "" && c.job.Task.NamesColumn(cell.Name) {
				return &collectError{sheaf.FailOutput, fmt.Sprintf("its cell in column %q is empty, and it has written only hidden "+
					"files to output %q, such as %q: fill in the cell", cell.Name, o.Name, output.Clip(files[first].Path))}
			}
		}
	}
	return nil
}

// outputPath returns how a task names a file of the job's first output.
func outputPath(job *sheaf.Job) string {
	if job.Task.IsShell() {
		return job.Outputs[0].Name + "/NAME"
	}
	return "$SHEAF_OUTPUT_" + sheaf.VariableName(job.Outputs[0].Name) + "/NAME"
}

// mayFindNothing reports whether a shell may leave its outputs empty on purpose: the job says so, or the task knows where to write. It
// does if its script, one of its variables or one of the files that it gets names an output.
func (c *collection) mayFindNothing() bool {
	job := c.job
	text := shellscript.WithoutPrelude(fmt.Sprint(job.Task.Config["args"].([]any)[1])) + fmt.Sprint(job.Task.Env)
	return slices.ContainsFunc(job.Outputs, func(o sheaf.Output) bool {
		name := regexp.QuoteMeta(o.Name)
		asPath := `SHEAF_OUTPUT_|` + regexp.QuoteMeta(o.Path+"/")
		inShell := regexp.MustCompile(asPath + `|(^|[^\w.]|-\w)` + name + `($|[^\w.-])`) // not total.txt for total
		// Other languages have variables with such names, as in `out = open(…)` and `as out:`.
		inFile := regexp.MustCompile(asPath + `|(?m)(^|[^\w.]|-\w)` + name + `(["'/;]|\s*$| +[^ =<])`)
		return o.AllowEmpty || o.Path == sheaf.WorkingDir || inShell.MatchString(text) || c.isInFiles(inFile)
	})
}

// isInFiles reports whether one of the job's files may have a match. Uploaded ones come last, because they are large.
func (c *collection) isInFiles(pattern *regexp.Regexp) bool {
	return slices.ContainsFunc(c.files, func(f sheaf.JobFile) bool { return pattern.Match(f.Data) }) ||
		slices.ContainsFunc(c.files, func(f sheaf.JobFile) bool {
			if f.Source == "" {
				return false
			}
			data, err := c.readUpload(f.Path)
			return err != nil || pattern.Match(data)
		})
}
