package flagjob

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// PipelineError is the cause of the error of Load and Build for a file with several jobs. Commands that can run those continue with Jobs.
type PipelineError struct{ Jobs []*sheaf.Job }

func (e *PipelineError) Error() string {
	return fmt.Sprintf("the file has %d jobs, but this command takes one\n`agent job plan` shows what all of them would run", len(e.Jobs))
}

// ApplyAll is like Apply for the jobs of a file. Each gets the values of the parameters that it declares.
func (f *Params) ApplyAll(jobs []*sheaf.Job) ([]*sheaf.Job, error) {
	if _, err := f.Values(); err != nil {
		return nil, err
	}
	declares := func(job *sheaf.Job, assignment string) bool {
		return slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.Name == assignedName(assignment) })
	}
	for _, a := range f.Assignments {
		if !slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return declares(job, a) }) {
			return nil, exit.Usagef("-param %s: no job declares this parameter\nto set a variable, write -var", assignedName(a))
		}
	}
	filled := make([]*sheaf.Job, len(jobs))
	for i, job := range jobs {
		own := Params{slices.DeleteFunc(slices.Clone(f.Assignments), func(a string) bool { return !declares(job, a) })}
		var err error
		if filled[i], err = own.Apply(job); err != nil {
			return nil, err
		}
	}
	return filled, nil
}

// pathWord matches what may be a file's name in a script: a word, or a quoted string with spaces.
var pathWord = regexp.MustCompile(`[^\s;|&()<>'"=:,{}\x60]+|"[^"\n]* [^"\n]*"|'[^'\n]* [^'\n]*'`)

// attachScriptFiles adds the files in dir that the script of a job names, and those that these scripts name or import in turn. A task
// finds them under their relative paths, and reuse compares them. skip is the jobspec: editing one job must not affect the others.
func (b *Builder) attachScriptFiles(j *sheaf.Job, dir, skip string) error {
	t := &j.Task
	text, _ := literal(jobspec.ShellScript(t)) // its references are in variables
	if text == "" {
		return nil
	}
	linked := []string{skip}
	for _, in := range j.Inputs {
		linked = append(linked, in.Name)
	}
	for _, out := range j.Outputs {
		linked = append(linked, out.Name)
	}
	type script struct{ dir, text string }
	for queue := []script{{".", text}}; len(queue) > 0; queue = queue[1:] {
		for _, name := range namedPaths(queue[0].dir, queue[0].text) {
			top, _, _ := strings.Cut(name, "/")
			if slices.Contains(linked, top) || slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return f.Path == name }) {
				continue
			}
			hostPath := filepath.Join(dir, filepath.FromSlash(name))
			info, err := os.Stat(hostPath)
			if err != nil || !info.Mode().IsRegular() {
				continue
			}
			if info.Size() > jobspec.MaxFileBytes {
				b.UI.Warnf("job %q names %s, which is too large to be sent with it\nif the task reads it, make it an input", j.Name, name)
				linked = append(linked, name)
				continue
			}
			files, err := readFiles(hostPath, name)
			if err != nil {
				return exit.Usagef("file %q of job %q: %s", name, j.Name, output.WithHint(err))
			}
			if t.Files = append(t.Files, files[0]); isScript(hostPath) {
				queue = append(queue, script{path.Dir(name), string(files[0].Data)})
			}
		}
	}
	return nil
}

// namedPaths returns the local paths that the words of a script in dir may refer to, as files or as Python modules.
func namedPaths(dir, text string) []string {
	var paths []string
	for _, match := range pathWord.FindAllString(text, -1) {
		words := []string{match}
		if inner := strings.Trim(match, `"'`); inner != match {
			words = append(pathWord.FindAllString(inner, -1), inner)
		}
		for _, word := range words {
			module := strings.Trim(strings.ReplaceAll(word, ".", "/"), "/")
			if !path.IsAbs(word) {
				paths = append(paths, path.Clean(word), path.Join(dir, word), path.Join(dir, module+".py"),
					path.Join(dir, module, "__init__.py"))
			}
		}
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(p string) bool { return !filepath.IsLocal(p) })
}
