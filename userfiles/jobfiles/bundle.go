package jobfiles

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// Bundle has the files that came with a jobspec, by their paths. These are relative and clean. The files have no modes and times.
type Bundle map[string][]byte

// Attach gives each job all files of the bundle, except the tables, and those that only other jobs name. name is the file name of the
// jobspec.
func (b Bundle) Attach(ctx context.Context, jobs []*sheaf.Job, name string, tables []string) error {
	tmp, err := os.MkdirTemp("", "sheaf-bundle-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tmp) }() // at worst it leaves a small directory
	root := filepath.Join(tmp, "files")      // the search looks at the directory above a file
	if err := b.write(root); err != nil {
		return err
	}
	rules, err := ignore.OpenConfined(root)
	if err != nil {
		return err
	}
	dir := NewDir(jobspec.Source{Name: name, Dir: root}, jobs, rules, Options{IsLasting: true})
	for _, job := range jobs {
		if err := b.attachFound(ctx, dir, job); err != nil {
			return err
		}
	}
	for _, file := range slices.Sorted(maps.Keys(b)) {
		isAttached := slices.ContainsFunc(jobs, func(job *sheaf.Job) bool {
			return slices.ContainsFunc(job.Tasks(), func(t *sheaf.Task) bool { return Index(t.Files, file) >= 0 })
		})
		switch {
		case slices.Contains(tables, file):
			continue
		case dir.enclosingSecretFile(file) != "":
			if !isAttached {
				return sheaf.Invalid.Errorf("%q is a secret file, and the cluster would store it with the job", file).WithField("file").
					WithHint("leave it out and use a secret block, or name it in a file block")
			}
			continue
		case !isAttached:
			if err := b.checkFolder(jobs, file); err != nil {
				return err
			}
		}
		for _, job := range jobs { // a job may compute the name of a file that another one states
			b.attachFile(job, file)
		}
	}
	return nil
}

// attachFound gives the tasks of a job the files that the command line would, if the bundle were all that is beside the jobspec.
func (b Bundle) attachFound(ctx context.Context, dir *Dir, job *sheaf.Job) error {
	for _, t := range job.Tasks() {
		if err := b.attachNamed(t); err != nil {
			return err
		}
		stated := len(t.Files)
		if NamesScripts(t) {
			if err := dir.AttachScripts(ctx, job, t, nil); err != nil {
				return err
			}
		}
		for i := stated; i < len(t.Files); i++ {
			t.Files[i].Modified = time.Time{}
		}
	}
	return nil
}

func (b Bundle) attachFile(job *sheaf.Job, file string) {
	for _, t := range job.Tasks() {
		if Index(t.Files, file) < 0 {
			t.Files = append(t.Files, sheaf.JobFile{Path: file, Data: b[file], Executable: scriptscan.IsExecutable(b[file])})
		}
	}
}

// checkFolder rejects a file that the jobs name only in a folder. Most clients send just the last part of a path.
func (b Bundle) checkFolder(jobs []*sheaf.Job, file string) (err error) {
	mention := regexp.MustCompile(`(?:^|[^\w./$}-])(?:\./)?((?:[\w-][\w.-]*/)*)` + regexp.QuoteMeta(file) + `(?:$|[^\w.-])`)
	isNamed := false
	for _, job := range jobs {
		for _, t := range job.Tasks() {
			t.EachText(func(text string) {
				for _, m := range mention.FindAllStringSubmatch(text, -1) {
					isNamed = isNamed || m[1] == ""
					if whole := m[1] + file; b[whole] == nil && Enclosing(LinkNames(job, t), whole) == "" {
						err = sheaf.Invalid.Errorf("the job names %q, but the file was sent as %q", whole, file).WithField("file").
							WithHintf("write -F 'file=@%s;filename=%[1]s'", whole)
					}
				}
			})
		}
	}
	if isNamed {
		return nil
	}
	return err
}

// write creates the files in a new directory.
func (b Bundle) write(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for name, data := range b {
		for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
			if b[parent] != nil {
				return sheaf.Invalid.Errorf("%q is both a file and a folder", parent).WithField("file")
			}
		}
		mode := fs.FileMode(0o600)
		if scriptscan.IsExecutable(data) {
			mode = 0o700
		}
		if err := errors.Join(root.MkdirAll(path.Dir(name), 0o700), root.WriteFile(name, data, mode)); err != nil {
			return err
		}
	}
	return nil
}

// attachNamed fills in the file blocks of a task, and adds its program.
func (b Bundle) attachNamed(t *sheaf.Task) error {
	for i := range t.Files {
		f := &t.Files[i]
		if f.Data != nil || f.Source != "" {
			continue
		}
		if f.Data = b[f.Path]; f.Data == nil {
			return sheaf.Invalid.Errorf("file %q of the job is not in the request", f.Path).WithField("file").
				WithHintf("add -F 'file=@%s;filename=%s'", f.Path, f.Path)
		}
		f.Executable = f.Executable || scriptscan.IsExecutable(f.Data)
	}
	command, _ := t.Config["command"].(string)
	program := path.Clean(command)
	isProgram := strings.Contains(command, "/") || scriptscan.IsExecutable(b[program])
	if t.Driver == "exec" && b[program] != nil && isProgram && Index(t.Files, program) < 0 {
		t.Files = append(t.Files, sheaf.JobFile{Path: program, Data: b[program], Executable: true})
	}
	return nil
}
