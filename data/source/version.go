package source

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// MaxAwaitedBytes is the size of the largest new file that a listing reads. Reading all of a large input on one node would take
	// longer than the run.
	MaxAwaitedBytes = 1 << 20
	// stampReaders is how many files are read concurrently, to hide the latency of network file systems.
	stampReaders = 16
)

// Stamping says what listings add to the local files that [Scope.Stamp] selects.
type Stamping struct {
	// NoVersions leaves out [sheaf.Entry.Version], and NoOldStamps the [sheaf.Entry.Stamp] of 0.10.0.
	NoVersions, NoOldStamps bool
	// IsPoll trusts weak keys, because a trigger cannot read all files each time. A read continues after its poll has given up.
	IsPoll bool

	listing uint32 // see BeginListing
	meter   *fileversion.Meter
}

// BeginListing returns the configuration for the listings of one split, which read a file with a weak key only once. warnings returns
// what they have to report.
func (c Config) BeginListing() (_ Config, warnings func() []string) {
	if c.Versions == nil {
		c.Versions = &VersionTable{}
	}
	netfs.ForgetMounts()
	var slow atomic.Pointer[string]
	c.Stamping.listing = c.Versions.listings.Add(1)
	c.Stamping.meter = &fileversion.Meter{OnSlow: func(cause string) { slow.Store(&cause) }}
	return c, func() []string {
		if cause := slow.Load(); cause != nil {
			return []string{*cause + "; to compare only sizes and times, write by_time = true in the job"}
		}
		return nil
	}
}

// Stamp returns a stamp of a string, such as the URL of a file. It is the same on every node.
func Stamp(s string) uint64 {
	sum := sha256.Sum256([]byte(s))
	return binary.BigEndian.Uint64(sum[:])
}

// fileKey is what a listing knows of a file beyond its entry.
type fileKey struct {
	key          uint64
	isExecutable bool
}

// initVersions completes a source whose root is known.
func (s *fileSource) initVersions() {
	if s.config.Versions == nil {
		s.config.Versions = &VersionTable{}
	}
	root := s.realPath
	if s.config.OriginalPath != nil {
		root = s.config.OriginalPath(root)
	}
	s.versionPrefix = strings.TrimSuffix(root, "/") + "/"
	s.isShared = slices.ContainsFunc(s.config.Files, func(r Root) bool {
		// A development agent calls all of / shared, but no other machine has its local disks.
		return r.Shared && (r.Path != "/" || netfs.Has(s.realPath)) && Config{Files: []Root{r}}.allows(s.realPath+"/"+s.singleTarget)
	})
}

// hashPath returns the key of a file in the table.
func (s *fileSource) hashPath(path string) uint64 {
	var buf [256]byte
	return xxh3.Hash(append(append(buf[:0], s.versionPrefix...), path...))
}

// trusts reports whether the key of a version stands for its content.
func (s Stamping) trusts(v version) bool {
	return !v.isWeak || s.IsPoll || v.listing == s.listing && s.listing != 0
}

// newVersion returns the [sheaf.Entry.Version] of a file.
func newVersion(id uint64, isExecutable bool) uint64 {
	if isExecutable {
		id = ^id
	}
	return max(id, 1)
}

// stampKnown stamps a file if that needs no access to it, and reports whether it has. The table's lock is held.
func (s *fileSource) stampKnown(e *sheaf.Entry, k fileKey, readsLater bool) bool {
	t, how, hash := s.config.Versions, s.config.Stamping, s.hashPath(e.Path)
	if !how.NoVersions {
		v := t.find(hash)
		if v.key != k.key || !how.trusts(v) || v.digest == 0 && readsLater {
			return false
		}
		e.Version = newVersion(v.id, k.isExecutable)
	}
	if !how.NoOldStamps {
		old := t.find(how.saltForOld(hash))
		if old.key != k.key || old.digest != e.Version {
			return false
		}
		e.Stamp = old.id
	}
	return true
}

// readsLater reports whether large files are read beside the tasks. Other nodes could not know the digests of a shared root, and on a
// network the reading would take the tasks' bandwidth.
func (s *fileSource) readsLater() bool { return !s.isShared && !netfs.Has(s.realPath) }

