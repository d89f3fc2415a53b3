package upload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/pack"
	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

const (
	// groupEntries is the average number of entries of an index. A group ends after a path whose hash is a multiple of it, so
	// adding or deleting a file moves no boundary elsewhere.
	groupEntries = 512
	// ownPackBytes is the size from which a file gets packs of its own, so that a change of its neighbors does not send it again.
	ownPackBytes = 4 << 20
	// maxReaders bounds the packs that are hashed concurrently: more would only make a disk seek.
	maxReaders = 8
	// maxNamed is how many entries an error names.
	maxNamed = 10
	// maxPath is the longest path that nodes can create.
	maxPath = 4095
)

// group is a range of consecutive entries, which one index describes.
type group struct {
	file  string // has the index
	index pack.Ref
	packs []pack.Ref
}

// member is an entry of a group that is being scanned.
type member struct {
	pack.Entry
	origin *origin
	stat   fileStat
	// isRecent says that a write could have left its key as it is.
	isRecent *atomic.Bool
}

// changedError reports a file that changed while it was read.
type changedError struct{ local string }

func (e *changedError) Error() string { return fmt.Sprintf("%q changed while it was read", e.local) }

// scanner divides a tree into packs and computes their digests.
type scanner struct {
	*sender
	readers chan struct{} // semaphore

	mu       sync.Mutex
	problems []string // the first entries that cannot be uploaded
	rejected int
}

// scan returns the groups of the tree, at least one. It holds the entries of only a few groups in memory.
func (s *sender) scan(ctx context.Context) ([]*group, error) {
	readers := min(runtime.GOMAXPROCS(0), maxReaders)
	sc := &scanner{sender: s, readers: make(chan struct{}, readers)}
	g, groupCtx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	var groups []*group
	var members []member
	flush := func() {
		next, list := &group{}, members
		groups = append(groups, next)
		members = make([]member, 0, groupEntries)
		g.Go(func() error { return sc.scanGroup(groupCtx, next, list) })
	}
	err := s.origins.walk(s.cache.dir, func(o *origin, name string) error {
		if o.Apart && len(members) > 0 {
			flush()
		}
		members = append(members, member{Entry: pack.Entry{Path: name}, origin: o})
		if o.Apart || xxh3.HashString(name)%groupEntries == 0 || len(members) == pack.MaxEntries {
			flush()
		}
		return groupCtx.Err()
	})
	if err == nil && (len(members) > 0 || len(groups) == 0) {
		flush()
	}
	err = cmp.Or(g.Wait(), err)
	if err == nil && sc.rejected > 0 {
		slices.Sort(sc.problems)
		if more := sc.rejected - len(sc.problems); more > 0 {
			sc.problems = append(sc.problems, fmt.Sprintf("and %d more", more))
		}
		err = sheaf.Invalid.New("cannot upload:\n  " + strings.Join(sc.problems, "\n  ")).WithField("upload").
			WithHint("move them out of the directory, replace links by their targets, or write a glob that does not match them")
	}
	return groups, err
}

// scanGroup finds the index of a group in the stat cache, or builds it.
func (sc *scanner) scanGroup(ctx context.Context, g *group, members []member) error {
	key := sha256.New()
	b := fmt.Appendf(nil, "%t %t", sc.noTimes, len(members) > 0 && members[0].origin.selection != nil) // those were searched for keys
	cacheable, hasRecent := true, new(atomic.Bool)
	var bytes int64
	for i := range members {
		m := &members[i]
		local := m.origin.localPath(m.Path)
		problem, err := sc.describe(m, local)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return &changedError{local}
		case err != nil:
			return readError(local, err)
		case problem != "":
			sc.reject(fmt.Sprintf("%q %s", local, problem))
		case m.origin.selection != nil && !strings.HasSuffix(m.Path, "/") && m.origin.selection.isSecret(m.Path, local):
			sc.reject(fmt.Sprintf("%q %s", local, secretProblem))
		}
		cacheable = cacheable && m.origin.Open == nil && (!m.stat.isWeak || sc.byTime)
		m.isRecent = hasRecent
		bytes += m.stat.size
		for _, s := range []string{m.Path, local, m.Link} {
			b = append(append(b, s...), 0)
		}
		for _, n := range []int64{int64(m.Kind), int64(m.stat.key)} {
			b = binary.AppendVarint(b, n)
		}
		key.Write(b)
		b = b[:0]
	}
	sc.mu.Lock()
	rejected := sc.rejected > 0
	sc.mu.Unlock()
	if rejected {
		return nil // the scan continues only to name the others
	}
	name := fmt.Sprintf("%x", key.Sum(nil))
	if cacheable && sc.cache.load(name, g) {
		sc.report(func(p *Progress) {
			p.Files += len(members)
			p.Bytes += bytes
		})
		return nil
	}
	for i := range members {
		m := &members[i]
		switch local := m.origin.localPath(m.Path); {
		case m.origin.selection == nil || m.stat.size == 0:
		case m.origin.selection.rules.IsListed(local):
			cacheable = false // it may not be listed next time
		case ignore.IsPrivateKey(local, m.stat.size):
			sc.reject(fmt.Sprintf("%q %s", local, secretProblem))
			rejected = true
		}
	}
	if rejected {
		return nil
	}
	index, err := sc.buildIndex(ctx, members)
	if err != nil {
		return err
	}
	sc.report(func(p *Progress) { p.Files += len(members) })
	return sc.cache.store(name, cacheable && !hasRecent.Load(), index, g)
}

