package journal

import (
	"encoding/binary"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
)

// joblibCopy matches the copy of a function that joblib.Memory writes to its cache, and never runs.
var joblibCopy = regexp.MustCompile(`(^|/)joblib/.+/func_code\.py$`)

// CodeDigest returns a digest of all files that are code, and one of each, for a caller that keeps its own record of finished items.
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
	return binary.BigEndian.AppendUint64(nil, sum), each
}
