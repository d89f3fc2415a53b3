package journal

import (
	"encoding/binary"
	"maps"
	"slices"
)

// CodeDigest returns a digest of the files that are code, for a caller that keeps its own record of finished items.
func CodeDigest(code Code) []byte {
	roles := findCode(code, Plan{}, false).roles
	var sum uint64
	for _, path := range slices.Sorted(maps.Keys(roles)) {
		files := statFiles([]string{path}, roles[path] == roleWith)
		sum = mix(sum, files.read(stamp{}, roles[path] == roleSource || roles[path] == roleProgram).Content)
	}
	return binary.BigEndian.AppendUint64(nil, sum)
}
