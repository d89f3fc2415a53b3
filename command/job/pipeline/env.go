package pipeline

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// AddEnv adds variables to the tasks of a job. A variable that a task sets itself stays as it is. PATH goes only to exec tasks, because
// an image or a module has its own.
func AddEnv(ui *output.UI, job *sheaf.Job, env map[string]string) {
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
		AddTaskEnv(task, merged)
		if task.Setup != nil {
			task.Setup = withSetupEnv(task, env)
		}
	}
}

// AddTaskEnv adds variables to a task, except those that it sets itself.
func AddTaskEnv(task *sheaf.Task, env map[string]string) {
	merged := map[string]string{}
	for name, value := range env {
		merged[name] = sheaf.EscapeTemplate(value)
	}
	maps.Copy(merged, task.Env)
	task.Env = merged
}

// inheritedBySetup returns the caller's variables that a setup may use. It leaves out those of -env, which AddEnv adds, and those of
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

var shellVariable = regexp.MustCompile(`^[A-Za-z_]\w*$`)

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
