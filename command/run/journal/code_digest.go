package journal

import (
	"encoding/binary"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// joblibCopy matches the copy of a function that joblib.Memory writes to its cache, and never runs.
var joblibCopy = regexp.MustCompile(`(^|/)joblib/.+/func_code\.py$`)

// CodeDigest returns a digest of all files that are code and of Env, and one of each, for a caller that keeps its own record of items.
func CodeDigest(code Code) (all []byte, each map[string]uint64) {
	roles := findCode(code, Plan{}, false).roles
	each = make(map[string]uint64, len(roles))
	var sum uint64
	for _, path := range slices.Sorted(maps.Keys(roles)) {
		if roles[path] == roleSource && joblibCopy.MatchString(filepath.ToSlash(path)) {
			continue
		}
		files := statFiles([]string{path}, roles[path] == roleWith)
		each[path] = files.read(stamp{}, roles[path] == roleSource || roles[path] == roleProgram).Content
		sum = mix(sum, each[path])
	}
	for _, assignment := range code.Env {
		name, _, _ := strings.Cut(assignment, "=")
		each["$"+name] = xxh3.HashString(assignment)
		sum = mix(sum, each["$"+name])
	}
	return binary.BigEndian.AppendUint64(nil, sum), each
}