// stampAll stamps the wanted files and links to directories among entries.
func (s *fileSource) stampAll(ctx context.Context, entries []sheaf.Entry, keys []fileKey, wanted func(string) bool) error {
	var missing []*sheaf.Entry
	t, how, readsLater := s.config.Versions, s.config.Stamping, s.readsLater()
	t.load()
	defer t.flush()
	t.mu.Lock()
	for i := range entries {
		e := &entries[i]
		isStamped := e.Kind == sheaf.EntryFile && (!how.NoVersions || !how.NoOldStamps)
		// Only opening a file shows whether the job's user may read it.
		if e.Kind == sheaf.EntryDirLink || isStamped && (s.HasUser() || !s.stampKnown(e, keys[i], readsLater)) {
			missing = append(missing, e)
		}
	}
	t.mu.Unlock()
	var next atomic.Int64
	var readers sync.WaitGroup
	errs := make([]error, min(stampReaders, len(missing)))
	for n := range errs {
		readers.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(missing) && errs[n] == nil && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if wanted(missing[i].Path) {
					errs[n] = s.stamp(ctx, missing[i])
				}
			}
		})
	}
	readers.Wait()
	return cmp.Or(cmp.Or(errs...), ctx.Err())
}

// stamp stamps a file or a link to a directory.
func (s *fileSource) stamp(ctx context.Context, e *sheaf.Entry) (err error) {
	if e.Kind == sheaf.EntryDirLink {
		target, _ := s.resolve(e.Path) // "" if it vanished
		e.Stamp = Stamp(target)
		return nil
	}
	if how := s.config.Stamping; !how.IsPoll || e.Size <= MaxAwaitedBytes {
		*e, err = s.stampFile(ctx, *e)
		return err
	}
	file := *e
	name := strconv.FormatBool(s.config.Stamping.NoOldStamps) + strconv.Itoa(int(s.access.user)) + s.versionPrefix + e.Path
	read := s.config.Versions.reads.DoChan(name, func() (any, error) {
		defer s.config.Versions.flush()
		return s.stampFile(context.WithoutCancel(ctx), file)
	})
	select {
	case result := <-read:
		stamped, _ := result.Val.(sheaf.Entry)
		e.Version, e.Stamp = stamped.Version, stamped.Stamp
		return result.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// stampFile returns the entry of a file with its version and its old stamp. One that is unreadable or gone has neither: only its partition
// fails, when it is staged.
func (s *fileSource) stampFile(ctx context.Context, e sheaf.Entry) (sheaf.Entry, error) {
	e.Version, e.Stamp = 0, 0
	opened, err := s.Open(ctx, e.Path, "")
	if err != nil {
		if sheaf.ClassOf(err) == sheaf.Unavailable {
			return e, err
		}
		return e, nil
	}
	defer func() { _ = opened.Close() }() // only read
	if !s.config.Stamping.NoVersions {
		e.Version, err = s.updateVersion(ctx, e.Path, opened.Host())
	}
	if !s.config.Stamping.NoOldStamps && err == nil {
		e.Stamp, err = s.findOldStamp(ctx, &e, opened.Host())
	}
	if err != nil {
		return e, cmp.Or(ctx.Err(), wrapFSError("read "+strconv.Quote(e.Path), "", err))
	}
	return e, nil
}

// updateVersion returns the [sheaf.Entry.Version] of an open file.
func (s *fileSource) updateVersion(ctx context.Context, path string, f *os.File) (uint64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	t, how, hash := s.config.Versions, s.config.Stamping, s.hashPath(path)
	last, file := t.get(hash), fileversion.File{Path: s.realPath + "/" + path, Info: info, Opened: f}
	r, err := fileversion.Update(ctx, file, last.record(),
		fileversion.Policy{Limit: MaxAwaitedBytes, TrustWeak: how.trusts(last), Meter: how.meter})
	if err != nil {
		return 0, err
	}
	if !r.IsLost() { // the last record may still hold
		_, isWeak := fileversion.Key(file.Path, info)
		t.put(hash, version{size: r.Size, key: r.Key, digest: r.Digest, id: r.ID, isWeak: isWeak, listing: how.listing})
	}
	if r.Digest == 0 && s.readsLater() && !netfs.HasFile(file.Path, info) {
		if host, ok := s.Local(path); ok {
			t.queue(host, hash)
		}
	}
	return newVersion(r.ID, info.Mode()&0o111 != 0), nil
}

// MindsLink reports whether a later listing would take a hard link to a large file for an edit, because that moves its change time.
func (s *fileSource) MindsLink(path string) bool {
	if s.isShared {
		return true
	}
	v := s.config.Versions.get(s.hashPath(path))
	return v.id != 0 && v.digest == 0
}

// PrepareLink reads such a file, and reports whether it may be linked now. The other nodes of a shared root would still see a change.
func (s *fileSource) PrepareLink(ctx context.Context, path string) bool {
	host, ok := s.Local(path)
	if !ok || s.isShared {
		return false
	}
	s.config.Versions.complete(ctx, host, s.hashPath(path))
	return !s.MindsLink(path)
}
