package sandbox

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// shellDirName is the working directory of a shell in an image. It is beside the scratch directory, which belongs to the driver.
const shellDirName = "work"

// NeedsShellDir reports whether the client must give a job's task its working directory: the image's own is read-only.
func NeedsShellDir(job *sheaf.Job) bool {
	return job.Task.IsShellInImage() && !slices.ContainsFunc(job.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir })
}

// ShellDir returns the directory for [NeedsShellDir].
func (s *Space) ShellDir() string { return filepath.Join(s.dir, shellDirName) }

// ShellDir returns the directory for [NeedsShellDir].
func (w *WorkerSpace) ShellDir() string { return filepath.Join(w.Dir, shellDirName) }

// launchConfig returns the config with which a driver starts a task, and the script if it is a shell.
func launchConfig(t *sheaf.Task, hasDirs bool) (map[string]any, *shellscript.Launch) {
	if !t.IsShell() {
		return t.Config, nil
	}
	args, _ := t.Config["args"].([]any)
	template, _ := args[1].(string)
	script, err := sheaf.Expand(template, func(string) (string, bool) { return "", false })
	place := shellscript.Place{MayLackBash: t.IsContainer(), NeedsSignals: !t.IsContainer() || t.Checkpoint || t.Worker != nil,
		HasDirs: hasDirs, Placeholders: maps.Clone(t.Env)}
	maps.DeleteFunc(place.Placeholders, func(name, _ string) bool { return !strings.HasPrefix(name, shellscript.ValuePrefix) })
	launch := shellscript.NewLaunch(script, place)
	entrypoint, _ := t.Config[sheaf.EntrypointArgument].([]any)
	runsBash := t.Config["command"] == "bash" || len(entrypoint) == 1 && entrypoint[0] == "bash"
	if err != nil || launch == nil || !runsBash { // somebody has edited the long form
		return t.Config, nil
	}
	config, words := maps.Clone(t.Config), []string{"-c", launch.Bash(), sheaf.ShellName}
	if t.IsContainer() {
		config[sheaf.EntrypointArgument], config[sheaf.ShellArgument], words = []string{"sh"}, true, launch.AnyShell(sheaf.ShellName)
	}
	for i, word := range words {
		words[i] = sheaf.EscapeTemplate(word)
	}
	config["args"] = words
	return config, launch
}

// Explain is [shellscript.Launch.Explain] for any task.
func (t *Task) Explain(cause string, code int, stderr string) shellscript.Failure {
	if t.script == nil {
		return shellscript.Failure{Cause: cause, Stderr: shellscript.WithoutReports(stderr)}
	}
	return t.script.Explain(cause, code, stderr)
}
