package flagjob

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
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

var pathWord = lazy.Regexp(`[^\s;|&<>()'"=,]+`)

// CommandScripts returns a command, the exported functions that it calls, and the scripts below the working directory that it names,
// with those that they include.
func CommandScripts(args []string) []*scriptscan.Script {
	text := strings.Join(slices.AppendSeq(slices.Clone(args), maps.Values(shellscript.ExportedFunctions(args))), "\n")
	local := func(name string) string {
		if !filepath.IsLocal(name) { // tasks have the node's
			return ""
		}
		return name
	}
	_, scripts := namedScripts(slices.Concat(pathWord.FindAllString(text, -1), args), local)
	return append([]*scriptscan.Script{scriptscan.NewCommand(text)}, scripts...)
}

// namedScripts returns the scripts among some paths of a task, and those that they include. locate returns the file of a path, or "".
func namedScripts(names []string, locate func(name string) string) (found []string, scripts []*scriptscan.Script) {
	for seen := map[string]bool{}; len(names) > 0; names = names[1:] {
		name := filepath.Clean(names[0])
		file := locate(name)
		if seen[name] || file == "" {
			continue
		}
		seen[name] = true
		if script := scriptscan.NewScript(name, scriptscan.ReadText(file)); script != nil {
			found, scripts, names = append(found, name), append(scripts, script), append(names, includes(name, script)...)
		}
	}
	return found, scripts
}

var sourced = lazy.Regexp(`(?m)^\s*(?:\.|source)\s+["']?([^\s;|&"']+)`)

// includes returns the files that a script may source or import. The variables of those that it merely mentions may not matter.
func includes(name string, script *scriptscan.Script) (names []string) {
	for _, m := range sourced.FindAllStringSubmatch(script.Text, -1) {
		names = append(names, m[1], filepath.Join(filepath.Dir(name), filepath.Base(m[1])))
	}
	for _, i := range scriptscan.MentionedImports(script.Text) {
		names = append(names, i.Files(filepath.Dir(name), filepath.Dir(name))...)
	}
	return names
}

// TaskScripts returns the command of a task, the functions that it calls, and the scripts that travel with it.
func TaskScripts(task *sheaf.Task) []*scriptscan.Script {
	var texts []string
	args, _ := task.Config["args"].([]any)
	for _, arg := range args {
		texts = append(texts, fmt.Sprint(arg))
	}
	texts = slices.AppendSeq(texts, maps.Values(shellscript.ExportedFunctions([]string{fmt.Sprint(task.Config)})))
	scripts := []*scriptscan.Script{scriptscan.NewCommand(texts...)}
	for _, f := range task.Files {
		if script := scriptscan.NewScript(f.Path, string(f.Data)); script != nil {
			scripts = append(scripts, script)
		}
	}
	return scripts
}

// CheckVariables returns an error if scripts read one of the caller's variables that tasks do not get. Its value may be secret, so it is
// never sent unasked.
func CheckVariables(scripts []*scriptscan.Script, unsent []string) error {
	names := scriptscan.ReadVariables(scripts, unsent)
	if len(names) == 0 {
		return nil
	}
	return exit.Usagef("tasks read $%s, which you have set but which they do not get\n%s", strings.Join(names, ", $"),
		deps.VariablesHint(names...))
}
