package runner

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// addVariables gives the tasks of the jobs what the style and the target add to their own variables.
func (r *Runner) addVariables(jobs []*sheaf.Job) {
	for _, job := range jobs {
		if r.Style.InheritsVariables {
			r.inheritVariables(job)
		} else if r.On.Inherits {
			flagjob.InheritPath(job)
		}
		r.On.AddPath(job)
	}
}

// inheritVariables gives the tasks the variables of -env. Where they cannot have all of the caller's, exec tasks also get the forwarded
// ones and the functions that they call.
func (r *Runner) inheritVariables(job *sheaf.Job) {
	if r.On.Local && job.Task.Setup != nil {
		job.Task.Setup = withSetupEnv(&job.Task, inheritedBySetup(r.Builder.Env))
	}
	addEnv(r.UI, job, r.Builder.Env)
	for _, task := range job.Tasks() {
		if task.Driver == "exec" && !r.On.Inherits {
			flagjob.AddTaskEnv(task, shellscript.ExportedFunctions([]string{fmt.Sprint(task.Config)}))
			flagjob.AddTaskEnv(task, r.Forwarded)
		}
	}
}

// checkVariables returns an error if exec tasks read a variable that they would have on the user's machine, but do not get.
func (r *Runner) checkVariables(jobs []*sheaf.Job) error {
	unsent := r.Builder.Withheld.Variables
	if r.Style.InheritsVariables && !r.On.Inherits {
		unsent = append(envvar.Unsent(func(string) bool { return false }), unsent...)
	}
	for _, job := range jobs {
		for _, task := range job.Tasks() {
			names := slices.DeleteFunc(slices.Clone(unsent), func(name string) bool {
				_, isSet := task.Env[name]
				return isSet || slices.ContainsFunc(task.Secrets, func(s sheaf.TaskSecret) bool { return s.Env == name })
			})
			if err := flagjob.CheckVariables(flagjob.TaskScripts(task), names); err != nil && task.Driver == "exec" {
				return err
			}
		}
	}
	return nil
}

// addEnv adds variables to the tasks of a job. A variable that a task sets itself stays as it is. PATH goes only to exec tasks, because
// an image or a module has its own.
func addEnv(ui *output.UI, job *sheaf.Job, env map[string]string) {
	for _, task := range job.Tasks() {
		merged := map[string]string{}
		maps.Copy(merged, env)
		if task.Driver != "exec" {
			delete(merged, "PATH")
		}
		for _, name := range slices.Sorted(maps.Keys(merged)) {
			own, set := task.Env[name]
			if set && own != sheaf.EscapeTemplate(merged[name]) {
				ignored.TaskVariable.With(task.Name, job.Name).WarnOf(ui, "-env "+phrase.Escape(name))
			}
		}
		flagjob.AddTaskEnv(task, merged)
		if task.Setup != nil {
			task.Setup = withSetupEnv(task, env)
		}
	}
}

// inheritedBySetup returns the caller's variables that a setup may use. It leaves out those of -env, which addEnv adds, and those of
// installers, which the digest of a setup covers already.
func inheritedBySetup(given map[string]string) map[string]string {
	env := map[string]string{}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if _, ok := given[name]; ok || envvar.IsForInstallers(name) {
			continue
		}
		affectsResults := len(envvar.Compared("$"+name)) > 0 && !envvar.IsAmbient(name)
		if affectsResults && utf8.ValidString(value) {
			env[name] = value
		}
	}
	return env
}

var shellVariable = lazy.Regexp(`^[A-Za-z_]\w*$`)

// withSetupEnv returns the setup of a task, with exports of the variables that it mentions. The exports are part of its command, so a
// new value builds the environment again. That is why the other variables are left out.
func withSetupEnv(task *sheaf.Task, env map[string]string) *sheaf.Setup {
	s := *task.Setup
	texts := []string{s.Command}
	for _, f := range task.Files {
		if s.Uses(f.Path) {
			texts = append(texts, string(f.Data))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if !shellVariable.MatchString(name) || name == "PATH" { // a setup keeps the agent's PATH
			continue
		}
		mention := regexp.MustCompile(`\b` + name + `\b`)
		if envvar.IsForInstallers(name) || slices.ContainsFunc(texts, mention.MatchString) {
			s.Command = "export " + phrase.ShellQuote(name+"="+env[name]) + "; " + s.Command
		}
	}
	return &s
}
