package request

import (
	"maps"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/phrase"
)

// maxNamedVariables is how many variables a warning names.
const maxNamedVariables = 5

// InheritsVariables reports whether tasks have all variables of the caller.
func (r *Request) InheritsVariables() bool { return r.On.Inherits && !r.Image.IsSet() }

// UnsentVariables returns the user's variables that are neither inherited nor sent.
func (r *Request) UnsentVariables() []string {
	names := slices.Clone(r.Withheld.Variables)
	if !r.InheritsVariables() {
		names = append(names, envvar.Unsent(r.Tasks.Forwards)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ForwardedEnv returns the caller's variables that are sent to tasks which do not inherit them.
func (r *Request) ForwardedEnv() (map[string]string, error) {
	if r.InheritsVariables() {
		return map[string]string{}, nil
	}
	return callerEnv(func(name string) bool {
		return envvar.IsLocale(name) || r.Tasks.Forwards(name)
	})
}

// FlagEnv returns all variables of -env, with the caller's value for a bare name.
func (r *Request) FlagEnv() (map[string]string, error) {
	env, err := callerEnv(r.Tasks.Forwards)
	if err != nil {
		return nil, err
	}
	maps.Copy(env, r.Tasks.Env)
	return env, nil
}

// callerEnv returns some of the caller's variables, to be sent with a job.
func callerEnv(wanted func(name string) bool) (map[string]string, error) {
	env := map[string]string{}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if !wanted(name) {
			continue
		}
		if !utf8.ValidString(value) { // a job is JSON
			return nil, exit.Usagef("cannot send the variable %s: its value is not UTF-8\nset it with -env %[1]s=VALUE",
				phrase.Escape(name))
		}
		env[name] = value
	}
	return env, nil
}

// WarnUnsent warns about variables that an installer would have on this machine. They may be secret, so they are never sent unasked.
func (r *Request) WarnUnsent(ui *output.UI, names []string) {
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), r.Tasks.Forwards)
	if len(names) == 0 || r.InheritsVariables() {
		return
	}
	more := ""
	if len(names) > maxNamedVariables {
		names, more = names[:maxNamedVariables], " and "+phrase.Comma(len(names)-maxNamedVariables)+" more"
	}
	ui.Warnf("tasks do not get variables that you have set and that they read: %s%s\nto send your values, add -env %s",
		strings.Join(names, ", "), more, strings.Join(names, " -env "))
}
