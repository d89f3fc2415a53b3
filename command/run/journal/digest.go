package journal

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// Digest returns a digest of the files of With, the scripts below the working directory and Env, and one of each. It is for a caller
// that keeps its own record of items.
func Digest(c Command) (all []byte, each map[string]uint64) {
	p := newPaths(c, "/")
	each = map[string]uint64{}
	for path := range p.walkProject(c.Modules) {
		if isScript(path) && !strings.HasSuffix(path, "/func_code.py") { // joblib.Memory writes that copy of a function to its cache
			files := statFile(path)
			each[path] = files.read(stamp{}, true).Content
		}
	}
	for _, path := range c.With {
		files := statFiles([]string{p.clean(path)}, true)
		each[p.clean(path)] = files.read(stamp{}, false).Content
	}
	var sum uint64
	for _, path := range slices.Sorted(maps.Keys(each)) {
		sum = mix(sum, each[path])
	}
	for _, assignment := range c.Env {
		name, _, _ := strings.Cut(assignment, "=")
		each["$"+name] = xxh3.HashString(assignment)
		sum = mix(sum, each["$"+name])
	}
	return binary.BigEndian.AppendUint64(nil, sum), each
}
