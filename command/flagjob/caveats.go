package flagjob

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// WorkerRules is what every run with workers says about them.
const WorkerRules = "output after a reply is lost or counts for another item, so workers must flush and have no filter such as | tee; " +
	"several may start, so one file for all results gets overwritten"

// NoteCaveats says what the workers of jobs lose, and what their setups miss. No run can tell whether that has happened.
func (b *Builder) NoteCaveats(jobs ...*sheaf.Job) {
	if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Task.Worker != nil }) {
		b.UI.Notef("%s; what they write after their last reply is lost", WorkerRules)
	}
	if slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Task.Setup != nil }) {
		b.UI.Notef("each node keeps what setup has built until its command or its files change, also with -rerun; " +
			"what it downloads or reads at other paths is not compared, so unpinned versions may differ between nodes; " +
			"it sees only the files that it lists, and may miss variables other than those of installers and compilers")
	}
}

// SetupTexts returns the command of a task's setup, and the content of its files.
func SetupTexts(t *sheaf.Task) []string {
	texts := []string{t.Setup.Command}
	for _, f := range t.Files {
		if t.Setup.Uses(f.Path) {
			texts = append(texts, string(f.Data))
		}
	}
	return texts
}

// setupWarnings names the first file of a task that its setup mentions and does not get, and a reduce that lacks the job's setup.
func setupWarnings(job *sheaf.Job, t *sheaf.Task) []string {
	if t.Setup == nil && job.Task.Setup != nil && t.Driver == "exec" {
		return []string{fmt.Sprintf("the reduce of job %q gets neither the programs nor the variables of its setup\n"+
			"if it needs them, repeat the setup block in its task", job.Name)}
	}
	if t.Setup == nil {
		return nil
	}
	named := namedPaths(".", strings.Join(SetupTexts(t), "\n"))
	for _, f := range t.Files {
		if _, found := slices.BinarySearch(named, f.Path); found && !t.Setup.Uses(f.Path) {
			return []string{fmt.Sprintf("the setup of job %q mentions %q, but does not see it\nif it reads that, add it to files",
				job.Name, f.Path)}
		}
	}
	return nil
}
