package target

import (
	"maps"

	"github.com/sheaf-run/agent/sheaf"
)

// Traits are what a command knows about its target.
type Traits struct {
	// Name is the value of -on, without its argument.
	Name string
	// ByName means that the user has written -on, although the target may have a flag of its own.
	ByName bool
	// Local means that tasks are plain children of this process.
	Local bool
	// Remote means that tasks run on other machines, which may be lost.
	Remote bool
	// Standing means that the cluster outlives the command.
	Standing bool
	// SharedFS means that remote tasks always see the caller's files, as if -shared-fs were set.
	SharedFS bool
	// Inherits means that tasks outside containers have all variables of the caller.
	Inherits bool
	// UploadsDirectly means that nodes send their outputs to a bucket themselves, because all other bytes cross one connection.
	UploadsDirectly bool
	// Path, if set, is the template of PATH for exec tasks that do not set it.
	Path string
}

// Flag returns the flag of `agent job run` that selects the target.
func (t Traits) Flag() string {
	if t.Local && !t.ByName {
		return "-local"
	}
	return "-on " + t.Name
}

// AddPath gives Path to the exec tasks of a job.
func (t Traits) AddPath(job *sheaf.Job) {
	for _, task := range job.Tasks() {
		if task.Driver == "exec" && t.Path != "" {
			env := map[string]string{"PATH": t.Path}
			maps.Copy(env, task.Env)
			task.Env = env
		}
	}
}
