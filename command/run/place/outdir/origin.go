package outdir

import (
	"os"
	"path/filepath"
	"strings"
)

// A user may rename or copy a project between a kill and the run that cleans up after it. The names in the mirror and the paths of the
// items are then those of the former place.

// originName is the file in a staging directory with the path at which it was created. Releases up to 0.5.0 do not write it.
const originName = "origin"

func writeOrigin(staging string) error {
	return os.WriteFile(join(staging, originName), []byte(staging), 0o666)
}

// readOrigin returns the path at which a staging directory was created, or else its present one.
func readOrigin(staging string) string {
	content, _ := os.ReadFile(join(staging, originName)) // without it, the files of a moved run are kept like those above {out}
	if origin := filepath.Clean(string(content)); filepath.IsAbs(origin) && filepath.Base(origin) == filepath.Base(staging) {
		return origin
	}
	return staging
}

// relocation is the move of a directory with all that is below it. The zero value moves nothing.
type relocation struct{ from, to string }

// findRelocation returns the move that has changed one path into another: that of their beginnings, up to the last name that differs.
func findRelocation(from, to string) relocation {
	for from != to && filepath.Base(from) == filepath.Base(to) && from != filepath.Dir(from) {
		from, to = filepath.Dir(from), filepath.Dir(to)
	}
	if from == to {
		return relocation{}
	}
	return relocation{from, to}
}

// apply corrects the paths of files.
func (r relocation) apply(files []FoundFile) {
	if r.from == "" {
		return
	}
	for i, f := range files {
		if name, ok := below(r.from, f.path); ok {
			files[i].path = filepath.Join(r.to, name)
		}
	}
}

// newRecoverer returns the rescuer for the staging directory of a dead run.
func newRecoverer(staging string) *rescuer {
	origin := readOrigin(staging)
	r := &rescuer{staging: staging, mirror: newMirror(staging), moved: findRelocation(origin, staging)}
	r.tasks = staging + strings.TrimPrefix(newMirror(origin).tasks, origin)
	return r
}
