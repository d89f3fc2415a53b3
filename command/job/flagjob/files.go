package flagjob

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// fileFlags are the flags for the working directory of a job's task.
type fileFlags struct {
	paths   []string
	collect bool
}

func (f *fileFlags) bind(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.paths, "file", nil,
		"send a file or folder with the job: the task finds `PATH` in its working directory; 128 MiB in all")
	flags.BoolVar(&f.collect, "collect", false, "keep the files that tasks leave in their working directory, as the output files")
}

// CollectedOutput is the name of the output that -collect adds.
const CollectedOutput = "files"

// addFiles adds the files that are sent with a job, and the output of -collect. If the command comes from the command line, a relative
// program is a file of the current directory.
func (b *Builder) addFiles(j *sheaf.Job) error {
	f := b.files
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	var attached sheaf.Task
	for _, p := range f.paths {
		if p == "" {
			return exit.Usagef("-file is empty: name a file or folder, or . for this one")
		}
		if err := b.attachPath(&attached, dir, userfile.ExpandHome(p)); err != nil {
			return exit.Usagef("-file %s: %s", p, phrase.WithHint(err))
		}
	}
	b.putFiles(&j.Task, attached.Files)
	if r := j.Reduce; r != nil && len(attached.Files) > 0 {
		own := slices.Clone(r.Task.Files)
		b.putFiles(&r.Task, attached.Files)
		if jobspec.CheckLocal(j, nil) != nil { // both tasks share the limits of a job
			r.Task.Files = own
		}
	}
	if b.FromFlags() {
		if err := checkCommandNotReplaced(&j.Task, dir); err != nil {
			return err
		}
		if err := b.attachNamedFiles(j, dir); err != nil {
			return err
		}
	}
	b.noteUnsentFiles(j, dir)
	if name := missingProgram(j); name != "" && b.Local {
		return exit.Usagef("command %q does not exist: there is neither such a file beside the job nor a program in PATH", name)
	}
	if f.collect && !slices.ContainsFunc(j.Outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }) {
		j.Outputs = append(j.Outputs, sheaf.Output{
			Name: CollectedOutput, Path: sheaf.WorkingDir, Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError,
		})
	}
	if err := jobspec.CheckLocal(j, nil); err != nil {
		return FormatDiagnostics(err)
	}
	return nil
}

// putFiles adds files to a task. They replace those of the jobspec.
func (b *Builder) putFiles(t *sheaf.Task, files []sheaf.JobFile) {
	for _, file := range files {
		file = b.dated(t, file)
		if index := jobfiles.Index(t.Files, file.Path); index >= 0 {
			file.Template = t.Files[index].Template
			t.Files[index] = file
			continue
		}
		t.Files = append(t.Files, file)
	}
}

// dated returns a file as a task gets it. Only shell tasks and those of `agent run FILE` get its modification time, because released
// agents reject a job that has one.
func (b *Builder) dated(t *sheaf.Task, f sheaf.JobFile) sheaf.JobFile {
	if !t.IsShell() && (b.dir == nil || !b.dir.Local) {
		f.Modified = time.Time{}
	}
	return f
}

var errSecretFile = errors.New("it is the file of -secret, which never travels\ngive the task a secret block with a file instead")

// attachPath adds a file, or all files of a directory. A path under dir stays relative to it; of others the task sees only the last
// element. It skips an earlier result, and the secrets in a directory.
func (b *Builder) attachPath(t *sheaf.Task, dir, p string) error {
	p = hostpath.Resolve(p)
	if !filepath.IsAbs(p) {
		p = hostpath.Join(dir, p)
	}
	taskPath, err := filepath.Rel(dir, p)
	if err != nil || !filepath.IsLocal(taskPath) {
		taskPath = filepath.Base(p)
	}
	files, err := jobfiles.Read(p, filepath.ToSlash(taskPath), userfile.FilesUnder(p, b.ResultDir)...)
	if err != nil {
		return err
	}
	root, rules, err := b.openRules(p, dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		below, _ := filepath.Rel(taskPath, filepath.FromSlash(f.Path)) // both are relative
		switch isStored := jobfiles.IsAnyOf(filepath.Join(p, below), b.SecretFiles); {
		case isStored && below == ".":
			return errSecretFile
		case isStored || below != "." && rules.EnclosingSecret(filepath.Join(root, below)) != "":
			b.fileHints = append(b.fileHints, fmt.Sprintf("the secret file %q was not sent; a task gets secrets by a secret block", f.Path))
			continue
		}
		if err := addTaskFile(t, f); err != nil {
			return err
		}
	}
	return nil
}

