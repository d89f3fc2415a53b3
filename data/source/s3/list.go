package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// List lists objects page by page, and several ranges of keys at once if there are many pages. S3 sorts by key, so "a-b"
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
	if s.only != "" {
		if scope.Below != "" {
			return sheaf.NotFound.New("the source is one object, with nothing below it").WithField("source")
		}
		e, err := s.Stat(ctx, s.only)
		if err != nil {
			return err
		}
		return yield([]sheaf.Entry{e})
	}
	return l.run()
}

// holds reports whether objects lie below a key taken as a directory.
func (s *bucketSource) holds(ctx context.Context, key string) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first, found := <-s.client.ListObjects(ctx, s.bucket, minio.ListObjectsOptions{Prefix: key + "/", Recursive: true, MaxKeys: 1})
	if found && first.Err != nil {
		return false, s.failed("list "+key+"/", mayList, first.Err)
	}
	return found, ctx.Err()
}

// listing is a listing in progress.
type listing struct {
	s     *bucketSource
	ctx   context.Context
	scope source.Scope
	yield func([]sheaf.Entry) error
	root  string // prefix of the wanted keys

	page    []found         // objects not passed to yield yet
	whole   bool            // no objects follow those of page
	key     string          // the last key in page
	last    string          // the last path listed
	probed  map[string]bool // prefixes of last that may be directories: true if they are, and were listed
	through bool            // the service ignores start-after, so unwanted directories cannot be skipped
}

func (l *listing) run() error {
	err := errUnsorted
	if !l.s.unsorted.Load() {
		err = l.ordered()
	}
	if errors.Is(err, errUnsorted) {
		l.s.unsorted.Store(true)
		if l.last != "" { // yield already got some entries
			return sheaf.Unavailable.New("list s3://" + l.s.bucket + "/" + l.root).WithCause(err).WithField("source").
				WithHint("run the job again: this client now sorts the listings of that bucket")
		}
		err = l.sorted()
	}
	if err != nil {
		return err
	}
	if below := l.scope.Below; below != "" && l.last == "" {
		return sheaf.NotFound.Errorf("no object lies below %q", below).WithField("source")
	}
	return l.ctx.Err()
}

// firstPages is the number of pages that are listed one after another. Dividing a listing pays off only if it is long.
const firstPages = 8

// ordered lists a service that sorts keys in bytewise order.
func (l *listing) ordered() error {
	more, err := l.oneByOne("", firstPages)
	if err == nil && more {
		err = l.together()
	}
	if errors.Is(err, errNoStart) {
		l.through = true
		_, err = l.oneByOne(l.key, math.MaxInt)
	}
	if err != nil || l.ctx.Err() != nil {
		return cmp.Or(err, l.ctx.Err())
	}
	return l.hand(len(l.page))
}

// oneByOne lists the keys after the given one page by page, and at most the given number of pages. It reports whether
// others follow.
func (l *listing) oneByOne(after string, pages int) (more bool, err error) {
	for again := true; again; {
		again = false
		begun := false
		for p, err := range l.s.pages(l.ctx, minio.ListObjectsOptions{Prefix: l.root, Recursive: true, StartAfter: after}) {
			if err != nil {
				return false, l.fault(err)
			}
			for !begun && len(p.found) > 0 && p.found[0].key <= after { // the service ignores start-after, and would do so each time
				l.through = true
				p.found = p.found[1:]
			}
			if len(p.found) == 0 {
				continue
			}
			begun = true
			if err := l.take(p.found); err != nil {
				return false, err
			}
			if pages--; !p.more || pages <= 0 && !l.through {
				return p.more, nil
			}
			if dir, unwanted := l.excluded(l.key); unwanted && !l.through {
				after, again = max(dir+lastRune, l.key), true
				break
			}
		}
	}
	return false, nil
}

// fault adds the failed step and a remedy to a service's error.
func (l *listing) fault(err error) error {
	return l.s.failed("list s3://"+l.s.bucket+"/"+l.root, mayList, err)
}

