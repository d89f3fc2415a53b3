package sheaf

import (
	"fmt"
	"slices"
	"strings"
)

// A job may refer to the values of a start: ${param.NAME} and ${schedule.NAME}. Config and env of a task have the form
// that [Expand] reads. Other strings, such as sources and globs, have another one: only these references and their escaped
// form, "$${param.NAME}", have a meaning, and any other "${" is plain text.

// startPrefixes begin the references that a start fills in.
var startPrefixes = []string{"param.", "schedule."}

// RegionReference is how a job's strings store the ${job.region} of a jobspec. No parameter can have that name, and any other prefix may
// be plain text in the jobs of earlier versions.
const RegionReference = "param.job.region"

// IsStartReference reports whether name is that of a parameter, or of a value of the schedule.
func IsStartReference(name string) bool {
	return strings.HasPrefix(name, startPrefixes[0]) || strings.HasPrefix(name, startPrefixes[1])
}

// ParameterReference returns the reference to a parameter.
func ParameterReference(name string) string { return startPrefixes[0] + name }

// EscapeStart escapes a text, so that no start fills in anything.
func EscapeStart(s string) string {
	for _, root := range startPrefixes {
		s = strings.ReplaceAll(s, "${"+root, "$${"+root)
	}
	return s
}

// indexStartReference returns the index of the first "${param." or "${schedule.", or -1.
func indexStartReference(s string) int {
	first := -1
	for _, root := range startPrefixes {
		if i := strings.Index(s, "${"+root); i >= 0 && (first < 0 || i < first) {
			first = i
		}
	}
	return first
}

// stringKind is the context of a reference, which determines how its value is escaped.
type stringKind int

const (
	plainString stringKind = iota
	fileString             // of a file that is marked as a template
	taskString             // a template that is expanded again when the task runs
	urlString
	globString
)

// stringMapper returns the replacement for the string at a JSON path.
type stringMapper func(path string, kind stringKind, s string) string

// mapStrings returns a copy of the job with fn applied to the strings that may refer to values of a start.
func (j *Job) mapStrings(fn stringMapper) *Job {
	out := *j
	if j.Templated {
		out.Inputs = append([]Input(nil), j.Inputs...)
		for i := range out.Inputs {
			out.Inputs[i].Source = fn(fmt.Sprintf("inputs[%d].source", i), urlString, out.Inputs[i].Source)
			out.Inputs[i].Where = out.Inputs[i].Where.mapStrings(fmt.Sprintf("inputs[%d].where", i), fn)
			out.Inputs[i].Unless = out.Inputs[i].Unless.mapStrings(fmt.Sprintf("inputs[%d].unless", i), fn)
		}
		if j.Split != nil {
			s := *j.Split
			s.Glob = fn("split.glob", globString, s.Glob)
			if s.Combine != nil {
				s.Combine = s.Combine.mapGlobs("split.combine", fn)
			}
			out.Split = &s
		}
		if j.Publish != nil {
			out.Publish = new(*j.Publish)
			out.Publish.To = fn("publish.to", urlString, j.Publish.To)
		}
		out.Meta = mapValues("meta", plainString, j.Meta, fn)
	}
	out.Task = j.Task.mapStrings("task", fn)
	if j.Reduce != nil {
		r := *j.Reduce
		r.Task = r.Task.mapStrings("reduce.task", fn)
		out.Reduce = &r
	}
	return &out
}

func (c *Cells) mapStrings(path string, fn stringMapper) *Cells {
	if c == nil {
		return nil
	}
	return new(Cells(mapValues(path, taskString, *c, fn)))
}

func mapValues(path string, kind stringKind, m map[string]string, fn stringMapper) map[string]string {
	if m == nil {
		return nil
	}
	out := make(map[string]string, len(m))
	for key, s := range m {
		out[key] = fn(path+"."+key, kind, s)
	}
	return out
}

func (c *Combine) mapGlobs(path string, fn stringMapper) *Combine {
	out := *c
	if c.Over != nil {
		o := *c.Over
		o.Glob = fn(path+".over.glob", globString, o.Glob)
		out.Over = &o
	}
	out.Of = append([]Combine(nil), c.Of...)
	for i := range out.Of {
		out.Of[i] = *out.Of[i].mapGlobs(fmt.Sprintf("%s.of[%d]", path, i), fn)
	}
	return &out
}

func (t Task) mapStrings(path string, fn stringMapper) Task {
	if t.Config != nil {
		t.Config, _ = mapConfig(path+".config", t.Config, fn).(map[string]any)
	}
	t.Env = mapValues(path+".env", taskString, t.Env, fn)
	t.Worker = t.Worker.mapStrings(path+".worker", fn)
	t.Workspace = t.Workspace.mapStrings(path+".workspace", fn)
	t.Files = append([]JobFile(nil), t.Files...)
	for i, f := range t.Files {
		if f.Template && f.Data != nil {
			t.Files[i].Data = []byte(fn(fmt.Sprintf("%s.files[%d].data", path, i), fileString, string(f.Data)))
		}
	}
	return t
}

func mapConfig(path string, v any, fn stringMapper) any {
	switch v := v.(type) {
	case string:
		return fn(path, taskString, v)
	case []any:
		list := make([]any, len(v))
		for i, x := range v {
			list[i] = mapConfig(fmt.Sprintf("%s[%d]", path, i), x, fn)
		}
		return list
	case map[string]any:
		m := make(map[string]any, len(v))
		for key, x := range v {
			m[key] = mapConfig(path+"."+key, x, fn)
		}
		return m
	}
	return v
}

// StartReference is a reference in a job to a value of its start.
type StartReference struct{ Path, Name string }

// StartReferences returns the references in the job's strings that a start fills in, in no particular order.
func (j *Job) StartReferences() []StartReference {
	var found []StartReference
	j.mapStrings(func(path string, kind stringKind, s string) string {
		if indexStartReference(s) < 0 {
			return s
		}
		if kind == taskString {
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

// SettleTemplates sets Templated if a start has to fill in anything, and clears it otherwise. The strings keep their meaning.
func (j *Job) SettleTemplates() {
	isTemplate := func(f JobFile) bool { return f.Template }
	refers := slices.ContainsFunc(j.Task.Files, isTemplate) || j.Reduce != nil && slices.ContainsFunc(j.Reduce.Task.Files, isTemplate)
	j.mapStrings(func(_ string, kind stringKind, s string) string {
		refers = refers || indexStartReference(s) >= 0 && (kind != taskString || len(startReferencesIn(s)) > 0)
		return s
	})
	if refers && !j.Templated {
		j.Templated = true // so that mapStrings changes all of them
		*j = *j.mapStrings(func(_ string, kind stringKind, s string) string {
			if kind == taskString || kind == fileString {
				return s
			}
			return EscapeStart(s)
		})
	}
	j.Templated = refers
}

// startReferencesIn returns the references in a string of a task that a start fills in.
func startReferencesIn(s string) []string {
	names, _ := TemplateReferences(s) // the rules report an unclosed one
	return slices.DeleteFunc(names, func(name string) bool { return !IsStartReference(name) })
}

// VariesByStart reports whether a text refers to a parameter or to the schedule.
func VariesByStart(text string) bool {
	for {
		_, reference, rest := CutStartReference(text)
		if reference != RegionReference {
			return reference != ""
		}
		text = rest
	}
}
