package jobspec

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// shortForm is a task as the arguments beside shell and a task block write it.
type shortForm struct {
	script, image string     // templates
	rest          sheaf.Task // what belongs into the task block
}

// findShortForm returns the short form of a job's task, or nil if reading that would give another job.
func findShortForm(j *sheaf.Job) *shortForm {
	t := &j.Task
	if !t.IsShell() {
		return nil
	}
	s := &shortForm{rest: *t}
	s.rest.Config, s.rest.Env = maps.Clone(t.Config), maps.Clone(t.Env)
	want := sheaf.Task{Driver: "exec", Config: map[string]any{"command": "bash", "args": t.Config["args"]}}
	if t.IsContainer() {
		s.image, _ = t.Config["image"].(string)
		want.UseImage(t.Driver, s.image)
	}
	for name, value := range want.Config {
		if !reflect.DeepEqual(t.Config[name], value) {
			return nil
		}
		delete(s.rest.Config, name)
	}
	for name := range s.rest.Config {
		if s.image == "" || !slices.Contains(shellConfig, name) {
			return nil
		}
	}
	if t.Driver != "apptainer" {
		s.rest.Driver = ""
	}
	lacksNetwork := t.Network == sheaf.NetworkNone && !t.NetworkStated // to write that would state it
	if t.IsContainer() && (s.image == "" || lacksNetwork) || !s.findScript(j) {
		return nil
	}
	return s
}

// findScript puts the references back into the script of a job's task, and removes their variables. It reports whether that is possible.
func (s *shortForm) findScript(j *sheaf.Job) bool {
	defaulted := *j
	defaulted.Inputs, defaulted.Outputs = slices.Clone(j.Inputs), slices.Clone(j.Outputs)
	prelude := shellPrelude(&defaulted)
	args, _ := j.Task.Config["args"].([]any)
	stored, _ := args[1].(string)
	stored, ok := strings.CutPrefix(stored, sheaf.EscapeTemplate(prelude))
	if !ok || args[0] != "-c" || !slices.Equal(defaulted.Inputs, j.Inputs) || !slices.Equal(defaulted.Outputs, j.Outputs) {
		return false
	}
	var refs, unquoted, inQuotes []string // the last two are pairs of old and new text
	for i := 0; s.rest.Env[valueVariable(i)] != ""; i++ {
		name := valueVariable(i)
		use, ref := sheaf.EscapeTemplate("${"+name+"}"), s.rest.Env[name]
		refs = append(refs, strings.TrimSuffix(strings.TrimPrefix(ref, "${"), "}"))
		unquoted = append(unquoted, `"`+use+`"`, ref)
		inQuotes = append(inQuotes, shellscript.BareUse(name), ref, use, ref)
		delete(s.rest.Env, name)
	}
	if slices.ContainsFunc(refs, j.Split.Repeats) {
		return false
	}
	for _, pairs := range [][]string{slices.Concat(unquoted, inQuotes), inQuotes} {
		s.script = strings.NewReplacer(pairs...).Replace(stored)
		script, found, err := referencesToVariables(s.script, true)
		if err == nil && sheaf.EscapeTemplate(script) == stored && slices.Equal(found, refs) {
			return true
		}
	}
	return false
}

// taskOrShell writes the task of a job or of its reduce, and returns it if a reduce would inherit its image. outer is that result for the
// job of a reduce.
func (w *writer) taskOrShell(whole, j *sheaf.Job, outer *sheaf.Task) (inherited *sheaf.Task) {
	t := &j.Task
	s := findShortForm(j)
	if s == nil {
		w.open("task", t.Name)
		w.taskSettings(whole, t, t)
		w.close()
		return nil
	}
	inherits := outer != nil && t.Driver == outer.Driver && s.image == outer.Config["image"] &&
		t.Config[sheaf.RegistrySecret] == outer.Config[sheaf.RegistrySecret]
	if !inherits && (s.image != "" || outer != nil) {
		w.arg("image", quoteTemplate(s.image))
	}
	if len(s.rest.Env) > 0 {
		w.stringMapArg("env", s.rest.Env, quoteTemplate)
	}
	s.rest.Env = nil
	w.arg("shell", quoteScript(s.script))
	if t.Name == shellTaskName {
		w.openIfUsed("task " + quote(t.Name))
	} else {
		w.open("task", t.Name)
	}
	w.taskSettings(whole, t, &s.rest)
	w.close()
	if s.image == "" {
		return nil
	}
	return t
}

// quoteScript is like quoteTemplate, but writes several lines as a heredoc.
func quoteScript(s string) string {
	return quoteLines(s, quoteTemplate, func(s string) (literal, name, rest string) {
		literal, name, rest, found := sheaf.CutReference(s)
		if !found {
			return literal + rest, "", ""
		}
		return literal, hclReference(name), rest
	})
}
