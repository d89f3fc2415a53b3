package flagjob

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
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

// Script is code that may read variables.
type Script struct {
	Text    string
	IsShell bool
}

// NewScript returns the script in a file. Its text is "" if the file is no code.
func NewScript(name, text string) Script {
	if isCode := scriptscan.HasCodeExt(name) || strings.HasPrefix(text, "#!"); !isCode || strings.Contains(text, "\x00") {
		return Script{}
	}
	return Script{text, scriptscan.IsShell(name, text)}
}

var pathWord = lazy.Regexp(`[^\s;|&<>()'"=,]+`)

// CommandScripts returns a command, the exported functions that it calls, and the scripts below the working directory that it names,
// with those that they include.
func CommandScripts(args []string) []Script {
	text := strings.Join(slices.AppendSeq(slices.Clone(args), maps.Values(shellscript.ExportedFunctions(args))), "\n")
	scripts := []Script{{text, true}}
	seen := map[string]bool{}
	for names := slices.Concat(pathWord.FindAllString(text, -1), args); len(names) > 0; names = names[1:] {
		name := filepath.Clean(names[0])
		if seen[name] || !filepath.IsLocal(name) { // tasks have the node's
			continue
		}
		seen[name] = true
		if script := NewScript(name, scriptscan.ReadText(name)); script.Text != "" {
			scripts, names = append(scripts, script), append(names, includes(name, script)...)
		}
	}
	return scripts
}

var sourced = lazy.Regexp(`(?m)^\s*(?:\.|source)\s+["']?([^\s;|&"']+)`)

// includes returns the files that a script may source or import. The variables of those that it merely mentions may not matter.
func includes(name string, script Script) (names []string) {
	for _, m := range sourced.FindAllStringSubmatch(script.Text, -1) {
		names = append(names, m[1], filepath.Join(filepath.Dir(name), filepath.Base(m[1])))
	}
	for _, i := range scriptscan.MentionedImports(script.Text) {
		names = append(names, i.Files(filepath.Dir(name), filepath.Dir(name))...)
	}
	return names
}

// CheckVariables returns an error if scripts read a variable that the caller has exported, and that tasks do not get. Its value may be
// secret, so it is never sent unasked.
func CheckVariables(scripts []Script, isSent func(name string) bool) error {
	var names []string
	for _, script := range scripts {
		for _, name := range envvar.Read(script.Text, script.IsShell) {
			if os.Getenv(name) == "" || isSent(name) || envvar.IsAmbient(name) || envvar.IsLogin(name) || slices.Contains(names, name) {
				continue
			}
			if !slices.ContainsFunc(scripts, func(s Script) bool { return envvar.IsAssigned(s.Text, name) }) {
				names = append(names, name)
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	return exit.Usagef("tasks read $%s, which you have set but which they do not get\n"+
		"to send your value, add -env %s; to let tasks have their own, write env -u %s before the command",
		strings.Join(names, ", $"), strings.Join(names, " -env "), strings.Join(names, " -u "))
}
