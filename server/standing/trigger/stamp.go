package trigger

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/sheaf-run/agent/server/state"
)

// From level 4 on, the digest of an input is followed by a stamp, if the client that listed the input sends one. A stamp that only
// appears or disappears is no change: otherwise an upgrade would start every job. One of another length has another form, and counts as
// missing.

// differs reports whether data differ from those of the latest start. If that start had no stamp, the first stamp that this leader
// sees takes its place.
func (j *Job) differs(before, data []state.InputDigest) bool {
	changed := false
	for _, d := range data {
		i := slices.IndexFunc(before, func(old state.InputDigest) bool { return old.Input == d.Input })
		if i < 0 {
			return true
		}
		old := before[i].Digest
		switch {
		case len(old) == len(d.Digest), min(len(old), len(d.Digest)) < sha256.Size, !bytes.HasPrefix(d.Digest, old[:sha256.Size]):
		case len(d.Digest) == sha256.Size:
			old = old[:sha256.Size]
		default:
			if first := j.firstStamped[d.Input]; len(first) != len(d.Digest) || !bytes.HasPrefix(first, old[:sha256.Size]) {
				j.firstStamped[d.Input] = d.Digest
			}
			old = j.firstStamped[d.Input]
		}
		changed = changed || !bytes.Equal(old, d.Digest)
	}
	return changed
}
