// Package cache stores fetched files by their content, so that all executions of a node share them. It owns its
// directory. Concurrent requests for the same content fetch it once. When the cache exceeds its limit, it evicts the
// least recently used files, but never those in use.
//
// A file becomes available only when it is complete and has the expected size. The cache does not sync files: after a
// crash of the machine it deletes files of the wrong size, and they are fetched again.
package cache

import (
	"cmp"
	"container/list"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Key identifies a content: by its source and its identity there, or by its digest alone.
type Key struct {
	Source   string // "" if Identity is a digest
	Identity string
	Size     int64  // bytes; [UnknownSize] until fetched
	Origin   string // of sheaf.Origin; not part of the identity

	// Attributes that tasks see. The same content is fetched once, and copied for each combination.
	Modified int64 // ns since 1970; 0 is the time of the fetch
	Exec     bool  // executable
}

// UnknownSize is the size of a content before it is fetched, if its source does not report it.
const UnknownSize = -1

// NewKey returns the key of a source's file. Equal digests mean equal content in any source; other identities are
// valid only within their source.
func NewKey(source, identity string, size int64) Key {
	if strings.HasPrefix(identity, "sha256:") || strings.HasPrefix(identity, "cid:") {
		source = ""
	}
	return Key{Source: source, Identity: identity, Size: size}
}

// contentDigits is the length of the prefix that the digests of one content have in common.
const contentDigits = 48

// digest returns a hash of the key. The attributes affect only its end.
func (k Key) digest() string {
	data := k.Source + "\x00" + k.Identity
	if k.Size != UnknownSize {
		data += "\x00" + fmt.Sprint(k.Size)
	}
	sum := sha256.Sum256([]byte(data))
	if k.Modified != 0 || k.Exec {
		attributes := sha256.Sum256(fmt.Appendf(nil, "%d %t", k.Modified, k.Exec))
		copy(sum[contentDigits/2:], attributes[:])
	}
	return hex.EncodeToString(sum[:])
}

// partialSuffix is the suffix of incomplete files.
const partialSuffix = ".part"

// Cache is a directory of fetched files. Its methods may be called concurrently.
type Cache struct {
	// FreeSpace, if set before the first fetch, returns the free bytes of the disk. The cache then makes way for other users of
	// a small one.
	FreeSpace func() (int64, error)
	// BeforeFetch, if set before the first fetch, gets the space that a file and the copy of a task need.
	BeforeFetch func(bytes int64)
	// AfterEviction, if set before the first fetch, is called when files were removed. It must not use the cache.
	AfterEviction func()

	dir   string
	limit int64 // bytes

	mu         sync.Mutex
	files      map[string]*file // by digest of the key
	contents   map[string]*file // the most recently used file of each content
	idle       *list.List       // of unused *file, most recently used first
	bytes      int64            // total size of complete files
	byOrigin   map[string]int64 // bytes by origin, for files that have one
	stats      Stats
	unmeasured int64 // bytes fetched since the last call of FreeSpace
}

// Stats counts requests by their result.
type Stats struct {
	Hits, Misses, Evicted uint64
	Files                 int
	Bytes                 int64
}

// file is a file being fetched, or a complete one.
type file struct {
	digest string
	origin string
	size   int64 // Unknown until it is complete, unless the key has it
	refs   int
	idle   *list.Element // nil while in use
	ready  chan struct{} // closed when the fetch has ended
	err    error         // the error of the fetch; a failed file is removed from the cache
}

// name returns the file's name in the cache: the digest of its key; the size, to detect truncated files; and its
// first origin.
func (f *file) name() string { return f.digest + "-" + fmt.Sprint(f.size) + "-" + f.origin }

// content identifies the file's bytes, whatever its attributes.
func (f *file) content() string { return f.digest[:contentDigits] }

// Open takes ownership of a directory and of the files already in it. It creates the directory if needed. limit is in
// bytes.
func Open(dir string, limit int64) (*Cache, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open the cache: %w", err)
	}
	dir, err := filepath.EvalSymlinks(dir) // users hard-link the files, without following links
	if err != nil {
		return nil, fmt.Errorf("open the cache: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("open the cache: %w", err)
	}
	c := &Cache{dir: dir, limit: limit, files: map[string]*file{}, contents: map[string]*file{}, idle: list.New(),
		byOrigin: map[string]int64{}}
	var found []os.FileInfo
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("open the cache: %w", err)
		}
		parts := strings.Split(e.Name(), "-")
		complete := info.Mode().IsRegular() && info.Mode()&0o466 == 0o444 // a file gets its mode last
		if complete && info.Mode()&0o200 == 0 {                           // as releases up to 0.8.0 wrote it
			complete = os.Chmod(filepath.Join(dir, e.Name()), info.Mode()|0o200) == nil
		}
		if len(parts) != 3 || len(parts[0]) != hex.EncodedLen(sha256.Size) || parts[1] != fmt.Sprint(info.Size()) || !complete {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return nil, fmt.Errorf("clean the cache: %w", err)
			}
			continue
		}
		found = append(found, info)
	}
	slices.SortFunc(found, func(a, b os.FileInfo) int { return cmp.Compare(addedAt(a), addedAt(b)) })
	done := make(chan struct{})
	close(done)
	for _, info := range found {
		parts := strings.Split(info.Name(), "-")
		f := &file{digest: parts[0], origin: parts[2], size: info.Size(), ready: done}
		f.idle = c.idle.PushFront(f)
		c.files[f.digest], c.contents[f.content()] = f, f
		c.account(f, f.size)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c, c.evict()
}

