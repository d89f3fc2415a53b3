package jobfiles

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// Bundle has the files that came with a jobspec, by their paths. These are relative and clean. The files have no modes and times.
type Bundle map[string][]byte

// Attach gives a job the files of the bundle that the command line would, if they were all that is beside the jobspec. name is the file
// name of that.
func (b Bundle) Attach(ctx context.Context, job *sheaf.Job, name string) error {
	tmp, err := os.MkdirTemp("", "sheaf-bundle-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tmp) }() // at worst it leaves a small directory
	root := filepath.Join(tmp, "files")      // the search looks at the directory above a file
	if err := b.write(root); err != nil {
		return err
	}
	filter, err := ignore.NewConfinedFilter(root)
	if err != nil {
		return err
	}
	dir := NewDir(jobspec.Source{Name: name, Dir: root}, []*sheaf.Job{job}, filter, Options{IsLasting: true})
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
