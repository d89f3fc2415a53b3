package executor

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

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
	case job.Task.IsShell() && !c.inWorker && !c.isClean && len(c.files) == 0 && !namesOutput(job):
		return &collectError{sheaf.FailOutput, "the task has left files in its working directory, which is discarded, and nothing in its " +
			"outputs: write to " + outputPath(job) + " instead"}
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

// outputPath returns how a task names a file of the job's first output.
func outputPath(job *sheaf.Job) string {
	if job.Task.IsShell() {
		return job.Outputs[0].Name + "/NAME"
	}
	return "$SHEAF_OUTPUT_" + sheaf.VariableName(job.Outputs[0].Name) + "/NAME"
}

// namesOutput reports whether the script of a shell, or one of its variables, may write to an output.
func namesOutput(job *sheaf.Job) bool {
	text := shellscript.WithoutPrelude(fmt.Sprint(job.Task.Config["args"].([]any)[1])) + fmt.Sprint(job.Task.Env)
	return strings.Contains(text, "SHEAF_OUTPUT_") || slices.ContainsFunc(job.Outputs, func(o sheaf.Output) bool {
		asWord := regexp.MustCompile(`(^|[^\w.]|-\w)` + regexp.QuoteMeta(o.Name) + `($|[^\w.-])`) // not total.txt for total
		return o.Path == sheaf.WorkingDir || asWord.MatchString(text) || strings.Contains(text, o.Path+"/")
	})
}
