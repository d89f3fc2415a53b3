package journal

import (
	"encoding/binary"
	"maps"
	"slices"
)

// CodeDigest returns a digest of all files that are code, and one of each, for a caller that keeps its own record of finished items.
func CodeDigest(code Code) (all []byte, each map[string]uint64) {
	roles := findCode(code, Plan{}, false).roles
	each = make(map[string]uint64, len(roles))
	var sum uint64
	for _, path := range slices.Sorted(maps.Keys(roles)) {
		files := statFiles([]string{path}, roles[path] == roleWith)
		each[path] = files.read(stamp{}, roles[path] == roleSource || roles[path] == roleProgram).Content
		sum = mix(sum, each[path])
	}
	return binary.BigEndian.AppendUint64(nil, sum), each
}