// fileMode is that of an ordinary file, because cp and tar keep it. Tasks get copies, or links in read-only mounts.
const fileMode os.FileMode = 0o644

// addedAt returns when a file was added to the cache. Its modification time may be that of the original.
func addedAt(info os.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ctim.Nano()
	}
	return info.ModTime().UnixNano()
}

// Fetch writes the content of a key to w. Writing less than the whole content is an error.
type Fetch func(ctx context.Context, w io.Writer) error

// Get returns the path of a complete file with the key's content, and fetches it if needed. The file stays until
// release is called, once. Callers that want the same content share one fetch; if the context of the one that runs it
// is canceled, another repeats it.
func (c *Cache) Get(ctx context.Context, key Key, fetch Fetch) (path string, release func(), err error) {
	digest := key.digest()
	for {
		c.mu.Lock()
		f, owner := c.files[digest], false
		var twin *file
		if f == nil {
			f, owner = &file{digest: digest, origin: key.Origin, size: key.Size, ready: make(chan struct{})}, true
			c.files[digest] = f
			c.stats.Misses++
			twin = c.contents[f.content()]
		}
		if twin != nil {
			c.use(twin)
		}
		c.use(f)
		c.mu.Unlock()
		if owner {
			c.fetch(ctx, f, twin, key, fetch)
		}
		select {
		case <-f.ready:
		case <-ctx.Done():
			c.release(f)
			return "", nil, ctx.Err()
		}
		if f.err == nil {
			if !owner {
				c.mu.Lock()
				c.stats.Hits++
				c.mu.Unlock()
			}
			return filepath.Join(c.dir, f.name()), sync.OnceFunc(func() { c.release(f) }), nil
		}
		c.release(f)
		if owner || ctx.Err() != nil || !errors.Is(f.err, context.Canceled) && !errors.Is(f.err, context.DeadlineExceeded) {
			return "", nil, f.err
		}
	}
}

// use begins one use of a file. The caller holds the lock.
func (c *Cache) use(f *file) {
	if f.idle != nil {
		c.idle.Remove(f.idle)
		f.idle = nil
	}
	f.refs++
	c.contents[f.content()] = f
}

// forget removes a file from the indexes. The caller holds the lock.
func (c *Cache) forget(f *file) {
	delete(c.files, f.digest)
	if c.contents[f.content()] == f {
		delete(c.contents, f.content())
	}
}

// copyOr returns a Fetch that copies a file of the cache once that is complete and intact, and otherwise calls fetch. It releases the
// file.
func (c *Cache) copyOr(f *file, identity string, fetch Fetch) Fetch {
	return func(ctx context.Context, w io.Writer) error {
		defer c.release(f)
		select {
		case <-f.ready:
		case <-ctx.Done():
			return ctx.Err()
		}
		if f.err != nil {
			return fetch(ctx, w)
		}
		content, err := os.Open(filepath.Join(c.dir, f.name()))
		if err != nil {
			return fetch(ctx, w)
		}
		defer content.Close()
		if !isIntact(ctx, content, f.size, identity) {
			return fetch(ctx, w)
		}
		return download(ctx, w, content, f.size)
	}
}

// isIntact checks the size of a file and, if its identity is one, its digest. It leaves the file's offset alone.
func isIntact(ctx context.Context, f *os.File, size int64, identity string) bool {
	if info, err := f.Stat(); err != nil || info.Size() != size {
		return false
	}
	want, hasDigest := strings.CutPrefix(identity, "sha256:")
	h := sha256.New()
	return !hasDigest || download(ctx, h, io.NewSectionReader(f, 0, size), size) == nil && hex.EncodeToString(h.Sum(nil)) == want
}

// fetch fetches a file and wakes its waiters. twin has the same content with other attributes, or is nil.
func (c *Cache) fetch(ctx context.Context, f, twin *file, key Key, fetch Fetch) {
	if twin != nil {
		fetch = c.copyOr(twin, key.Identity, fetch)
	}
	c.makeSpace(max(key.Size, 0))
	if c.BeforeFetch != nil {
		c.BeforeFetch(2 * max(key.Size, 0))
	}
	size, err := c.write(ctx, f, key, fetch)
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(f.ready)
	f.err = err
	if err != nil {
		c.forget(f)
		return
	}
	f.size = size
	c.account(f, size)
	c.unmeasured += max(size, minFileBytes)
	f.err = c.evict()
}

