package jobspec

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// markStatedZeros records the settings for which the source states false or 0.
func markStatedZeros(j *sheaf.Job, isSet func(path string) bool) {
	mark := func(field *bool, isZero bool, path string) { *field = isZero && (*field || isSet(path)) }
	for i := range j.Inputs {
		mark(&j.Inputs[i].NotLatest, !j.Inputs[i].Latest, fmt.Sprintf("inputs[%d].latest", i))
	}
	for i := range j.Outputs {
		mark(&j.Outputs[i].NoHeader, j.Outputs[i].Header == 0, fmt.Sprintf("outputs[%d].header", i))
		mark(&j.Outputs[i].NeedsFiles, !j.Outputs[i].AllowEmpty, fmt.Sprintf("outputs[%d].allow_empty", i))
	}
	if s := j.Split; s != nil {
		mark(&s.TakesHidden, !s.SkipHidden, "split.skip_hidden")
		mark(&s.NoHeader, s.Header == 0, "split.header")
	}
	mark(&j.Task.KillsBackground, !j.Task.AwaitBackground, "task.await_background")
	if r := j.Reduce; r != nil {
		for i := range r.Outputs {
			mark(&r.Outputs[i].NoHeader, r.Outputs[i].Header == 0, fmt.Sprintf("reduce.outputs[%d].header", i))
			mark(&r.Outputs[i].NeedsFiles, !r.Outputs[i].AllowEmpty, fmt.Sprintf("reduce.outputs[%d].allow_empty", i))
		}
		mark(&r.Task.KillsBackground, !r.Task.AwaitBackground, "reduce.task.await_background")
	}
}

// SubmissionDefaults sets the defaults that apply only to jobs that are submitted now: a stored job must keep selecting the same files,
// and keep ending as it did.
func SubmissionDefaults(j *sheaf.Job) {
	if s := j.Split; s != nil && (!s.HasRows() || s.Glob != "") {
		s.SkipDotfiles = !s.TakesHidden && (s.SkipDotfiles || s.Combine != nil || strings.ContainsAny(s.Glob, "*?["))
	}
	for i, in := range j.Inputs {
		j.Inputs[i].ByContent = j.Multiregion != nil && in.Broadcast && in.Region == "" && !in.Latest && scheme(in.Source) == "file"
	}
	for _, t := range j.Tasks() {
		t.AwaitBriefly = canAwait(t) && !t.AwaitBackground && !t.KillsBackground
	}
}
