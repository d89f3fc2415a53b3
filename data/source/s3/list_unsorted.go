package s3

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/sheaf"
)

// maxSortedObjects is the maximum number of objects sorted in memory, where they take some 200 MB.
const maxSortedObjects = 1_000_000

// errUnsorted marks services that do not list keys in bytewise order as S3 does, such as Storj, NAVER Cloud and
// Amazon's directory buckets.
var errUnsorted = errors.New("the service lists its objects unsorted")

// listUnsorted lists a service that does not sort keys. It continues after the objects that were passed on before that turned out.
func (l *listing) listUnsorted() error {
	var all []objectInfo
	excluded := map[string]bool{} // one key is kept for each unwanted directory
	first, passed := "", 0
	for o, err := range l.objects() {
		switch {
		case err != nil:
			return l.wrapError(err)
		case o.key == first:
			return sheaf.Invalid.Errorf("list %s: the service repeats its listing from %q on", l.url(), first).
				WithField("source").WithHint("update the service: it ignores the continuation-token of S3's ListObjectsV2")
		case len(all) == maxSortedObjects:
			return sheaf.TooLarge.Errorf("list %s", l.url()).WithCause(errUnsorted).WithField("source").
				WithLimitf("%d objects", maxSortedObjects).WithHint("name a prefix with fewer objects, or several as inputs of their own")
		case first == "":
			first = o.key
		}
		if dir, skip := l.excludedParent(strings.TrimPrefix(o.key, l.s.prefix)); skip {
			if !excluded[dir] && l.s.prefix+dir+"/" > l.lastPassed {
				excluded[dir] = true
				all = append(all, objectInfo{key: l.s.prefix + dir + "/"})
			}
			continue
		}
		if o.key <= l.lastPassed {
			passed++
		} else {
			all = append(all, o)
		}
	}
	if passed != l.passed { // the others would be out of order
		l.s.unsorted.Store(true)
		return sheaf.Unavailable.New("list " + l.url()).WithCause(errUnsorted).WithField("source").
			WithHint("run the job again: this client now sorts the listings of that bucket")
	}
	byKey := func(a, b objectInfo) int { return strings.Compare(a.key, b.key) }
	slices.SortFunc(all, byKey)
	all = slices.CompactFunc(all, func(a, b objectInfo) bool { return a.key == b.key }) // replaced during the listing
	for l.page, l.complete = all, true; len(l.page) > 0 && l.ctx.Err() == nil; {
		if err := l.emit(min(pageKeys, len(l.page))); err != nil {
			return err
		}
	}
	return nil
}

// objects returns all objects in the service's order.
func (l *listing) objects() iter.Seq2[objectInfo, error] {
	return func(yield func(objectInfo, error) bool) {
		for p, err := range l.s.pages(l.ctx, minio.ListObjectsOptions{Prefix: l.prefix(), Recursive: true}) {
			if err != nil {
				yield(objectInfo{}, err)
				return
			}
			for _, o := range p.objects {
				if !yield(o, nil) {
					return
				}
			}
		}
	}
}

// isDir reports whether objects are under a key taken as a directory. It sends a request only if the buffered objects leave that open.
func (l *listing) isDir(key string) (bool, error) {
	i, _ := slices.BinarySearchFunc(l.page, key+"/", func(o objectInfo, dir string) int { return strings.Compare(o.key, dir) })
	if i < len(l.page) || l.complete {
		return i < len(l.page) && strings.HasPrefix(l.page[i].key, key+"/"), nil
	}
	return l.s.isDir(l.ctx, key)
}
