package shard

import "math"

// The path of an atom alone decides whether a stable batch ends after it. Adding or removing an atom therefore
// changes only its own batch and at most one neighbor. In return, the sizes vary like the gaps between random marks.

// maxStableFactor is the maximum size of a stable batch, as a multiple of the average. Only one batch in three thousand
// would be longer, and the limit prevents stragglers.
const maxStableFactor = 8

// endsBatch reports whether a datum with this hash is the last of its batch. On average, every average-th datum
// ends one.
func endsBatch(hash uint64, average int) bool { return hash <= math.MaxUint64/uint64(average) }

// pathHash is FNV-1a over a path, continued from seed, with the finalizer of Murmur3 so that all bits count. It must
// never change, since the cuts of later runs depend on it.
func pathHash(seed uint64, path string) uint64 {
	h := seed ^ 14695981039346656037
	for i := range len(path) {
		h = (h ^ uint64(path[i])) * 1099511628211
	}
	h = (h ^ h>>33) * 0xff51afd7ed558ccd
	h = (h ^ h>>33) * 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}
