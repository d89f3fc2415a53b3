package run

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
)

// maxNamedVariables is how many variables a warning names.
const maxNamedVariables = 5

// inheritsVariables reports whether tasks have all variables of the caller.
func (r *Runner) inheritsVariables() bool {
	return (r.taskFlags.on == localName || r.taskFlags.on == slurmName) && r.setupFlags.image.driver == ""
}

// noteUnsetVariables names the variables that the user has probably set without exporting them. Nodes and environments have their own.
func (r *Runner) noteUnsetVariables() {
	if names := r.command.UnsetVariables(); len(names) > 0 && r.inheritsVariables() && !r.setupFlags.isSet() {
		r.UI.Notef("$%s will be empty: tasks get only exported variables; run `export %s` first", strings.Join(names, ", $"),
			strings.Join(names, " "))
	}
}

// warnCommandVariables is warnVariables for the job of a command.
func (r *Runner) warnCommandVariables(job *sheaf.Job) {
	if !r.workerFlags.feed {
		texts := slices.AppendSeq(slices.Clone(r.command.Typed()), maps.Values(r.command.Functions()))
		r.warnVariables(append(missingVariables(strings.Join(texts, "\n"), job.Task.Env), r.setupFlags.missing...))
	}
}

// warnPipelineVariables is warnVariables for the jobs of a file. On this machine, their exec tasks have the caller's variables.
func (r *Runner) warnPipelineVariables(jobs []*sheaf.Job) {
	var names []string
	for _, job := range jobs {
		for _, task := range job.Tasks() {
			if task.Driver == "exec" {
				names = append(names, missingVariables(fmt.Sprint(task.Config), task.Env)...)
			}
		}
	}
	r.warnVariables(names)
}

// warnVariables warns about variables that tasks would have on this machine. They may be secret, so they are never sent unasked.
func (r *Runner) warnVariables(names []string) {
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return slices.Contains(r.taskFlags.envText, name) })
	if len(names) == 0 || r.inheritsVariables() {
		return
	}
	more := ""
	if len(names) > maxNamedVariables {
		names, more = names[:maxNamedVariables], " and "+output.Comma(len(names)-maxNamedVariables)+" more"
	}
	r.UI.Warnf("tasks do not get variables that you have set and that they read: %s%s\nto send your values, add -env %s",
		strings.Join(names, ", "), more, strings.Join(names, " -env "))
}

// missingVariables returns the caller's variables that a command spells out, and that neither it nor env sets.
func missingVariables(command string, env map[string]string) []string {
	return slices.DeleteFunc(envvar.Spelled(command), func(name string) bool {
		_, isSet := os.LookupEnv(name)
		_, isSent := env[name]
		return !isSet || isSent || envvar.IsAmbient(name) || strings.Contains(command, name+"=")
	})
}
