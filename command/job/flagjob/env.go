package flagjob

import (
	"maps"
	"os"
	"strings"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf"
)

// AddTaskEnv adds variables to a task, except those that it sets itself.
func AddTaskEnv(task *sheaf.Task, env map[string]string) {
	merged := map[string]string{}
	for name, value := range env {
		merged[name] = sheaf.EscapeTemplate(value)
	}
	maps.Copy(merged, task.Env)
	task.Env = merged
}

// UnsentVariables returns the caller's variables that a command spells out, and that neither it nor env sets.
func UnsentVariables(command string, env map[string]string) (names []string) {
	for _, name := range envvar.Spelled(command) {
		_, callerHasIt := os.LookupEnv(name)
		_, isSent := env[name]
		isAssigned := strings.Contains(command, name+"=")
		if callerHasIt && !isSent && !isAssigned && !envvar.IsAmbient(name) {
			names = append(names, name)
		}
	}
	return names
}
