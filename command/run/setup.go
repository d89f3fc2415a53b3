package run

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/preset"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/workdir"
	"github.com/sheaf-run/agent/sheaf"
)

// maxSetupBytes limits the files of a preset, which are held in memory. An installer has about 50 MiB.
const maxSetupBytes = 256 << 20

// setupFlags choose the software of the tasks.
type setupFlags struct {
	python bool
	conda  string
	image  imageFlags

	setup sheaf.Setup
	files []sheaf.JobFile
	paths []string // of the files, on this machine

	imported []string // see preset.Preset
	sources  []string
	settings []string // NAME=DIGEST of the variables that the installer inherits
	missing  []string // the names of those that it would inherit on this machine
}

func (f *setupFlags) bind(flags *pflag.FlagSet) {
	f.image.bind(flags)
	flags.BoolVar(&f.python, "python", false, "give tasks the packages of uv.lock, requirements.txt or the script's header; needs uv")
	flags.StringVar(&f.conda, "conda", "", "give tasks the conda environment that this `FILE` describes; needs micromamba")
}

func (f *setupFlags) isSet() bool { return f.python || f.conda != "" }

// name returns the flag that is set.
func (f *setupFlags) name() string {
	if f.python {
		return "-python"
	}
	return "-conda"
}

// loadSetup checks the image or reads the files of the preset, if a flag names one.
func (r *Runner) loadSetup(flags *pflag.FlagSet, command []string) error {
	f := &r.setupFlags
	var p *preset.Preset
	var err error
	switch {
	case flags.Changed("image"):
		return r.checkImage()
	case flags.Changed("conda") && f.conda == "":
		return exit.Usagef("-conda is empty\nname a file such as environment.yml")
	case f.python && f.conda != "":
		return exit.Usagef("-python and -conda cannot be combined\nlist the Python packages under pip: in %s", output.Escape(f.conda))
	case f.python:
		p, err = preset.Python(".", command)
	case f.conda != "":
		p, err = preset.Conda(userfile.ExpandHome(f.conda))
	default:
		r.suggestSetup()
		return nil
	}
	if err == nil {
		err = r.exportSettings(p)
	}
	if err == nil {
		err = f.load(p, r.resumeFlags.shared(), r.taskFlags.on == localName)
	}
	if err != nil {
		return exit.Usagef("%s: %s", f.name(), output.WithHint(err))
	}
	r.reportPreset(p)
	if program := filepath.ToSlash(command[0]); strings.Contains(program, "/") && strings.HasPrefix(filepath.Base(program), "python") {
		r.UI.Warnf("%s does not see the packages of %s\nwrite python instead", output.Escape(command[0]), f.name())
	}
	return nil
}