// account adds bytes, or subtracts them if negative. The caller holds the lock.
func (c *Cache) account(f *file, bytes int64) {
	c.bytes += bytes
	if f.origin == "" {
		return
	}
	c.byOrigin[f.origin] += bytes
	if c.byOrigin[f.origin] <= 0 {
		delete(c.byOrigin, f.origin)
	}
}

// write fetches the content of f, checks its size unless that is Unknown, and returns the size.
func (c *Cache) write(ctx context.Context, f *file, key Key, fetch Fetch) (int64, error) {
	path, size := filepath.Join(c.dir, f.digest)+partialSuffix, f.size
	out := newSpillFile(path)
	defer out.free()
	w := &limitWriter{w: out, limit: size}
	if size == UnknownSize {
		w.limit = math.MaxInt64
	}
	end := track(ctx, w)
	err := fetch(ctx, w)
	written := w.n.Load()
	if err == nil && size != UnknownSize && written != size {
		err = fmt.Errorf("received %d bytes, expected %d: %w", written, size, io.ErrUnexpectedEOF)
	}
	end(err)
	if err != nil {
		return 0, errors.Join(err, out.remove())
	}
	mode := fileMode
	if key.Exec {
		mode |= 0o111
	}
	final := filepath.Join(c.dir, (&file{digest: f.digest, origin: f.origin, size: written}).name())
	if key.Modified == 0 && out.file == nil {
		out.path = final // it is written in one call, so it needs no other name until it is complete
	}
	err = out.finish(mode)
	if err == nil && key.Modified != 0 {
		err = os.Chtimes(out.path, time.Time{}, time.Unix(0, key.Modified))
	}
	if err == nil && out.path != final {
		err = syscall.Rename(out.path, final) // os.Rename would stat the new name first, which no directory has
	}
	if err != nil {
		return 0, errors.Join(err, out.remove())
	}
	return written, nil
}

// errTooLong is returned for a content that is longer than expected.
var errTooLong = errors.New("received more bytes than expected")

// limitWriter fails if more bytes are written than expected.
type limitWriter struct {
	w       *spillFile
	limit   int64
	n       atomic.Int64
	filling atomic.Pointer[os.File] // during fillAt
}

// fillAt calls a function that writes all of the content in any order, or fails.
func (c *limitWriter) fillAt(fill func(*os.File) error) error {
	err := c.w.create()
	if err == nil {
		c.filling.Store(c.w.file)
		defer c.filling.Store(nil)
		err = fill(c.w.file)
	}
	if err == nil {
		c.n.Store(c.limit)
	}
	return err
}

func (c *limitWriter) Write(p []byte) (int, error) {
	if int64(len(p)) > c.limit-c.n.Load() {
		return 0, errTooLong
	}
	n, err := c.w.Write(p)
	c.n.Add(int64(n))
	return n, err
}

// release ends one use of a file.
func (c *Cache) release(f *file) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f.refs--
	if f.refs > 0 || c.files[f.digest] != f {
		return
	}
	f.idle = c.idle.PushFront(f)
	c.contents[f.content()] = f
	_ = c.evict() // the next eviction retries the rest
}

// evict removes unused files until the cache is within its limit. The caller holds the lock.
func (c *Cache) evict() error { return c.evictTo(c.limit) }

func (c *Cache) evictTo(limit int64) error {
	if c.AfterEviction != nil && c.bytes > limit && c.idle.Len() > 0 {
		defer c.AfterEviction()
	}
	for c.bytes > limit && c.idle.Len() > 0 {
		f := c.idle.Back().Value.(*file)
		if err := os.Remove(filepath.Join(c.dir, f.name())); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("evict from the cache: %w", err)
		}
		c.idle.Remove(f.idle)
		c.forget(f)
		c.account(f, -f.size)
		c.stats.Evicted++
	}
	return nil
}

// Shrink removes unused files, least recently used first, until it has freed the given number of bytes or none is
// left. It returns the number of bytes freed.
func (c *Cache) Shrink(bytes int64) (freed int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.bytes
	err = c.evictTo(max(before-bytes, 0))
	return before - c.bytes, err
}

// GetOrCreate returns the path of a file and calls create to create it if needed; name must describe the content completely.
// An unused file may be evicted, and is then created again. The file stays until release is called, once.
func (c *Cache) GetOrCreate(ctx context.Context, name string,
	create func(ctx context.Context, w io.Writer) error) (path string, release func(), err error) {
	return c.Get(ctx, Key{Source: "made", Identity: name, Size: UnknownSize}, create)
}

// BytesByOrigin returns the cached bytes of each sheaf.Origin.
func (c *Cache) BytesByOrigin() map[string]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byOrigin)
}

// Stats returns the counts since Open.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Files, s.Bytes = len(c.files), c.bytes
	return s
}