// take adds objects to the page. It passes an object on once a full page follows it.
func (l *listing) take(objects []found) error {
	for _, o := range objects {
		if o.key <= l.key {
			return fmt.Errorf("%w: %q follows %q", errUnsorted, o.key, l.key)
		}
		l.key = o.key
	}
	l.page = append(l.page, objects...)
	for len(l.page) >= 2*pageKeys {
		if err := l.hand(pageKeys); err != nil {
			return err
		}
	}
	return nil
}

// lastRune sorts after every name.
const lastRune = "\U0010FFFF"

// unwanted returns the highest parent directory of a path that the scope excludes.
func (l *listing) unwanted(path string) (dir string, yes bool) {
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

// excluded returns the highest directory above a key that the scope excludes, as the beginning of its keys.
func (l *listing) excluded(key string) (dir string, yes bool) {
	dir, yes = l.unwanted(strings.TrimPrefix(key, l.s.prefix))
	return l.s.prefix + dir + "/", yes
}

// hand passes the first n objects of the page to yield, with the directories that belong among them.
func (l *listing) hand(n int) error {
	objects := l.page[:n]
	l.page = l.page[n:]
	entries := make([]sheaf.Entry, 0, n+n/4)
	for _, o := range objects {
		path := strings.TrimPrefix(o.key, l.s.prefix)
		if o.key == l.root { // the directory marker of the root
			l.last = cmp.Or(l.last, l.scope.Below)
			continue
		}
		marker := strings.HasSuffix(path, "/")
		path = strings.TrimSuffix(path, "/")
		if err := checkKey(path); err != nil {
			return err
		}
		_, skip := l.unwanted(path)
		entries = l.dirs(entries, path, marker && !skip)
		if !marker && !skip {
			if o.etag == "" {
				return sheaf.Invalid.New("in s3://" + l.s.bucket + ", " + o.key + " has no ETag, which is needed to notice changes").
					WithField("source").WithHint("upload it again through the service, which adds one")
			}
			e := fileEntry(path, o.etag, o.size)
			e.Archived = o.archived
			entries = append(entries, e)
		}
		l.last = path
	}
	if len(l.page) > 0 {
		var err error
		if entries, err = l.ahead(entries); err != nil {
			return err
		}
	}
	slices.SortFunc(entries, func(a, b sheaf.Entry) int { return strings.Compare(a.Path, b.Path) })
	for i := 1; i < len(entries); i++ {
		if entries[i].Path == entries[i-1].Path {
			return sheaf.Invalid.New("in s3://" + l.s.bucket + ", " + entries[i].Path + " is an object and has objects below it").
				WithField("source").WithHint("rename one: a path is a file or a directory")
		}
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

// dirs adds the parent directories of path that are not listed yet, and path itself if itself is true.
func (l *listing) dirs(entries []sheaf.Entry, path string, itself bool) []sheaf.Entry {
	for i := len(l.scope.Below) + 1; i <= len(path); i++ {
		if i < len(path) && path[i] != '/' || i == len(path) && !itself {
			continue
		}
		dir := path[:i]
		if strings.HasPrefix(l.last, dir) && (len(l.last) > i && l.last[i] == '/') {
			continue // the previous path has the same parent
		}
		if found, known := l.probed[dir]; known && found {
			continue
		}
		if i < len(path) {
			if _, skip := l.unwanted(dir); skip {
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

// ahead adds the directories that sort into this page but whose content comes in later pages.
func (l *listing) ahead(entries []sheaf.Entry) ([]sheaf.Entry, error) {
	candidates := map[string]bool{}
	for i := len(l.scope.Below) + 1; i < len(l.last); i++ {
		dir := l.last[:i]
		if l.last[i] >= '/' || dir[i-1] == '/' {
			continue
		}
		found, known := l.probed[dir]
		if !known {
			if _, skip := l.unwanted(dir); skip {
				break
			}
			var err error
			if found, err = l.holds(l.s.prefix + dir); err != nil {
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
		if found && l.last < dir+"/"+lastRune {
			candidates[dir] = true
		}
	}
	l.probed = candidates
	return entries, nil
}
