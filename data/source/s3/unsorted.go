package s3

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/sheaf"
)

// maxSorted is the most objects sorted in memory, where they take some 200 MB.
const maxSorted = 1_000_000

// errUnsorted marks services that do not list keys in bytewise order as S3 does, such as Storj, NAVER Cloud and
// Amazon's directory buckets.
var errUnsorted = errors.New("the service lists its objects unsorted")

// sorted lists a service that does not sort keys.
func (l *listing) sorted() error {
	var all []found
	unwanted := map[string]bool{} // one key is kept for each unwanted directory
	first := ""
	for o, err := range l.objects() {
		switch {
		case err != nil:
			return l.fault(err)
		case o.key == first:
			return sheaf.Invalid.Errorf("list s3://%s/%s: the service repeats its listing from %q on", l.s.bucket, l.root, first).
				WithField("source").WithHint("update the service: it ignores the continuation-token of S3's ListObjectsV2")
		case len(all) == maxSorted:
			return sheaf.TooLarge.Errorf("list s3://%s/%s", l.s.bucket, l.root).WithCause(errUnsorted).WithField("source").
				WithLimitf("%d objects", maxSorted).WithHint("name a prefix with fewer objects, or several as inputs of their own")
		case first == "":
			first = o.key
		}
		if dir, skip := l.unwanted(strings.TrimPrefix(o.key, l.s.prefix)); skip {
			if !unwanted[dir] {
				unwanted[dir] = true
				all = append(all, found{key: l.s.prefix + dir + "/"})
			}
			continue
		}
		all = append(all, o)
	}
	byKey := func(a, b found) int { return strings.Compare(a.key, b.key) }
	slices.SortFunc(all, byKey)
	all = slices.CompactFunc(all, func(a, b found) bool { return a.key == b.key }) // replaced during the listing
	for l.page, l.whole = all, true; len(l.page) > 0 && l.ctx.Err() == nil; {
		if err := l.hand(min(pageKeys, len(l.page))); err != nil {
			return err
		}
	}
	return nil
}

// objects returns all objects in the service's order.
func (l *listing) objects() iter.Seq2[found, error] {
	return func(yield func(found, error) bool) {
		for p, err := range l.s.pages(l.ctx, minio.ListObjectsOptions{Prefix: l.root, Recursive: true}) {
			if err != nil {
				yield(found{}, err)
				return
			}
			for _, o := range p.found {
				if !yield(o, nil) {
					return
				}
			}
		}
	}
}

// holds reports whether objects lie below a key taken as a directory. It asks the service only if the objects that
// follow do not say.
func (l *listing) holds(key string) (bool, error) {
	i, _ := slices.BinarySearchFunc(l.page, key+"/", func(o found, dir string) int { return strings.Compare(o.key, dir) })
	if i < len(l.page) || l.whole {
		return i < len(l.page) && strings.HasPrefix(l.page[i].key, key+"/"), nil
	}
	return l.s.holds(l.ctx, key)
}
