package flagjob

import (
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/upload"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

var (
	homeVariable = strings.NewReplacer("$${HOME}/", "~/", "${HOME}/", "~/", `"$HOME"/`, "~/", "$HOME/", "~/", "$${", "${")
	// writtenPath matches a path that a script only writes to.
	writtenPath = regexp.MustCompile(`(?:>|\s-o\s|\btee\s)\s*["']?[^\s;|&()<>'"]+|["'][^"'\n]+["'],\s*["'][wax]b?["']`)
)

// CheckNamedPaths rejects a job that reads the output of another one from -o, where it is that of the previous run. It warns about scripts
// that may do so, and about files next to the jobspec that a job names but cannot see.
func (b *Builder) CheckNamedPaths(jobs []*sheaf.Job) error {
	if b.dir == nil {
		return nil
	}
	for _, job := range jobs {
		if job.Split != nil && job.Split.Rows != nil {
			if writer, out := b.resultOf(jobs, job.Split.Rows.File); writer != nil {
				return exit.Usagef("job %q would take its rows from the previous run: %q is written by job %q, after the rows are read\n"+
					"split an input with source = \"job://%s/%s\" instead, or run this job afterwards from a file of its own",
					job.Name, job.Split.Rows.File, writer.Name, writer.Name, out)
			}
		}
		if err := b.checkInputs(jobs, job); err != nil {
			return err
		}
		paths := mentionedPaths(&job.Task)
		if err := b.checkEarlierResult(jobs, job, paths); err != nil {
			return err
		}
		b.warnCovered(job, paths)
		b.warnOwnFiles(job, paths)
	}
	return nil
}

// checkInputs rejects an input that is another job's output in -o, or that is missing and has the path of one in any folder.
func (b *Builder) checkInputs(jobs []*sheaf.Job, job *sheaf.Job) error {
	for _, in := range job.Inputs {
		if !strings.HasPrefix(in.Source, "file:") {
			continue
		}
		source := upload.LocalPath(in.Source)
		inResultDir, _ := b.resultOf(jobs, source)
		_, err := os.Stat(source)
		for _, writer := range b.dir.jobs {
			for _, out := range writer.Results() {
				if writer.Name != job.Name && (writer == inResultDir || b.dir.local && os.IsNotExist(err)) &&
					strings.Contains(filepath.ToSlash(source)+"/", "/"+writer.Name+"/"+out.Name+"/") {
					return exit.Usagef("job %q cannot read input %q from %q: -o gets the outputs of job %q only at the end\n"+
						"write source = \"job://%s/%s\"", job.Name, in.Name, source, writer.Name, writer.Name, out.Name)
				}
			}
		}
	}
	return nil
}

// taskTexts returns the command of a task, and the scripts and settings that it is sent.
func taskTexts(t *sheaf.Task) []string {
	texts := []string{strings.Join(taskArgv(t), " ")}
	for _, f := range t.Files {
		if text := string(f.Data); scriptscan.IsScript(f.Path, text) || mayNameFiles(f.Path, f.Data) {
			texts = append(texts, text)
		}
	}
	return texts
}

// mentionedPaths returns the words of a task's texts that may be paths which it reads.
func mentionedPaths(t *sheaf.Task) (paths []string) {
	for _, text := range taskTexts(t) {
		text = writtenPath.ReplaceAllString(scriptscan.JoinPaths(homeVariable.Replace(text), "."), " ")
		paths = append(paths, namedPaths(".", text)...)
		for _, word := range pathWord.FindAllString(text, -1) {
			if word = strings.Trim(word, `"'`); path.IsAbs(word) {
				paths = append(paths, path.Clean(word))
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// shellOperands returns the words that the shell of a task gives to programs or redirects, apart from what it prints. After a cd or a mkdir
// the relative ones may mean anything, and are left out.
func shellOperands(t *sheaf.Task) (words []string) {
	if !t.IsShell() {
		return nil
	}
	text := homeVariable.Replace(taskArgv(t)[2])
	file, err := shellscript.Parse(text)
	if err != nil {
		return nil
	}
	moved := false
	syntax.Walk(file, func(n syntax.Node) bool {
		var operands []*syntax.Word
		if r, ok := n.(*syntax.Redirect); ok && r.Op == syntax.RdrIn {
			operands = []*syntax.Word{r.Word}
		} else if call, ok := n.(*syntax.CallExpr); ok && len(call.Args) > 0 {
			name := call.Args[0].Lit()
			if moved = moved || name == "cd" || name == "pushd" || name == "mkdir"; name != "echo" && name != "printf" {
				operands = call.Args
			}
		}
		for _, w := range operands {
			if word := path.Clean(wordGlob(text, w.Parts, "", false)); !moved || path.IsAbs(word) {
				words = append(words, word)
			}
		}
		return true
	})
	return words
}

// resultOf returns the job and the output that -o gets at a path, which is absolute or relative to the jobspec.
func (b *Builder) resultOf(jobs []*sheaf.Job, name string) (*sheaf.Job, string) {
	for _, job := range jobs {
		if b.ResultDir == "" || !strings.Contains(name, job.Name) {
			continue
		}
		hostPath := userfile.ExpandHome(name)
		if !filepath.IsAbs(hostPath) {
			hostPath = filepath.Join(b.dir.path, hostPath)
		}
		for _, out := range job.Results() {
			if _, ok := userfile.RelativePath(filepath.Join(b.ResultDir, job.Name, out.Name), hostPath); ok {
				return job, out.Name
			}
		}
	}
	return nil, ""
}

// checkEarlierResult returns an error if the shell of a job reads another job's output in -o, and warns about any other mention of one.
func (b *Builder) checkEarlierResult(jobs []*sheaf.Job, job *sheaf.Job, paths []string) error {
	links, operands, warning := linkNames(job, &job.Task), shellOperands(&job.Task), ""
	for _, name := range paths {
		writer, out := b.resultOf(jobs, name)
		if writer == nil || writer == job || !path.IsAbs(name) && enclosing(links, name) != "" {
			continue
		}
		problem := fmt.Sprintf("%q, which is from the previous run: -o gets the outputs of job %q only at the end\n"+
			"add input %q { source = \"job://%s/%s\" }, and read the file there", name, writer.Name, writer.Name, writer.Name, out)
		if slices.Contains(operands, name) {
			return exit.Usagef("job %q would read %s", job.Name, problem)
		}
		warning = fmt.Sprintf("job %q names %s", job.Name, problem)
	}
	if warning != "" {
		b.UI.Warn(warning)
	}
	return nil
}

// warnCovered warns about the first of paths in each directory next to the jobspec whose place an input or output takes.
func (b *Builder) warnCovered(job *sheaf.Job, paths []string) {
	for _, link := range linkNames(job, &job.Task) {
		kind, source := "output", ""
		if i := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Name == link }); i >= 0 {
			kind = "input"
			if u, err := url.Parse(job.Inputs[i].Source); err == nil && u.Scheme == "file" {
				source = filepath.FromSlash(u.Path)
			}
		}
		for _, name := range paths {
			rest, ok := strings.CutPrefix(name, link+"/")
			if ok && isRegular(filepath.Join(b.dir.path, name)) && (source == "" || !isRegular(filepath.Join(source, rest))) {
				b.UI.Warnf("job %q does not see %q next to the jobspec: its %s %q takes the place of that directory\n"+
					"if the job reads this file, rename the %s", job.Name, name, kind, link, kind)
				break
			}
		}
	}
}

// warnOwnFiles warns if a job names -o or a glob in it, and so misses a file that the user keeps there.
func (b *Builder) warnOwnFiles(job *sheaf.Job, paths []string) {
	dir := relativeDir(b.dir.path, b.ResultDir)
	lists := func(name string) bool { return name == dir || path.Dir(name) == dir && strings.ContainsAny(name, "*?") }
	if dir == "" || enclosing(linkNames(job, &job.Task), dir) != "" || !slices.ContainsFunc(paths, lists) {
		return
	}
	entries, _ := os.ReadDir(b.ResultDir) // it need not exist
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.Type().IsRegular() && e.Name()[0] != '.' &&
			!slices.ContainsFunc(job.Task.Files, func(f sheaf.JobFile) bool { return f.Path == name }) {
			b.UI.Warnf("job %q names %q, but does not see %q: directories and globs leave out -o\n"+
				"if the job reads this file, spell out its path, or name another folder with -o", job.Name, dir, name)
			return
		}
	}
}

func isRegular(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}
