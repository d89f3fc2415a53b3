package software

import (
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/envvar"
)

// libraryPaths are the variables through which the caller's libraries would replace those of an environment. Python, R and Perl take
// an empty one for unset.
var libraryPaths = []string{"PERL5LIB", "PYTHONHOME", "PYTHONPATH", "R_LIBS", "R_LIBS_USER"}

// hideLibraryPaths keeps those that -env does not name from the tasks, and from the installer: pip skips the packages that it finds
// there. Variables that are not set leave the job as it is, and so its identity.
func (e *Environment) hideLibraryPaths(c Choice, p *Preset) {
	for _, name := range libraryPaths {
		if _, named := c.Env[name]; c.Inherits && !named && !slices.Contains(c.Forwards, name) && os.Getenv(name) != "" {
			e.hidden = append(e.hidden, name)
			p.script = "unset " + name + "\n" + p.script
		}
	}
}

// exportVariables gives the installer its variables of -env. It notes those that it inherits, and those that it does not get.
func (e *Environment) exportVariables(c Choice, p *Preset) error {
	exported := map[string]string{}
	if c.ComparesSettings {
		e.noteInherited(c, p, exported)
	} else {
		e.noteUnsent(c, p)
		for _, name := range c.Forwards {
			if value, set := os.LookupEnv(name); set {
				exported[name] = value
			}
		}
	}
	maps.Copy(exported, c.Env)
	for _, name := range slices.Sorted(maps.Keys(exported)) {
		if !envvar.IsForInstallers(name) && !slices.Contains(p.Variables, name) {
			continue
		}
		if err := p.Export(name, exported[name]); err != nil {
			return err
		}
	}
	return nil
}

// noteInherited makes the caller's settings of the installer part of the code. It adds those to exported that the setup must spell out.
func (e *Environment) noteInherited(c Choice, p *Preset, exported map[string]string) {
	for name, digest := range callerSettings(c, p) {
		if slices.ContainsFunc(envvar.InstallerPaths(name, os.Getenv(name)), existsHere) { // the installer runs in another directory
			exported[name] = os.Getenv(name)
		}
		e.settings = append(e.settings, name+" (inherited)="+digest)
	}
	for name, value := range callerVariables(c, p) {
		// The installer inherits these. Exporting one would write its value into the job and the journal.
		if envvar.IsCredential(name) || envvar.IsVolatile(name) {
			continue
		}
		exported[name] = value
		e.settings = append(e.settings, name+" (inherited)="+value)
	}
}

// noteUnsent notes the caller's settings that an installer on another machine does not get.
func (e *Environment) noteUnsent(c Choice, p *Preset) {
	for name := range callerSettings(c, p) {
		if filepath.IsAbs(name) { // a file of settings
			p.Unsent = append(p.Unsent, name)
		} else {
			e.Unsent = append(e.Unsent, name)
		}
	}
	for name := range callerVariables(c, p) {
		e.Unsent = append(e.Unsent, name)
	}
}

// callerSettings returns the variables and files with settings that the installer reads, each with a digest. -env overrides them.
func callerSettings(c Choice, p *Preset) iter.Seq2[string, string] {
	return func(yield func(name, digest string) bool) {
		settings := envvar.InstallerSettings(os.Environ())
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			if _, overridden := c.Env[name]; overridden || !p.Reads(name) {
				continue
			}
			if !yield(name, settings[name]) {
				return
			}
		}
	}
}

// callerVariables returns the caller's variables that the preset's files refer to. -env overrides them.
func callerVariables(c Choice, p *Preset) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for _, name := range p.Variables {
			_, overridden := c.Env[name]
			value, set := os.LookupEnv(name)
			if overridden || !set {
				continue
			}
			if !yield(name, value) {
				return
			}
		}
	}
}

// existsHere reports whether a path exists, and is below the working directory.
func existsHere(path string) bool {
	_, err := os.Stat(path)
	return err == nil && filepath.IsLocal(path)
}
