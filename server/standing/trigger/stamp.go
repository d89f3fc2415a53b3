package trigger

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/sheaf-run/agent/server/state"
)

// From level 4 on, the digest of an input is followed by a stamp, if the client that listed the input sends one. A stamp that only
// appears or disappears is no change: otherwise an upgrade would start every job.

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
		case len(old) == sha256.Size && len(d.Digest) > sha256.Size && bytes.HasPrefix(d.Digest, old):
			if !bytes.HasPrefix(j.firstStamped[d.Input], old) {
				j.firstStamped[d.Input] = d.Digest
			}
			old = j.firstStamped[d.Input]
		case len(old) > sha256.Size && len(d.Digest) == sha256.Size:
			old = old[:sha256.Size]
		}
		changed = changed || !bytes.Equal(old, d.Digest)
	}
	return changed
}
