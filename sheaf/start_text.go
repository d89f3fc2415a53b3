package sheaf

import (
	"fmt"
	"slices"
	"strings"
)

// A job may refer to the values of a start: ${param.NAME} and ${schedule.NAME}. Config and env of a task have the form
// that [Expand] reads. Other texts, such as sources and globs, have another one: only these references and their escaped
// form, "$${param.NAME}", have a meaning, and any other "${" is plain text.

// startRoots begin the references that a start fills in.
var startRoots = []string{"param.", "schedule."}

// IsStartReference reports whether name is that of a parameter, or of a value of the schedule.
func IsStartReference(name string) bool {
	return strings.HasPrefix(name, startRoots[0]) || strings.HasPrefix(name, startRoots[1])
}

// ParameterReference returns the reference to a parameter.
func ParameterReference(name string) string { return startRoots[0] + name }

// EscapeStart escapes a text, so that no start fills in anything.
func EscapeStart(s string) string {
	for _, root := range startRoots {
		s = strings.ReplaceAll(s, "${"+root, "$${"+root)
	}
	return s
}

// indexStartReference returns the index of the first "${param." or "${schedule.", or -1.
func indexStartReference(s string) int {
	first := -1
	for _, root := range startRoots {
		if i := strings.Index(s, "${"+root); i >= 0 && (first < 0 || i < first) {
			first = i
		}
	}
	return first
}

// textKind says what surrounds a value that a start fills in.
type textKind int

const (
	plainText textKind = iota
	fileText           // of a file that is marked as a template
	taskText           // a template that is expanded again when the task runs
	urlText
	globText
)

// textChange returns a new text for the one at a JSON path.
type textChange func(path string, kind textKind, s string) string

// mapTexts returns a copy of the job with other texts: those that may refer to values of a start.
func (j *Job) mapTexts(change textChange) *Job {
	is := *j
	if j.Templated {
		is.Inputs = append([]Input(nil), j.Inputs...)
		for i := range is.Inputs {
			is.Inputs[i].Source = change(fmt.Sprintf("inputs[%d].source", i), urlText, is.Inputs[i].Source)
		}
		if j.Split != nil {
			s := *j.Split
			s.Glob = change("split.glob", globText, s.Glob)
			if s.Combine != nil {
				s.Combine = s.Combine.mapGlobs("split.combine", change)
			}
			is.Split = &s
		}
		if j.Publish != nil {
			is.Publish = &Publish{To: change("publish.to", urlText, j.Publish.To)}
		}
		is.Meta = mapValues("meta", plainText, j.Meta, change)
	}
	is.Task = j.Task.mapTexts("task", change)
	if j.Reduce != nil {
		r := *j.Reduce
		r.Task = r.Task.mapTexts("reduce.task", change)
		is.Reduce = &r
	}
	return &is
}

func mapValues(path string, kind textKind, m map[string]string, change textChange) map[string]string {
	if m == nil {
		return nil
	}
	is := make(map[string]string, len(m))
	for key, s := range m {
		is[key] = change(path+"."+key, kind, s)
	}
	return is
}

func (c *Combine) mapGlobs(path string, change textChange) *Combine {
	is := *c
	if c.Over != nil {
		o := *c.Over
		o.Glob = change(path+".over.glob", globText, o.Glob)
		is.Over = &o
	}
	is.Of = append([]Combine(nil), c.Of...)
	for i := range is.Of {
		is.Of[i] = *is.Of[i].mapGlobs(fmt.Sprintf("%s.of[%d]", path, i), change)
	}
	return &is
}

func (t Task) mapTexts(path string, change textChange) Task {
	if t.Config != nil {
		t.Config, _ = mapConfig(path+".config", t.Config, change).(map[string]any)
	}
	t.Env = mapValues(path+".env", taskText, t.Env, change)
	t.Files = append([]JobFile(nil), t.Files...)
	for i, f := range t.Files {
		if f.Template && f.Data != nil {
			t.Files[i].Data = []byte(change(fmt.Sprintf("%s.files[%d].data", path, i), fileText, string(f.Data)))
		}
	}
	return t
}

func mapConfig(path string, v any, change textChange) any {
	switch v := v.(type) {
	case string:
		return change(path, taskText, v)
	case []any:
		list := make([]any, len(v))
		for i, x := range v {
			list[i] = mapConfig(fmt.Sprintf("%s[%d]", path, i), x, change)
		}
		return list
	case map[string]any:
		m := make(map[string]any, len(v))
		for key, x := range v {
			m[key] = mapConfig(path+"."+key, x, change)
		}
		return m
	}
	return v
}

// StartReference is a reference in a job to a value of its start.
type StartReference struct{ Path, Name string }

// StartReferences returns the references in the job's texts that a start fills in, in no particular order.
func (j *Job) StartReferences() []StartReference {
	var found []StartReference
	j.mapTexts(func(path string, kind textKind, s string) string {
		if indexStartReference(s) < 0 {
			return s
		}
		if kind == taskText {
			for _, name := range startReferencesIn(s) {
				found = append(found, StartReference{path, name})
			}
			return s
		}
		for _, name, rest := CutStartReference(s); name != ""; _, name, rest = CutStartReference(rest) {
			found = append(found, StartReference{path, name})
		}
		return s
	})
	return found
}

// SettleTemplates sets Templated if a start has to fill in anything, and clears it otherwise. The texts keep their meaning.
func (j *Job) SettleTemplates() {
	isTemplate := func(f JobFile) bool { return f.Template }
	refers := slices.ContainsFunc(j.Task.Files, isTemplate) || j.Reduce != nil && slices.ContainsFunc(j.Reduce.Task.Files, isTemplate)
	j.mapTexts(func(_ string, kind textKind, s string) string {
		refers = refers || indexStartReference(s) >= 0 && (kind != taskText || len(startReferencesIn(s)) > 0)
		return s
	})
	if refers && !j.Templated {
		j.Templated = true // so that mapTexts changes all of them
		*j = *j.mapTexts(func(_ string, kind textKind, s string) string {
			if kind == taskText || kind == fileText {
				return s
			}
			return EscapeStart(s)
		})
	}
	j.Templated = refers
}

// startReferencesIn returns the references in a text of a task that a start fills in.
func startReferencesIn(s string) []string {
	names, _ := TemplateReferences(s) // the rules report an unclosed one
	return slices.DeleteFunc(names, func(name string) bool { return !IsStartReference(name) })
}
