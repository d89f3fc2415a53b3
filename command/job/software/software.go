// Package software prepares the packages that -python and -conda, or python and conda in a jobspec, give to the tasks.
package software

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// maxSetupBytes limits the files of a preset, which are held in memory. An installer has about 50 MiB.
const maxSetupBytes = 256 << 20

// Environment is the software of the tasks. The zero value stands for what the nodes have.
type Environment struct {
	// Imported has the directories of the user's own packages. See [Preset].
	Imported []string
	// Unsent names the variables that the installer would inherit on this machine, and that it does not get.
	Unsent []string

	dir      string // of the Python project
	setup    *sheaf.Setup
	files    []sheaf.JobFile
	paths    []string // of those files or of the image, on this machine
	sources  []string
	settings []string // NAME=DIGEST of the variables that the installer inherits
	hidden   []string // the caller's variables that tasks get empty
}

// Choice is a preset that a command line or a job asks for.
type Choice struct {
	Name    string // of the flag or the argument, for messages
	Conda   string // the file of an environment; "" means Python
	Dir     string // of the Python project
	Command []string
	With    []string // paths that travel with the tasks; one may be the installer

	Env      map[string]string // of -env
	Forwards []string          // the names of the caller's variables that -env passes on

	IsLocal          bool // the tasks run on this machine
	Inherits         bool // they have all variables of the caller
	ComparesSettings bool // the installer's settings among those are part of the code
	OnCopies         bool // they do not see its files
}

// OfArchive returns the environment of an image in a file.
func OfArchive(path string) *Environment { return &Environment{paths: []string{path}} }

// Load reads the files of a preset.
func Load(ui *output.UI, c Choice) (*Environment, error) {
	e := new(Environment)
	p, err := findPreset(c)
	if err == nil {
		err = e.exportVariables(c, p)
	}
	if err == nil {
		e.hideLibraryPaths(c, p)
		err = e.readFiles(c, p)
	}
	if err != nil {
		return nil, exit.Usagef("%s: %s", c.Name, phrase.WithHint(err))
	}
	reportPreset(ui, c, p)
	return e, nil
}

func findPreset(c Choice) (*Preset, error) {
	if c.Conda == "" {
		return Python(c.Dir, c.Command)
	}
	return Conda(c.Conda)
}

// readFiles reads the files of a preset. The installer may be among the paths of -with.
func (e *Environment) readFiles(c Choice, p *Preset) error {
	var installer string
	for _, path := range c.With {
		info, err := os.Stat(path)
		if err == nil && !info.IsDir() && filepath.Base(path) == p.Installer {
			installer = path
		}
	}
	command, err := p.Command(installer, c.IsLocal)
	if err != nil {
		return err
	}
	e.setup = &sheaf.Setup{Command: command}
	e.Imported, e.sources, e.dir = p.Imported, p.Sources, c.Dir
	left := int64(maxSetupBytes)
	for _, file := range p.Files {
		if file.From != "" {
			if file.Content, err = userfile.ReadFile(file.From, left+1); err != nil {
				return err
			}
			e.paths = append(e.paths, file.From)
		}
		left -= int64(len(file.Content))
		if left < 0 {
			return sheaf.Invalid.Errorf("with %q, the installer's files exceed the limit of %d MiB", file.From, maxSetupBytes>>20).
				WithHint("serve large packages from an index")
		}
		e.setup.Files = append(e.setup.Files, file.Path)
		e.files = append(e.files, sheaf.JobFile{Path: file.Path, Data: append([]byte{}, file.Content...),
			Executable: installer != "" && file.From == installer})
	}
	return nil
}

// Code returns what the journal compares of a command that runs in this environment and reads the paths of with.
func (e *Environment) Code(command, with []string) uptodate.Command {
	return uptodate.Command{Args: command, With: slices.Concat(with, e.paths), Modules: slices.Concat(e.Imported, e.sources),
		Env: slices.Clone(e.settings), Hidden: e.hidden}
}

// Apply adds the setup of the environment to a job.
func (e *Environment) Apply(job *sheaf.Job) {
	if e.setup == nil {
		return
	}
	job.Task.Setup = e.setup
	job.Task.Files = slices.DeleteFunc(slices.Clone(job.Task.Files), func(f sheaf.JobFile) bool { return e.setup.Uses(f.Path) })
	job.Task.Files = append(job.Task.Files, e.files...)
	for _, name := range e.hidden {
		addDefault(&job.Task, name, "")
	}

	dir, err := filepath.Abs(e.dir)
	if err != nil || len(e.Imported) == 0 { // Python then starts from its own directory
		return
	}
	dir = sheaf.EscapeTemplate(dir)
	if job.Task.Workspace != nil {
		dir = "${" + workdir.Reference + "}"
	}
	addDefault(&job.Task, ProjectVariable, dir)
}

// addDefault gives a task a variable, unless it has its own.
func addDefault(t *sheaf.Task, name, value string) {
	if slices.ContainsFunc(t.Secrets, func(s sheaf.TaskSecret) bool { return s.Env == name }) {
		return
	}
	env := map[string]string{name: value}
	maps.Copy(env, t.Env)
	t.Env = env
}
