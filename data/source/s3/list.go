package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// List lists objects page by page, and several ranges of keys concurrently if there are many pages. S3 sorts by key, so "a-b"
// comes before "a/x", but a listing has the directory "a" before both. At the end of each page, List therefore checks
// which prefixes of the last key are directories.
func (s *bucketSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	l := &listing{s: s, ctx: ctx, scope: scope, yield: yield, root: s.prefix, probed: map[string]bool{}}
	if scope.Below != "" {
		if err := checkKey(scope.Below); err != nil {
			return err
		}
		l.root += scope.Below + "/"
	}
	if s.singleName != "" {
		if scope.Below != "" {
			return sheaf.NotFound.New("the source is one object, with nothing below it").WithField("source")
		}
		e, err := s.Stat(ctx, s.singleName)
		if err != nil {
			return err
		}
		return yield([]sheaf.Entry{e})
	}
	return l.run()
}

// Objects calls yield for each object below a prefix, even if its key is no path.
func (c *Client) Objects(ctx context.Context, prefix string, yield func(key, etag string, size int64)) error {
	s := &bucketSource{client: c, bucket: c.Bucket, prefix: prefix, unsorted: new(atomic.Bool)}
	s.unsorted.Store(c.express)
	return (&listing{s: s, ctx: ctx, root: prefix, yieldRaw: yield}).run()
}

// isDir reports whether objects are under a key taken as a directory.
func (s *bucketSource) isDir(ctx context.Context, key string) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first, found := <-s.client.ListObjects(ctx, s.bucket, minio.ListObjectsOptions{Prefix: key + "/", Recursive: true, MaxKeys: 1})
	if found && first.Err != nil {
		return false, s.wrapError("list "+key+"/", listPermission, first.Err)
	}
	return found, ctx.Err()
}

// listing is a listing in progress.
type listing struct {
	s     *bucketSource
	ctx   context.Context
	scope source.Scope
	yield func([]sheaf.Entry) error
	root  string // the directory of the wanted keys

	yieldRaw func(key, etag string, size int64) // if set, it replaces yield

	page       []objectInfo    // objects not passed to yield yet
	complete   bool            // no objects follow those of page
	lastKey    string          // the last key in page
	lastPath   string          // the last path listed
	probed     map[string]bool // prefixes of last that may be directories: true if they are, and were listed
	startAfter startAfterSupport

	passed     int    // how many objects were passed on, without those that the scope excludes
	lastPassed string // the key of the last one, with those
}

// prefix returns the beginning of the wanted keys.
func (l *listing) prefix() string {
	if l.scope.Below != "" || l.s.client.express { // a directory bucket takes only prefixes that end in a slash
		return l.root
	}
	return l.root + l.scope.Prefix
}

func (l *listing) run() error {
	err := errUnsorted
	if !l.s.unsorted.Load() {
		err = l.listOrdered()
	}
	if errors.Is(err, errUnsorted) {
		if l.startAfter != startAfterByDirectory { // that is probed in each listing
			l.s.unsorted.Store(true)
		}
		err = l.listUnsorted()
	}
	if err != nil {
		return err
	}
	if below := l.scope.Below; below != "" && l.lastPath == "" {
		return sheaf.NotFound.Errorf("there is no object under %q", below).WithField("source")
	}
	return l.ctx.Err()
}

// sequentialPages is the number of pages that are listed one after another. Dividing a listing pays off only if it is long.
const sequentialPages = 8

// listOrdered lists a service that sorts keys in bytewise order.
func (l *listing) listOrdered() error {
	more, err := l.listSequentially("", sequentialPages)
	if err == nil && more {
		err = l.listConcurrently()
	}
	if errors.Is(err, errNoStartAfter) {
		l.startAfter = startAfterIgnored
		_, err = l.listSequentially(l.lastKey, math.MaxInt)
	}
	if err != nil || l.ctx.Err() != nil {
		return cmp.Or(err, l.ctx.Err())
	}
	return l.emit(len(l.page))
}

