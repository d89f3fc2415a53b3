package deps

import "github.com/sheaf-run/agent/sheaf"

// FindMissesMeta is the key of a job's meta that has its tasks traced as with reuse, so that the command can send the files that they miss.
const FindMissesMeta = "sheaf.find_misses"

// FindsMisses reports whether the traces of a job's tasks have the files that they have looked for in their working directory.
func FindsMisses(job *sheaf.Job) bool {
	return job.Task.Driver == "exec" && job.Task.IsTraced() && (job.Reuse || job.Meta[FindMissesMeta] != "")
}
