package jobspec

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// NodeAttributes returns the references below "node.attr." in a job's tasks, sorted.
func NodeAttributes(job *sheaf.Job) []string {
	strs := job.Task.Texts()
	if job.Reduce != nil {
		strs = append(strs, job.Reduce.Task.Texts()...)
	}
	var refs []string
	for _, strs := range strs {
		names, _ := sheaf.TemplateReferences(strs) // Check reports errors
		refs = append(refs, slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "node.attr.") })...)
	}
	slices.Sort(refs)
	return slices.Compact(refs)
}
