package split

import (
	"context"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/pysite"
	"github.com/sheaf-run/agent/internal/scriptscan"
)

var (
	pythonProgram = regexp.MustCompile(`(^|/)python[0-9.]*$`)
	// modulePath matches the directories in PYTHONPATH=/a:/b and sys.path.insert(0, "/a").
	modulePath = regexp.MustCompile(`(?:PYTHONPATH=|sys\.path\.\w+\((?:\d+,\s*)?)(?:"([^"\n]*)"|'([^'\n]*)'|([^\s;]+))`)
)

// addModulePath adds the directories that a script puts on Python's search path. If the script is a link, Python searches
// beside its target.
func (p *programScanner) addModulePath(s script) {
	if target, err := filepath.EvalSymlinks(s.path); err == nil && s.path != "" {
		p.addModuleDir(path.Dir(target))
	}
	for _, m := range modulePath.FindAllStringSubmatch(s.content, -1) {
		for _, dir := range absoluteDirs(m[1] + m[2] + m[3]) {
			p.addModuleDir(path.Clean(dir))
		}
	}
}

// noteEditableDirs notes the editable installs of each Python that a script of a local run calls.
func (p *programScanner) noteEditableDirs(s script) {
	if p.sources.TaskEnv == nil {
		return
	}
	getenv := func(name string) string {
		value, _ := p.lookupEnv(name)
		return value
	}
	for _, word := range slices.Compact(slices.Sorted(slices.Values(s.words))) {
		if pythonProgram.MatchString(word) {
			for _, dir := range append(pysite.EnvironmentDirs(p.resolve(word)), pysite.UserDirs(getenv)...) {
				p.checked[dir] = true
				p.noteDir(dir)
			}
		}
	}
}

// addImports hashes the Python modules that a script in dir imports from there, from the PYTHONPATH, or from the directory of
// another script. Installed packages are not searched.
func (p *programScanner) addImports(ctx context.Context, dir, script string) error {
	for _, i := range scriptscan.Imports(script) {
		if err := p.addModule(ctx, i.Roots(dir, p.moduleDirs...), i.Module); err != nil {
			return err
		}
	}
	return nil
}

// addModule hashes a module and the packages above it, below any of the roots.
func (p *programScanner) addModule(ctx context.Context, roots []string, module string) error {
	for _, dir := range roots {
		for name := range strings.FieldsFuncSeq(module, func(r rune) bool { return r == '.' }) {
			dir = path.Join(dir, name)
			for _, file := range scriptscan.ModuleFiles(dir) {
				if err := p.add(ctx, file, roleProgram); err != nil {
					return err
				}
			}
			if err := p.add(ctx, dir, roleUnknown); err != nil {
				return err
			}
			if !p.checked[dir] {
				break
			}
		}
	}
	return nil
}
