package trace

import (
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/sheaf/toolpath"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// noteEnvironment makes the environment of a program count, if it is in an ignored directory. uv and Poetry keep theirs in a cache.
func (r *recorder) noteEnvironment(program string) {
	bin := filepath.Dir(program)
	if filepath.Base(bin) != "bin" {
		return
	}
	budget := maxLinks
	for _, dir := range []string{filepath.Dir(bin), r.resolveDir(filepath.Dir(bin), &budget)} {
		if r.checkedEnvironments[dir] {
			continue
		}
		r.checkedEnvironments[dir] = true
		if !r.scope.Counts(dir+"/lib", 0) && r.isEnvironment(dir) {
			r.environments = append(r.environments, dir)
			r.scope.Roots = append(slices.Clip(r.scope.Roots), dir)
		}
	}
}

func (r *recorder) isEnvironment(dir string) bool {
	return slices.ContainsFunc(toolpath.EnvironmentMarker.Names(), func(name string) bool { return r.kindAt(dir+"/"+name) != deps.Absent })
}

// markEnvironments marks the accesses that count because of noteEnvironment. It drops those of an environment that was temporary.
func (r *recorder) markEnvironments(accesses map[string]deps.Access) {
	for _, dir := range r.environments {
		remains := r.isEnvironment(dir)
		for path, a := range accesses {
			switch {
			case !subpath.Within(path, dir):
			case remains:
				a.Use |= deps.InEnvironment
				accesses[path] = a
			default:
				delete(accesses, path)
			}
		}
	}
}