// listSequentially lists the keys after the given one page by page, and at most the given number of pages. It reports whether
// others follow.
func (l *listing) listSequentially(after string, pages int) (more bool, err error) {
	for restart := true; restart; {
		restart = false
		started := false
		for p, err := range l.s.pages(l.ctx, minio.ListObjectsOptions{Prefix: l.prefix(), Recursive: true, StartAfter: after}) {
			if err != nil {
				return false, l.wrapError(err)
			}
			for !started && len(p.objects) > 0 && p.objects[0].key <= after { // the service ignores start-after, and would do so each time
				l.startAfter = startAfterIgnored
				p.objects = p.objects[1:]
			}
			if len(p.objects) == 0 {
				continue
			}
			started = true
			if p.truncated && l.startAfter == startAfterUnknown {
				if err := l.probeStartAfter(p.objects); err != nil {
					return false, err
				}
			}
			if err := l.addObjects(p.objects); err != nil {
				return false, err
			}
			if pages--; pages == 0 && p.truncated && l.startAfter == startAfterUnknown {
				l.probeWithRoot()
			}
			if !p.truncated || pages <= 0 && l.startAfter == startAfterBytewise {
				return p.truncated, nil
			}
			if dir, excluded := l.excludedPrefix(l.lastKey); excluded && l.startAfter == startAfterBytewise {
				after, restart = max(dir+lastRune, l.lastKey), true
				break
			}
		}
	}
	return false, nil
}

// wrapError adds the failed step and a remedy to a service's error.
func (l *listing) wrapError(err error) error {
	return l.s.wrapError("list "+l.url(), listPermission, err)
}

// addObjects adds objects to the page. It passes an object on once a full page follows it.
func (l *listing) addObjects(objects []objectInfo) error {
	for _, o := range objects {
		if o.key <= l.lastKey {
			return fmt.Errorf("%w: %q follows %q", errUnsorted, o.key, l.lastKey)
		}
		l.lastKey = o.key
	}
	l.page = append(l.page, objects...)
	for len(l.page) >= 2*pageKeys {
		if err := l.emit(pageKeys); err != nil {
			return err
		}
	}
	return nil
}

// lastRune sorts after every name.
const lastRune = "\U0010FFFF"

// excludedParent returns the highest parent directory of a path that the scope excludes.
func (l *listing) excludedParent(path string) (dir string, ok bool) {
	if l.scope.Descend == nil {
		return "", false
	}
	for i := len(l.scope.Below) + 1; i < len(path); i++ {
		if path[i] == '/' && !l.scope.Descend(path[:i]) {
			return path[:i], true
		}
	}
	return "", false
}

// excludedPrefix returns the highest directory above a key that the scope excludes, as the beginning of its keys.
func (l *listing) excludedPrefix(key string) (dir string, ok bool) {
	dir, ok = l.excludedParent(strings.TrimPrefix(key, l.s.prefix))
	return l.s.prefix + dir + "/", ok
}

// emit passes the first n objects of the page to yield, with the directories that belong among them.
func (l *listing) emit(n int) error {
	objects := l.page[:n]
	l.page = l.page[n:]
	for _, o := range objects {
		l.lastPassed = o.key
		if _, excluded := l.excludedParent(strings.TrimPrefix(o.key, l.s.prefix)); !excluded {
			l.passed++
		}
	}
	if l.yieldRaw != nil {
		for _, o := range objects {
			l.yieldRaw(o.key, o.etag, o.size)
		}
		return l.ctx.Err()
	}
	entries := make([]sheaf.Entry, 0, n+n/4)
	for i, o := range objects {
		path := strings.TrimPrefix(o.key, l.s.prefix)
		if o.key == l.root { // the directory marker of the root
			l.lastPath = cmp.Or(l.lastPath, l.scope.Below)
			continue
		}
		if strings.Contains("/"+path, "/"+workdir.StateDir+"/") { // it changes with each run that writes there
			continue
		}
		marker := strings.HasSuffix(path, "/")
		path = strings.TrimSuffix(path, "/")
		if err := checkKey(path); err != nil {
			dir, isExcluded := l.excludedParent(withValidNames(strings.TrimPrefix(o.key, l.s.prefix)))
			if !isExcluded {
				return err
			}
			if strings.Contains(dir, invalidName) {
				continue
			}
			path, marker = dir+"/"+invalidName, false // only its directory is listed
		}
		if i == n-1 && o.size == 0 && !marker && len(l.page) > 0 { // mergeMarkers cannot see the next page
			var err error
			if marker, err = l.isDir(o.key); err != nil {
				return err
			}
		}
		_, skip := l.excludedParent(path)
		entries = l.appendParents(entries, path, marker && !skip)
		if !marker && !skip {
			if o.etag == "" {
				return sheaf.Invalid.New(l.s.client.Location(o.key).String() + " has no ETag, which is needed to detect changes").
					WithField("source").WithHint("upload it again through the service, which adds one")
			}
			e := fileEntry(path, o.etag, o.size)
			e.Archived = o.archived
			entries = append(entries, e)
		}
		l.lastPath = path
	}
	if len(l.page) > 0 {
		var err error
		if entries, err = l.appendLateDirs(entries); err != nil {
			return err
		}
	}
	slices.SortFunc(entries, func(a, b sheaf.Entry) int { return strings.Compare(a.Path, b.Path) })
	entries, err := l.mergeMarkers(entries)
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(entries, source.BatchEntries) {
		if l.ctx.Err() != nil {
			return l.ctx.Err()
		}
		if err := l.yield(batch); err != nil {
			return err
		}
	}
	return nil
}

