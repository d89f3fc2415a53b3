// Package nodefiles finds and compares the files of a node that an exec task depends on. Such a task has no image whose digest a job with
// reuse could compare.
package nodefiles

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// attachedPath matches a short option with its value, as in -f/a.awk.
var attachedPath = lazy.Regexp(`^(-[A-Za-z]+)(/.+)$`)

// Task is an exec task on this node.
type Task struct {
	*sheaf.Task
	Sources source.Config
}

// getenv returns a variable that the task sets or inherits.
func (t Task) getenv(name string) (value string, set bool) {
	if value, set = t.Env[name]; set {
		return value, true
	}
	for _, assignment := range t.Sources.TaskEnv {
		if value, set = strings.CutPrefix(assignment, name+"="); set {
			return value, true
		}
	}
	return "", false
}

// SearchPath returns the absolute directories in the task's PATH on this node, in the form of that variable.
func (t Task) SearchPath() string {
	list, set := t.getenv("PATH")
	if !set {
		list = cmp.Or(t.Sources.InheritedPath, localexec.DefaultPath)
	}
	expanded, err := sheaf.Expand(list, func(name string) (string, bool) {
		attribute, ok := strings.CutPrefix(name, "node.attr.")
		return cmp.Or(t.Sources.Attributes[attribute], localexec.DefaultPath), ok // this node may compare for a host that is gone
	})
	if err == nil {
		list = expanded
	}
	return strings.Join(slices.DeleteFunc(strings.Split(list, ":"), func(dir string) bool { return !path.IsAbs(dir) }), ":")
}

// statedPath is the PATH in which [Command.Digest] looks for the program. Stored digests depend on it, so it leaves to the traces what
// the node adds.
func (t Task) statedPath() string {
	if list, set := t.getenv("PATH"); set {
		return list
	}
	return localexec.DefaultPath
}

func (t Task) command() string {
	command, _ := t.Config["command"].(string)
	return command
}

func (t Task) args() []string {
	list, _ := t.Config["args"].([]string)
	items, _ := t.Config["args"].([]any)
	for _, item := range items {
		if s, ok := item.(string); ok {
			list = append(list, s)
		}
	}
	return list
}

// program returns the path of the command on this node, or "" if it is not there.
func (t Task) program() string {
	command := t.command()
	if strings.Contains(command, "/") {
		if slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == path.Clean(command) }) {
			return ""
		}
		return path.Join("/", command)
	}
	for dir := range strings.SplitSeq(t.statedPath(), ":") {
		candidate := path.Join("/", dir, command)
		if info := t.statFile(candidate); path.IsAbs(dir) && info != nil && isExecutable(info) {
			return candidate
		}
	}
	return ""
}

// namedPaths returns the absolute paths among the arguments, other than those that a shell redirects output to.
func (t Task) namedPaths() (paths []string) {
	args := t.args()
	var targets []string
	if call, ok := shellscript.FindShell(append([]string{t.command()}, args...)); ok {
		targets = allWords(shellscript.Targets(args[call.Script-1]))
	}
	for _, arg := range args {
		for _, word := range append(allWords(arg), arg) { // it may be one path with spaces
			if path.IsAbs(word) && !slices.Contains(targets, word) {
				paths = append(paths, path.Clean(word))
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// words returns the words of a script without their quotes. An option is apart from its path.
func words(script string, reading shellscript.Reading) (split []string) {
	for _, word := range reading.Words(script) {
		word = shellscript.Unquote(word)
		if m := attachedPath.FindStringSubmatch(word); m != nil {
			split = append(split, m[1])
			word = m[2]
		}
		split = append(split, word)
	}
	return split
}

// allWords returns the words of a script in all readings.
func allWords(script string) (split []string) {
	for _, reading := range shellscript.Readings {
		split = append(split, words(script, reading)...)
	}
	return split
}

// hidden returns the agent's own paths, without links. Traces and their comparison must both leave them out, also on a node that cannot
// keep tasks from seeing them: what only the trace had would always seem to be deleted.
func (t Task) hidden(clientDir string) (paths []string) {
	resolver := deps.NewResolver("")
	for _, name := range append([]string{clientDir}, t.Sources.Hidden...) {
		paths = append(paths, resolver.ResolveDir(name))
	}
	return paths
}

// Scope returns the paths that count in the task's traces. clientDir has the client's own files.
func (t Task) Scope(clientDir string) *deps.Scope {
	resolver := deps.NewResolver("")
	scope := &deps.Scope{Own: t.hidden(clientDir), SkipsSystemPrograms: true}
	if home, _ := t.getenv("HOME"); path.IsAbs(home) {
		scope.Home = resolver.ResolveDir(home)
	}
	if temp, _ := t.getenv("TMPDIR"); path.IsAbs(temp) {
		scope.Temp = resolver.ResolveDir(temp)
	}
	workDir, _ := t.Config["work_dir"].(string)
	virtualEnv, _ := t.getenv("VIRTUAL_ENV")
	condaEnv, _ := t.getenv("CONDA_PREFIX")
	for _, name := range append(t.namedPaths(), workDir, virtualEnv, condaEnv) {
		if !path.IsAbs(name) || name == "/" { // many scripts have "/" as a separator
			continue
		}
		if info, err := t.Sources.StatHost(name); err == nil && !isSystemProgram(name, info) {
			scope.AddRoot(resolver.ResolveDir(name))
		}
	}
	return scope
}