// openRules returns the absolute path and the rules of a directory that is sent in a job, with the secrets that those of project list.
func (b *Builder) openRules(dir, project string) (root string, rules *ignore.Rules, err error) {
	if root, err = filepath.Abs(dir); err == nil {
		rules, err = ignore.OpenWithin(root, project)
	}
	if err == nil && b.IsLasting {
		rules.ForgetListed()
	}
	return root, rules, err
}

// addTaskFile adds a file to a task, unless it has that file already. Another file with the same path is an error.
func addTaskFile(t *sheaf.Task, f sheaf.JobFile) error {
	index := jobfiles.Index(t.Files, f.Path)
	switch {
	case index < 0:
		t.Files = append(t.Files, f)
	case !bytes.Equal(t.Files[index].Data, f.Data):
		return fmt.Errorf("another file already travels as %s\nrename one of them, or send the folder around it", f.Path)
	}
	return nil
}

// attachNamedFiles adds the files in dir that a job names: those of its file blocks, and relative programs of exec.
func (b *Builder) attachNamedFiles(j *sheaf.Job, dir string) error {
	for _, t := range j.Tasks() {
		for i, f := range t.Files {
			if f.Data != nil || f.Source != "" {
				continue
			}
			if jobfiles.IsAnyOf(filepath.Join(dir, f.Path), b.SecretFiles) {
				return exit.Usagef("file %q: %v", f.Path, errSecretFile)
			}
			read, err := jobfiles.ReadBlock(dir, f)
			if err != nil {
				return exit.Usagef("%v", err)
			}
			t.Files[i] = b.dated(t, read)
			t.Files[i].Modified = cmp.Or(f.Modified, t.Files[i].Modified)
		}
		if t.Driver == "exec" {
			if err := b.attachProgram(t, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// findUnsentFiles returns the first files in dir that the arguments of a task name, but that are not sent with it. A word in a shell
// command counts, too.
func findUnsentFiles(j *sheaf.Job, t *sheaf.Task, dir string) (found []string) {
	const maxNameBytes = 255
	links := jobfiles.LinkNames(j, t)
	isSecret := func(name string) bool {
		root, _ := filepath.Abs(dir) // the file was just found there
		rules, err := ignore.OpenConfined(root)
		return err != nil || rules.EnclosingSecret(filepath.Join(root, name)) != ""
	}
	args, _ := t.Config["args"].([]any)
	for _, a := range args {
		template, _ := a.(string)
		arg, err := literal(template)
		if err != nil {
			continue
		}
		for _, word := range append(strings.Fields(arg), arg) {
			name := path.Clean(filepath.ToSlash(strings.Trim(word, `'";`)))
			if len(name) > maxNameBytes || !filepath.IsLocal(name) {
				continue
			}
			isKnown := slices.Contains(found, name) || jobfiles.Index(t.Files, name) >= 0 || jobfiles.Enclosing(links, name) != ""
			if !isKnown && jobfiles.IsRegular(filepath.Join(dir, name)) && !isSecret(name) {
				found = append(found, name)
			}
		}
		if len(found) >= phrase.MaxExamples {
			break
		}
	}
	return found
}

// noteUnsentFiles prepares the hint about files that a job's tasks name, once all others are attached. cwd is the working directory.
func (b *Builder) noteUnsentFiles(j *sheaf.Job, cwd string) {
	dir := cwd
	if src := b.flags.jobspec; src != nil {
		dir = src.Dir
	}
	var remedies []string
	for _, t := range j.Tasks() {
		for _, name := range findUnsentFiles(j, t, dir) {
			remedy := "-file " + phrase.ShellQuote(name)
			if dir != cwd { // -file would give it another path
				remedy = fmt.Sprintf("file %q {} in task %q", name, t.Name)
			}
			if !slices.Contains(remedies, remedy) {
				remedies = append(remedies, remedy)
			}
		}
	}
	if len(remedies) > 0 {
		b.fileHints = append(b.fileHints,
			"the job names files on this machine that do not travel with it; to send them along, add "+strings.Join(remedies, " "))
	}
}

// HintUnsentFiles names the local files that a failed task may have needed.
func (b *Builder) HintUnsentFiles() {
	for _, hint := range b.fileHints {
		b.UI.Notef("%s", hint)
	}
}

// literal returns the value of a template without references, and an error for any other.
func literal(template string) (string, error) {
	return sheaf.Expand(template, func(string) (string, bool) { return "", false })
}
