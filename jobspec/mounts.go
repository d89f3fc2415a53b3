package jobspec

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf"
)

// NamedMount is an input or output whose path appears in a task's config, env or text files.
type NamedMount struct {
	Task     string
	Driver   string
	Path     string
	Variable string // contains the path on every node, with or without mounts
}

// NamedMounts lists the inputs and outputs whose paths appear in a job's tasks. On a node that runs programs without
// mounts, these paths do not exist.
func NamedMounts(job *sheaf.Job) []NamedMount {
	var found []NamedMount
	jobs := []*sheaf.Job{job}
	if job.Reduce != nil {
		jobs = append(jobs, job.Reducing())
	}
	for _, j := range jobs {
		strs := taskStrings(&j.Task)
		for _, f := range j.Task.Files {
			if !j.Task.IsShell() && utf8.Valid(f.Data) { // the scripts of shell use its links
				strs = append(strs, string(f.Data))
			}
		}
		add := func(prefix, name, path string) {
			if path != "" && path != "/" && path != sheaf.WorkingDir &&
				slices.ContainsFunc(strs, func(s string) bool { return containsPath(s, path) }) {
				found = append(found, NamedMount{j.Task.Name, j.Task.Driver, path, prefix + sheaf.VariableName(name)})
			}
		}
		for _, in := range j.Inputs {
			add("SHEAF_INPUT_", in.Name, in.Mount)
		}
		for _, out := range j.Outputs {
			add("SHEAF_OUTPUT_", out.Name, out.Path)
		}
	}
	return found
}

// NodeAttributes returns the references below "node.attr." in a job's tasks, sorted.
func NodeAttributes(job *sheaf.Job) []string {
	strs := taskStrings(&job.Task)
	if job.Reduce != nil {
		strs = append(strs, taskStrings(&job.Reduce.Task)...)
	}
	var refs []string
	for _, strs := range strs {
		names, _ := sheaf.TemplateReferences(strs) // Check reports errors
		refs = append(refs, slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "node.attr.") })...)
	}
	slices.Sort(refs)
	return slices.Compact(refs)
}

func taskStrings(t *sheaf.Task) []string {
	strs := slices.Collect(maps.Values(t.Env))
	var add func(v any)
	add = func(v any) {
		switch v := v.(type) {
		case string:
			strs = append(strs, v)
		case []any:
			for _, x := range v {
				add(x)
			}
		case map[string]any:
			for _, x := range v {
				add(x)
			}
		}
	}
	add(t.Config)
	return strs
}

// containsPath reports whether text contains path on its own, and not as part of another path.
func containsPath(strs, path string) bool {
	for rest := strs; ; {
		i := strings.Index(rest, path)
		if i < 0 {
			return false
		}
		before, after := strs[:len(strs)-len(rest)+i], rest[i+len(path):]
		if !endsInName(before) && (after == "" || !isNameByte(after[0])) {
			return true
		}
		rest = rest[i+1:]
	}
}

// endsInName reports whether a path after s would continue a name, a variable or a directory at the end of s.
func endsInName(s string) bool {
	return s != "" && (isNameByte(s[len(s)-1]) || strings.IndexByte("/}~", s[len(s)-1]) >= 0)
}

func isNameByte(c byte) bool {
	return c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9' || c == '_' || c == '-' || c == '.' || c >= 0x80
}
