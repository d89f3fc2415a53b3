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
func (r *Runner) addVariables(jobs []*sheaf.Job) error {
	for _, job := range jobs {
		if r.Style.InheritsVariables {
			if err := r.inheritVariables(job); err != nil {
				return err
			}
		} else if r.On.Inherits {
			flagjob.InheritPath(job)
		}
		r.On.AddPath(job)
	}
	return nil
}

// inheritVariables gives the tasks the variables of -env. Where they cannot have all of the caller's, exec tasks also get the forwarded
// ones and the functions that they call. It returns an error if they read others.
func (r *Runner) inheritVariables(job *sheaf.Job) error {
	if r.On.Local && job.Task.Setup != nil {
		job.Task.Setup = withSetupEnv(&job.Task, inheritedBySetup(r.Builder.Env))
	}
	addEnv(r.UI, job, r.Builder.Env)
	for _, task := range job.Tasks() {
		if task.Driver == "exec" && !r.On.Inherits {
			command := fmt.Sprint(task.Config)
			flagjob.AddTaskEnv(task, shellscript.ExportedFunctions([]string{command}))
			flagjob.AddTaskEnv(task, r.Forwarded)
			err := flagjob.CheckVariables(taskScripts(task), func(name string) bool {
				_, isSet := task.Env[name]
				return isSet || slices.ContainsFunc(task.Secrets, func(s sheaf.TaskSecret) bool { return s.Env == name })
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// taskScripts returns the command of a task, the functions that it calls, and the scripts that travel with it.
func taskScripts(task *sheaf.Task) []flagjob.Script {
	var texts []string
	args, _ := task.Config["args"].([]any)
	for _, arg := range args {
		texts = append(texts, fmt.Sprint(arg))
	}
	texts = slices.AppendSeq(texts, maps.Values(shellscript.ExportedFunctions([]string{fmt.Sprint(task.Config)})))
	scripts := []flagjob.Script{{Text: strings.Join(texts, "\n"), IsShell: true}}
	for _, f := range task.Files {
		scripts = append(scripts, flagjob.NewScript(f.Path, string(f.Data)))
	}
	return scripts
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