// exportSettings gives the installer its variables of -env. It notes those that it inherits, and those that it does not get.
func (r *Runner) exportSettings(p *preset.Preset) error {
	exported := map[string]string{}
	for _, name := range r.taskFlags.envText {
		if value, set := os.LookupEnv(name); set && !r.inheritsVariables() {
			exported[name] = value
		}
	}
	settings := envvar.InstallerSettings(os.Environ())
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		switch _, own := r.taskFlags.env[name]; {
		case own || !p.Reads(name):
		case !r.inheritsVariables() && filepath.IsAbs(name):
			p.Unsent = append(p.Unsent, name)
		case !r.inheritsVariables():
			r.setupFlags.missing = append(r.setupFlags.missing, name)
		case slices.ContainsFunc(envvar.InstallerPaths(name, os.Getenv(name)), func(path string) bool {
			_, err := os.Stat(path)
			return filepath.IsLocal(path) && err == nil // the installer runs in another directory
		}):
			exported[name] = os.Getenv(name)
			fallthrough
		default:
			r.setupFlags.settings = append(r.setupFlags.settings, name+" (inherited)="+settings[name])
		}
	}
	for _, name := range p.Variables {
		_, own := r.taskFlags.env[name]
		switch value, set := os.LookupEnv(name); {
		case own || !set:
		case !r.inheritsVariables():
			r.setupFlags.missing = append(r.setupFlags.missing, name)
		case envvar.Compared("$"+name) != nil: // a credential is inherited, and never stored
			exported[name] = value
			r.setupFlags.settings = append(r.setupFlags.settings, name+" (inherited)="+value)
		}
	}
	maps.Copy(exported, r.taskFlags.env)
	for _, name := range slices.Sorted(maps.Keys(exported)) {
		if envvar.IsForInstallers(name) || slices.Contains(p.Variables, name) {
			if err := p.Export(name, exported[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// code returns the code of a command that runs with the preset, if there is one.
func (f *setupFlags) code(command, with []string) journal.Command {
	return journal.Command{Args: command, With: slices.Concat(with, f.paths), Modules: slices.Concat(f.imported, f.sources),
		Env: slices.Clone(f.settings)}
}

// reportPreset reports where the packages come from.
func (r *Runner) reportPreset(p *preset.Preset) {
	hint := r.setupFlags.name() + " installs from " + output.Escape(p.List)
	if len(p.Unused) > 0 {
		hint += " (not from " + strings.Join(p.Unused, ", ") + ")"
	}
	if len(p.Parents) > 0 {
		hint += " with the settings of " + output.Escape(strings.Join(p.Parents, " and "))
	}
	for _, name := range p.Unsent {
		r.UI.Warnf("%s does not send %q to the installer\nif its settings choose packages, copy them to %s",
			r.setupFlags.name(), name, cmp.Or(output.Escape(r.setupFlags.conda), "this directory"))
	}
	if p.Stale {
		r.UI.Warnf("your uv does not confirm that %s is up to date, but its versions are installed\nrun: uv lock", output.Escape(p.List))
	}
	if len(p.Imported) > 0 {
		hint += "; your packages are not built, but imported from " + output.Escape(strings.Join(p.Imported, ", "))
	}
	if len(p.Unbuilt) > 0 {
		hint += "; these are only put on the import path, without their dynamic version or entry points: " +
			output.Escape(strings.Join(p.Unbuilt, ", "))
	}
	r.UI.Progressf("%s", hint)
	if r.uploadsFiles() {
		for _, name := range p.InPlace {
			r.UI.Warnf("%s does not send %q, so the nodes need it at that path\nto send it, give it a relative path in the project",
				r.setupFlags.name(), name)
		}
	}
}

// load reads the files of a preset. The installer may be among the paths of -with.
func (f *setupFlags) load(p *preset.Preset, with []string, local bool) (err error) {
	var installer string
	for _, path := range with {
		if info, err := os.Stat(path); err == nil && !info.IsDir() && filepath.Base(path) == p.Installer {
			installer = path
		}
	}
	if f.setup.Command, err = p.Command(installer, local); err != nil {
		return err
	}
	f.imported, f.sources = p.Imported, p.Sources
	left := int64(maxSetupBytes)
	for _, file := range p.Files {
		if file.From != "" {
			if file.Content, err = userfile.ReadFile(file.From, left+1); err != nil {
				return err
			}
			f.paths = append(f.paths, file.From)
		}
		if left -= int64(len(file.Content)); left < 0 {
			return sheaf.Invalid.Errorf("with %q, the installer's files exceed the limit of %d MiB", file.From, maxSetupBytes>>20).
				WithHint("serve large packages from an index")
		}
		f.setup.Files = append(f.setup.Files, file.Path)
		f.files = append(f.files, sheaf.JobFile{Path: file.Path, Data: append([]byte{}, file.Content...),
			Executable: installer != "" && file.From == installer})
	}
	return nil
}

// applySetup adds the preset to a job.
func (r *Runner) applySetup(job *sheaf.Job) {
	if f := &r.setupFlags; f.isSet() {
		job.Task.Setup, job.Task.Files = &f.setup, append(job.Task.Files, f.files...)
	}
	if dir, err := os.Getwd(); err == nil && len(r.setupFlags.imported) > 0 { // otherwise Python's own directory counts
		if dir = sheaf.EscapeTemplate(dir); job.Task.Workspace != nil {
			dir = "${" + workdir.Reference + "}"
		}
		env := map[string]string{preset.ProjectVariable: dir}
		maps.Copy(env, job.Task.Env)
		job.Task.Env = env
	}
}

// suggestSetup points out that the caller's environment does not reach other machines. Conda's base is active in most of its users' shells.
func (r *Runner) suggestSetup() {
	virtualEnv, conda := os.Getenv("VIRTUAL_ENV"), os.Getenv("CONDA_PREFIX")
	flag := "-python"
	if virtualEnv == "" {
		flag = "-conda environment.yml"
	}
	if r.taskFlags.on == localName || r.taskFlags.on == slurmName ||
		virtualEnv == "" && (conda == "" || os.Getenv("CONDA_DEFAULT_ENV") == "base") {
		return
	}
	active := output.Escape(cmp.Or(virtualEnv, conda))
	_, ownPath := r.taskFlags.env["PATH"]
	if !r.remoteFlags.sharedFS {
		r.UI.Notef("the active environment %s does not travel; to build it on the nodes, add %s", active, flag)
	} else if !ownPath && !slices.Contains(r.taskFlags.envText, "PATH") {
		r.UI.Notef("tasks do not use the active environment %s; add -env PATH if the nodes see it, or else %s", active, flag)
	}
}

// reportSetup explains why the tasks of a local run do not start yet.
func (r *Runner) reportSetup() { r.UI.Progressf("building the environment; later runs reuse it") }
