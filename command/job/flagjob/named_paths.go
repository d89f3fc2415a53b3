package flagjob

import (
	"os"
	"path"
	"path/filepath"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

var homeVariable = strings.NewReplacer("$${HOME}/", "~/", "${HOME}/", "~/", `"$HOME"/`, "~/", "$HOME/", "~/", "$${", "${")

// CheckNamedPaths rejects a job that reads the output of another one from -o, where it is that of the previous run.
func (b *Builder) CheckNamedPaths(jobs []*sheaf.Job) error {
	if b.dir == nil {
		return nil
	}
	for _, job := range jobs {
		if job.Split != nil && job.Split.Rows != nil {
			if writer, out := b.resultOf(jobs, job.Split.Rows.File); writer != nil {
				return exit.Usagef("job %q would take its rows from the previous run: %q is written by job %q, after the rows are read\n"+
					"write rows = \"job://%s/%s/FILE\"",
					job.Name, job.Split.Rows.File, writer.Name, writer.Name, out)
			}
		}
		if err := b.checkInputs(jobs, job); err != nil {
			return err
		}
		if err := b.checkEarlierResult(jobs, job); err != nil {
			return err
		}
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
		for _, writer := range b.dir.Jobs {
			for _, out := range writer.Results() {
				isOutputPath := strings.Contains(filepath.ToSlash(source)+"/", "/"+writer.Name+"/"+out.Name+"/")
				isMissing := b.dir.Local && os.IsNotExist(err)
				if writer.Name != job.Name && isOutputPath && (writer == inResultDir || isMissing) {
					return exit.Usagef("job %q cannot read input %q from %q: -o gets the outputs of job %q only at the end\n"+
						"write source = \"job://%s/%s\"", job.Name, in.Name, source, writer.Name, writer.Name, out.Name)
				}
			}
		}
	}
	return nil
}

// shellOperands returns the words that the shell of a task gives to programs or redirects, apart from what it prints. After a cd or a mkdir
// the relative ones may mean anything, and are left out.
func shellOperands(t *sheaf.Task) (words []string) {
	if !t.IsShell() {
		return nil
	}
	text := homeVariable.Replace(jobfiles.Argv(t)[2])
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
			moved = moved || name == "cd" || name == "pushd" || name == "mkdir"
			if name != "echo" && name != "printf" {
				operands = call.Args
			}
		}
		for _, w := range operands {
			if word := path.Clean(jobfiles.WordGlob(text, w.Parts, "", false)); !moved || path.IsAbs(word) {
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
			hostPath = filepath.Join(b.dir.Path, hostPath)
		}
		for _, out := range job.Results() {
			if _, ok := userfile.RelativePath(filepath.Join(b.ResultDir, job.Name, out.Name), hostPath); ok {
				return job, out.Name
			}
		}
	}
	return nil, ""
}

// checkEarlierResult returns an error if the shell of a job reads another job's output in -o.
func (b *Builder) checkEarlierResult(jobs []*sheaf.Job, job *sheaf.Job) error {
	links := jobfiles.LinkNames(job, &job.Task)
	for _, name := range shellOperands(&job.Task) {
		writer, out := b.resultOf(jobs, name)
		isOwnLink := !path.IsAbs(name) && jobfiles.Enclosing(links, name) != ""
		if writer == nil || writer == job || isOwnLink {
			continue
		}
		return exit.Usagef("job %q would read %q, which is from the previous run: -o gets the outputs of job %q only at the end\n"+
			"add input %[3]q { source = \"job://%[3]s/%[4]s\" }, and read the file there", job.Name, name, writer.Name, out)
	}
	return nil
}
