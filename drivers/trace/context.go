package trace

import (
	"path/filepath"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// context is what stays the same for the requests of a worker.
type context struct {
	disk
	run          *run
	scope        *deps.Scope
	kind         Kind
	oldDir       string
	searchDirs   []string // of Settings.Path
	aroundCopies []string // on copies, the directories of Settings.Own, which have those
	openFiles    func() map[string]bool

	withSystem, withConnections, hasLoader, byTime bool // see Settings
}

func newContext(r *run, s Settings) (context, error) {
	d, err := openDisk(s)
	c := context{disk: d, run: r, scope: newScope(s), kind: s.Kind, oldDir: s.OldDir,
		hasLoader: s.HasLoader, withSystem: s.System, withConnections: s.Connections, byTime: s.ByTime}
	for _, dir := range filepath.SplitList(s.Path) {
		c.searchDirs = append(c.searchDirs, filepath.Clean(dir))
	}
	if s.Kind == OnCopies {
		c.aroundCopies, c.scope.Own = c.scope.Own, nil
	}
	return c, err
}

func newScope(s Settings) *deps.Scope {
	scope := &deps.Scope{Dir: resolveLinks(s.Dir), Home: resolveLinks(s.Home), Temp: resolveLinks(s.Temp)}
	switch private := resolveLinks(s.Private); {
	case s.Kind == OnCopies:
		scope.Roots = []string{private}
	case private != "":
		scope.Own = []string{private}
	}
	scope.Roots, scope.Own = append(scope.Roots, resolveAll(s.Roots)...), append(scope.Own, resolveAll(s.Own)...)
	return scope
}

// resolveLinks leaves a path as it is if it does not exist here.
func resolveLinks(path string) string {
	if resolved, err := hostpath.EvalLinks(path); err == nil && path != "" {
		return resolved
	}
	return path
}

func resolveAll(paths []string) (resolved []string) {
	for _, path := range paths {
		resolved = append(resolved, resolveLinks(path))
	}
	return resolved
}
