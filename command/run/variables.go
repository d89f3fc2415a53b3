package run

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// maxNamedVariables is how many variables a warning names.
const maxNamedVariables = 5

var (
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	// variableLead matches what precedes the name of a variable that is read without quotes.
	variableLead = regexp.MustCompile(`(\$[{(]?|\benv\.|ENV\{|printenv )$`)
)

// noteUnsetVariables names the variables that the user has probably set without exporting them. Nodes and environments have their own.
func (r *Runner) noteUnsetVariables() {
	if names := r.command.UnsetVariables(); len(names) > 0 && r.inheritsVariables() && !r.setupFlags.isSet() {
		r.UI.Notef("$%s will be empty: tasks get only exported variables; run `export %s` first", strings.Join(names, ", $"),
			strings.Join(names, " "))
	}
}

// noteVariables says what remote tasks inherit, because no search finds what libraries read. more continues the line.
func (r *Runner) noteVariables(more string) {
	if !r.inheritsVariables() && !r.workerFlags.feed {
		r.noteLack("tasks inherit only LANG, LC_* and TZ from your environment (-env NAME adds others)" + more)
	}
}

// warnCommandVariables is warnVariables for the job of a command.
func (r *Runner) warnCommandVariables(job *sheaf.Job) {
	if r.inheritsVariables() || r.workerFlags.feed {
		return
	}
	var scripts []string
	argument := func(name string) string { return name }
	if u := r.sender(); u != nil {
		if argument = u.envArgument; u.tree.RunsCode() {
			scripts = u.tree.Scripts()
		}
	} else {
		fixed, _ := r.command.Names()
		for _, name := range fixed {
			scripts = append(scripts, scriptscan.ReadScript(name.Text))
		}
	}
	scripts = slices.AppendSeq(slices.Clip(scripts), maps.Values(r.command.Functions()))
	if t, ok := r.target.(remoteTarget); ok && r.setupFlags.image.driver == "" { // an image has its own programs
		t.cluster().warnOwnPrograms(slices.Concat(r.command.Typed(), scripts))
	}
	for _, name := range r.taskFlags.envText {
		if relative := argument(name); relative != name && name != "PATH" {
			r.warnLack(fmt.Sprintf("-env %s sends an absolute path in your directory, which means the files of the node\n"+
				"write -env %s instead", output.Escape(name), relative))
		}
	}
	r.warnVariables(append(missingVariables(r.command.Typed(), scripts, job.Task.Env), r.setupFlags.missing...), argument)
}

// warnPipelineVariables is warnVariables for the jobs of a file. On this machine, their exec tasks have the caller's variables.
func (t *clusterTarget) warnPipelineVariables(jobs []*sheaf.Job) {
	var names []string
	for _, job := range jobs {
		for _, task := range job.Tasks() {
			if task.Driver != "exec" {
				continue
			}
			var scripts []string
			for _, f := range task.Files {
				if text := string(f.Data); scriptscan.IsScript(f.Path, text) {
					scripts = append(scripts, text)
				}
			}
			names = append(names, missingVariables([]string{fmt.Sprint(task.Config)}, scripts, task.Env)...)
		}
	}
	t.warnVariables(names, func(name string) string { return name })
}

// warnVariables warns about variables that tasks would have on this machine. They may be secret, so they are never sent unasked.
func (r *Runner) warnVariables(names []string, argument func(name string) string) {
	if r.inheritsVariables() {
		return
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return slices.Contains(r.taskFlags.envText, name) })
	if len(names) == 0 {
		return
	}
	r.updateConditions(func(c *conditions) { c.Variables = append(c.Variables, names...) })
	more := ""
	if len(names) > maxNamedVariables {
		names, more = names[:maxNamedVariables], " and "+output.Comma(len(names)-maxNamedVariables)+" more"
	}
	arguments := make([]string, len(names))
	for i, name := range names {
		arguments[i] = argument(name)
	}
	r.warnLack(fmt.Sprintf("tasks do not get variables that you have set and that they may read: %s%s\nto send your values, add -env %s",
		strings.Join(names, ", "), more, strings.Join(arguments, " -env ")))
}

// missingVariables returns the caller's variables that env does not have, and that a command, its scripts or their tools may read.
func missingVariables(command, scripts []string, env map[string]string) []string {
	line, texts := strings.Join(command, " "), slices.Concat(command, scripts)
	names := slices.DeleteFunc(implicitVariables(env), func(name string) bool { return strings.Contains(line, name+"=") })
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		isRead := variableName.MatchString(name) && !envvar.IsAmbient(name) &&
			slices.ContainsFunc(texts, func(text string) bool { return namesVariable(text, name) })
		isCalled := slices.ContainsFunc(scripts, func(script string) bool { return shellscript.CallsFunction(script, name) })
		if _, has := env[name]; !has && (isRead || isCalled) {
			names = append(names, name)
		}
	}
	return names
}

// namesVariable reports whether a text has a name as a whole string, or as shells, make, JavaScript and Perl read a variable. It does
// not count if a shell reads what the text has assigned.
func namesVariable(text, name string) bool {
	for end, assigned := 0, false; ; {
		i := strings.Index(text[end:], name)
		if i < 0 {
			return false
		}
		start := end + i
		end = start + len(name)
		before, next := text[max(start-len(" printenv "), 0):start], text[end:min(end+1, len(text))]
		if (next == `"` || next == "'") && strings.HasSuffix(before, next) {
			return true
		}
		if (next == "" || !variableName.MatchString("_"+next)) && variableLead.MatchString(before) {
			if assigned = assigned || assignsVariable(text[:start], name); !assigned {
				return true
			}
		}
	}
}

// assignsVariable reports whether a script has a whole statement that sets a variable. An indented one probably has a condition.
func assignsVariable(text, name string) bool {
	return regexp.MustCompile(`(?m)^([^\s#].*; *)?(export |readonly )?` + name + `=("[^"\n]*"|'[^'\n]*'|\$\(.*\)|[^\s;])* *[;\n]`).
		MatchString(text)
}
