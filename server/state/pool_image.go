package state

import (
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// WithPoolImage returns the job of a new run. Its exec tasks get the default image of a pool of pods, if nothing else could run them. So
// adding such a pool never moves a job that works.
func (s *Snapshot) WithPoolImage(job *sheaf.Job) *sheaf.Job {
	isExec := func(t *sheaf.Task) bool { return t.Driver == "exec" }
	needsNodeFiles := func(t *sheaf.Task) bool { return t.Config[sheaf.WorkDirArgument] != nil }
	if job.Type == sheaf.JobOps || job.Multiregion != nil || !slices.ContainsFunc(job.Tasks(), isExec) ||
		slices.ContainsFunc(job.Tasks(), needsNodeFiles) {
		return job
	}
	image := ""
	for p := range s.Pools() {
		switch {
		case !slices.Contains(p.Namespaces, job.Namespace):
		case !p.HasPods() && slices.Contains(p.Node.Drivers, "exec"):
			return job
		case p.HasPods() && image == "":
			image = sheaf.TrimImageScheme(p.Launcher.Image)
		}
	}
	if image == "" || s.hasExecNode(job.Namespace) {
		return job
	}
	return job.WithImage(image)
}

// hasExecNode reports whether a node offers exec to a namespace. A lasting one counts while it is down, because it may come back.
func (s *Snapshot) hasExecNode(namespace string) bool {
	for n := range s.Nodes() {
		isOfUse := n.Transient == nil || n.Status != sheaf.NodeDown && slices.Contains(n.Transient.Namespaces, namespace)
		if isOfUse && slices.ContainsFunc(n.Drivers, func(d sheaf.NodeDriver) bool { return d.Name == "exec" }) {
			return true
		}
	}
	return false
}
