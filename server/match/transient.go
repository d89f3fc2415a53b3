package match

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// CheckTransient returns why a node must not work on a job because it is transient. The code is empty if it may.
func CheckTransient(n *sheaf.Node, job *sheaf.Job) (Code, string) {
	namespace := cmp.Or(job.Namespace, sheaf.DefaultNamespace)
	switch {
	case n.Transient == nil:
	case !slices.Contains(n.Transient.Namespaces, namespace):
		return Transient, fmt.Sprintf("joined with a token that does not name the namespace %q", namespace)
	case job.Type == sheaf.JobOps:
		return Transient, `is transient, and runs no jobs of type "ops"`
	}
	return "", ""
}

// ReadsPrivateFiles reports whether the node reads an input from files that may look different on other nodes.
func ReadsPrivateFiles(n *sheaf.Node, inputs []Input) bool {
	return slices.ContainsFunc(inputs, func(x Input) bool {
		s, ok := x.Source(n)
		return ok && s.Scheme == "file" && !s.Shared
	})
}
