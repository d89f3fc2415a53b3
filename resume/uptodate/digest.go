package uptodate

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Digest returns a digest of the files of With, the scripts below the working directory and Env, and one of each. It is for a caller
// that keeps its own record of items.
func Digest(c Command) (all []byte, each map[string]uint64) {
	p := runpath.New(c.Ignore, c.OutDir, "/")
	each = map[string]uint64{}
	for path := range untraced.WalkProject(p, c.Modules) {
		// joblib.Memory writes a copy of a function to func_code.py in its cache.
		if runpath.IsScript(path) && !strings.HasSuffix(path, "/func_code.py") {
			files := stamp.StatFile(path)
			each[path] = files.Read(stamp.Stamp{}, true).Content
		}
	}
	for _, path := range c.With {
		files := stamp.Stat([]string{p.Clean(path)}, true)
		each[p.Clean(path)] = files.ReadAsEarlier(stamp.Stamp{}).Content
	}
	var sum uint64
	for _, path := range slices.Sorted(maps.Keys(each)) {
		sum = deps.Mix(sum, each[path])
	}
	for _, assignment := range c.Env {
		name, _, _ := strings.Cut(assignment, "=")
		each["$"+name] = xxh3.HashString(assignment)
		sum = deps.Mix(sum, each["$"+name])
	}
	return binary.BigEndian.AppendUint64(nil, sum), each
}
