package uptodate

import (
	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// Bucket has the objects below -o, as they were listed before Start or uploaded since.
type Bucket interface {
	URL(name string) string
	// Version returns a hash of the ETag and the size of an object, or 0 if there is none.
	Version(name string) uint64
	// IsItem reports whether an object is one of the items.
	IsItem(name string) bool
	// Delete deletes the objects that still have their version, and returns the others, with the first error.
	Delete(names []string) (kept []string, err error)
}

// outputObjects is the outputStore of a bucket.
type outputObjects struct{ bucket Bucket }

func (b outputObjects) label(name string) string { return b.bucket.URL(name) }

func (b outputObjects) version(name string) uint64 { return b.bucket.Version(name) }

func (b outputObjects) isItem(name string) bool { return b.bucket.IsItem(name) }

// isFromRuns is always true: the times of the service cannot be compared with those of this machine.
func (outputObjects) isFromRuns(string, []journal.Period) bool { return true }

func (b outputObjects) remove(names []string) (kept []string, err error) {
	return b.bucket.Delete(names)
}

func (b outputObjects) stat(names []string, _ deps.View) stamp.Set {
	var sum uint64
	for _, name := range names {
		if version := b.version(name); version != 0 {
			sum = deps.Mix(sum, xxh3.HashString(name), version)
		}
	}
	return stamp.Versioned(sum)
}