func (sc *scanner) reject(problem string) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.rejected++
	if len(sc.problems) < maxNamed {
		sc.problems = append(sc.problems, problem)
	}
}

// describe fills in a member from its file. problem says why it cannot be uploaded.
func (sc *scanner) describe(m *member, local string) (problem string, err error) {
	o := m.origin
	switch {
	case len(m.Path) > maxPath:
		return fmt.Sprintf("has a path of more than %d bytes", maxPath), nil
	case o.Open != nil:
		m.stat.size = o.Size
		if o.Exec {
			m.Kind = pack.Executable
		}
		return "", nil
	case strings.HasSuffix(m.Path, "/"):
		m.Kind = pack.Dir
		return "", nil
	}
	info, err := netfs.Lstat(local)
	if err == nil && info.Mode()&fs.ModeSymlink != 0 {
		m.Link, problem, err = sc.origins.linkTarget(m.origin, m.Path)
		if m.Link != "" || problem != "" || err != nil {
			m.Kind = pack.Link
			return problem, err
		}
		info, err = netfs.Stat(local)
	}
	if err != nil {
		return "", err
	}
	switch mode := info.Mode(); {
	case mode.IsDir():
		return "", fs.ErrNotExist // it was replaced since the walk
	case mode&fs.ModeSocket != 0:
		return "is a socket", nil
	case mode&fs.ModeNamedPipe != 0:
		return "is a FIFO", nil
	case !mode.IsRegular():
		return "is a device or another special file", nil
	case mode&0o100 != 0:
		m.Kind = pack.Executable
	}
	m.stat = statOf(local, info)
	if !sc.noTimes {
		m.MTime = cmp.Or(m.stat.mtime, 1) // 0 means none
	}
	return "", nil
}

// section is a range of a member's content.
type section struct {
	member       *member
	part         int // in the member's Parts
	offset, size int64
}

// buildIndex reads the members and returns their index.
func (sc *scanner) buildIndex(ctx context.Context, members []member) (*pack.Index, error) {
	var packs [][]section
	var small []section
	for i := range members {
		m := &members[i]
		switch {
		case m.stat.size >= ownPackBytes:
			for offset := int64(0); offset < m.stat.size; offset += sheaf.MaxPackBytes {
				size := min(m.stat.size-offset, sheaf.MaxPackBytes)
				packs = append(packs, []section{{member: m, part: len(m.Parts), offset: offset, size: size}})
				m.Parts = append(m.Parts, pack.Part{})
			}
		case m.stat.size > 0:
			small = append(small, section{member: m, size: m.stat.size})
			m.Parts = make([]pack.Part, 1)
		}
	}
	packs = appendPacks(packs, small)
	if len(packs) > sheaf.MaxPacks {
		return nil, tooManyPacksError()
	}
	index := &pack.Index{Packs: make([]pack.Ref, len(packs))}
	g, ctx := errgroup.WithContext(ctx)
	for i, sections := range packs {
		sc.readers <- struct{}{}
		g.Go(func() (err error) {
			defer func() { <-sc.readers }()
			index.Packs[i], err = sc.hashPack(ctx, i, sections)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for i := range members {
		index.Entries = append(index.Entries, members[i].Entry)
	}
	return index, nil
}

// appendPacks divides small files into packs. It cuts a range that is too large after the path with the lowest hash, so that
// other sizes split or join packs only locally.
func appendPacks(packs [][]section, files []section) [][]section {
	var bytes int64
	for _, f := range files {
		bytes += f.size
	}
	switch {
	case len(files) == 0:
		return packs
	case bytes <= sheaf.MaxPackBytes:
		return append(packs, files)
	}
	cut := 0
	for i, f := range files[:len(files)-1] {
		if xxh3.HashString(f.member.Path) < xxh3.HashString(files[cut].member.Path) {
			cut = i
		}
	}
	return appendPacks(appendPacks(packs, files[:cut+1]), files[cut+1:])
}

// hashPack reads the sections of pack number n of an index, and fills in their parts.
func (sc *scanner) hashPack(ctx context.Context, n int, sections []section) (ref pack.Ref, err error) {
	whole, sum := sha256.New(), sha256.New()
	for _, s := range sections {
		sum.Reset()
		first := s.offset == 0
		settle := func(f *os.File) {
			if fileversion.Settle(f) == 0 {
				s.member.isRecent.Store(true)
			}
		}
		err := s.read(ctx, settle, func(now fileStat) bool { return now == s.member.stat }, func(b []byte) error {
			if first && looksExecutable(b) {
				s.member.Kind = pack.Executable
			}
			first = false
			sum.Write(b)
			if len(sections) > 1 {
				whole.Write(b)
			}
			return nil
		})
		if err != nil {
			return ref, err
		}
		ref.Digest = pack.Digest(sum.Sum(nil))
		s.member.Parts[s.part] = pack.Part{Pack: n, Offset: ref.Size, Size: s.size, Digest: ref.Digest}
		ref.Size += s.size
	}
	if len(sections) > 1 {
		ref.Digest = pack.Digest(whole.Sum(nil))
	}
	sc.report(func(p *Progress) { p.Bytes += ref.Size })
	return ref, nil
}

func tooManyPacksError() error {
	return sheaf.TooLarge.New("the upload has too many packs").WithField("upload").
		WithLimitf("%d packs of up to %s", sheaf.MaxPacks, sheaf.Size(sheaf.MaxPackBytes)).
		WithHint("upload its subdirectories as separate inputs, or copy the files to a bucket")
}
