package sheaf

import (
	"maps"
	"slices"
)

const (
	// ShellName is $0 of a script that was written as the argument shell of a jobspec.
	ShellName = "sheaf-shell"
	// ShellArgument marks the config of a container whose task is a shell. Versions that would lose its outputs reject it.
	ShellArgument = "shell"
)

// IsShell reports whether a task was written as the argument shell. Its script links the inputs and outputs into its working directory.
func (t *Task) IsShell() bool {
	args, _ := t.Config["args"].([]any)
	return (t.Driver == "exec" || t.IsContainer()) && len(args) == 3 && args[2] == ShellName
}

// IsShellInImage reports whether a task is a shell that runs in a container.
func (t *Task) IsShellInImage() bool { return t.IsContainer() && t.IsShell() }

// UseImage turns an exec task into one of a container. Like any program it has the host's network, unless NetworkStated is set. image is
// a template.
func (t *Task) UseImage(driver, image string) {
	config := map[string]any{"image": image, EntrypointArgument: []any{t.Config["command"]}}
	maps.Copy(config, t.Config)
	delete(config, "command")
	t.Driver, t.Config = driver, config
	if !t.NetworkStated {
		t.Network = NetworkHost
	}
	if t.IsShell() {
		config[ShellArgument] = true
	}
}

// WithImage returns a copy of the job whose exec tasks run in an image. Each still starts in a directory that it may write to.
func (j *Job) WithImage(image string) *Job {
	out := *j
	convert := func(t *Task, outputs []Output) {
		if t.Driver != "exec" {
			return
		}
		t.UseImage("containerd", EscapeTemplate(image))
		hasOwnDir := t.IsShell() || slices.ContainsFunc(outputs, func(o Output) bool { return o.Path == WorkingDir })
		if !hasOwnDir {
			t.Config[CwdArgument] = "/tmp"
		}
	}
	convert(&out.Task, out.Outputs)
	if j.Reduce != nil {
		out.Reduce = new(*j.Reduce)
		convert(&out.Reduce.Task, out.Reduce.Outputs)
	}
	return &out
}
