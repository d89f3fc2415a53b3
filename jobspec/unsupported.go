package jobspec

import "github.com/sheaf-run/agent/sheaf"

// refusal is a feature that this version parses and checks, but cannot run yet.
type refusal struct {
	what string // as users write it
	in   func(j *sheaf.Job) []string
}

// refusals lists all of them. When a version adds support for a feature, only its row is removed.
var refusals = []refusal{
	{`network = "bridge"`, func(j *sheaf.Job) []string {
		return append(at(j.Task.Network == sheaf.NetworkBridge, "task.network"),
			at(j.Reduce != nil && j.Reduce.Task.Network == sheaf.NetworkBridge, "reduce.task.network")...)
	}},
}

// refuse reports the features that need a later version.
func (c *checker) refuse(j *sheaf.Job) {
	for _, r := range refusals {
		for _, path := range r.in(j) {
			c.found = append(c.found, sheaf.Unsupported.New(r.what+" is not supported in this version").WithField(path).
				WithHint(unsupportedHint(path)))
		}
	}
}

func unsupportedHint(path string) string {
	switch withoutIndexes(path) {
	case "task.network", "reduce.task.network":
		return `write network = "host" or "none"`
	}
	return "leave it out"
}

func at(there bool, path string) []string {
	if there {
		return []string{path}
	}
	return nil
}