// invalidName stands for a name that no file can have.
const invalidName = "\x00"

func withValidNames(path string) string {
	names := strings.Split(path, "/")
	for i, name := range names {
		if checkKey(name) != nil {
			names[i] = invalidName
		}
	}
	return strings.Join(names, "/")
}

// mergeMarkers drops the empty objects that have the paths of directories: some tools mark those without a slash.
func (l *listing) mergeMarkers(sorted []sheaf.Entry) ([]sheaf.Entry, error) {
	merged := sorted[:0]
	for _, e := range sorted {
		last := len(merged) - 1
		switch {
		case last < 0 || merged[last].Path != e.Path:
			merged = append(merged, e)
		case e.Size+merged[last].Size > 0:
			bucket := strings.TrimSuffix(l.s.client.Location("").String(), "/")
			return nil, sheaf.Invalid.New("in " + bucket + ", " + e.Path + " is an object and has objects below it").
				WithField("source").WithHint("rename one: a path is a file or a directory")
		case e.Kind == sheaf.EntryDir:
			merged[last] = e
		}
	}
	return merged, nil
}

// appendParents adds the parent directories of path that are not listed yet, and path itself if includeSelf is set.
func (l *listing) appendParents(entries []sheaf.Entry, path string, includeSelf bool) []sheaf.Entry {
	for i := len(l.scope.Below) + 1; i <= len(path); i++ {
		if i < len(path) && path[i] != '/' || i == len(path) && !includeSelf {
			continue
		}
		dir := path[:i]
		if strings.HasPrefix(l.lastPath, dir) && (len(l.lastPath) > i && l.lastPath[i] == '/') {
			continue // the previous path has the same parent
		}
		if found, known := l.probed[dir]; known && found {
			continue
		}
		if i < len(path) {
			if _, skip := l.excludedParent(dir); skip {
				break
			}
		}
		entries = append(entries, sheaf.Entry{Path: dir, Kind: sheaf.EntryDir})
		if i == len(path) {
			l.probed[dir] = true // its content may follow later
		}
	}
	return entries
}

// appendLateDirs adds the directories that sort into this page but whose content comes in later pages.
func (l *listing) appendLateDirs(entries []sheaf.Entry) ([]sheaf.Entry, error) {
	candidates := map[string]bool{}
	for i := len(l.scope.Below) + 1; i < len(l.lastPath); i++ {
		dir := l.lastPath[:i]
		if l.lastPath[i] >= '/' || dir[i-1] == '/' {
			continue
		}
		found, known := l.probed[dir]
		if !known {
			if _, skip := l.excludedParent(dir); skip {
				break
			}
			var err error
			if found, err = l.isDir(l.s.prefix + dir); err != nil {
				return nil, err
			}
			if found {
				entries = append(entries, sheaf.Entry{Path: dir, Kind: sheaf.EntryDir})
			}
		}
		candidates[dir] = found
	}
	for dir, found := range l.probed {
		// Keep a listed directory until its content has passed.
		if found && l.lastPath < dir+"/"+lastRune {
			candidates[dir] = true
		}
	}
	l.probed = candidates
	return entries, nil
}

// url returns what is listed, for people.
func (l *listing) url() string { return l.s.client.Location(l.root).String() }
