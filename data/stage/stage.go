// Package stage stages the atoms of a shard as the directory tree for its task: a host directory for each input, to
// be mounted read-only at the input's mount.
//
// Files are hard links if links are allowed and both sides are on the same file system, otherwise reflinks, otherwise
// copies. Large files may be mounted instead; see [Stager.BindFrom]. For files of this node's store, see stored.go.
// A symlink to a file in the source becomes that file. A link to a directory stays a link if its target is
// within the same atom, and is left out otherwise. A link out of the source, and any entry that is neither a file nor a directory,
// is an error that names it. If links are allowed, an input that a shard takes as a whole is mounted from its
// original location, including its links. The content is that seen by the split: each atom's identity is checked when
// it is staged, and again by [Tree.Verify] after the run.
//
// The package never reads outside a source: it opens directories name by name and rejects links among them. The
// source itself resolves links to files. If it follows one out of its root, that root is not mounted.
//
// The caller decides whether staging is needed: a shard without data creates nothing on disk.
package stage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// Source provides an input's files. A source without a local root, such as a single file, must also list its files
// like a data/source Source.
type Source interface {
	// Local returns the host path of a path relative to the source's root, with links resolved. It returns false if
	// there is no such path or it leads out of the source. For "" it returns the root itself, or false if the root
	// must not be mounted directly.
	Local(rel string) (hostPath string, ok bool)
}

// Fetcher is a Source with remote files. It lists its files and fetches them.
type Fetcher interface {
	Source
	lister
	// Fetch returns the local path of the file at rel with the given identity. The file stays until release is
	// called; links to it stay valid longer.
	Fetch(ctx context.Context, rel, identity string) (host string, release func(), err error)
}

// Input is an input of the run with its open source.
type Input struct {
	Name   string
	Mount  string // absolute, clean
	Source Source
}

// followsLinkOut reports whether the input has files by links that a mount of its root would not follow.
func (in Input) followsLinkOut() bool {
	s, ok := in.Source.(interface{ FollowsLinkOut() bool })
	return ok && s.FollowsLinkOut()
}

// linkedDir returns the directory at rel, if the input has it by a link that it follows.
func (in Input) linkedDir(rel string) (host string, ok bool) {
	if s, follows := in.Source.(interface{ LinkedDir(string) (string, bool) }); follows {
		return s.LinkedDir(rel)
	}
	return "", false
}

// listedTarget returns where the source's listing sees the link at rel end, or "" if it leaves the source on its way.
func (in Input) listedTarget(rel string) string {
	if s, ok := in.Source.(interface{ LinkTarget(string) string }); ok {
		return s.LinkTarget(rel)
	}
	return ""
}

// leavesOut reports whether the directory at rel has the command's own result, and so is no part of the input.
func (in Input) leavesOut(rel string) bool {
	s, ok := in.Source.(interface{ LeavesOut(string) bool })
	return ok && s.LeavesOut(rel)
}

// isClosed reports whether rel is a directory that is listed without content, because tasks cannot enter it.
func (in Input) isClosed(rel string) bool {
	s, ok := in.Source.(interface{ IsClosed(string) bool })
	return ok && s.IsClosed(rel)
}

func jobInputs(inputs []Input) (all []sheaf.Input) {
	for _, in := range inputs {
		all = append(all, sheaf.Input{Name: in.Name, Mount: in.Mount})
	}
	return all
}

// Stager stages shards. Its methods may be called concurrently.
type Stager struct {
	// Links allows hard links to the original files, and inputs mounted from their original location. Set it only if
	// the task's mounts are guaranteed to be read-only.
	Links bool
	// NoHardLinks leaves only the mounts of Links. A link would give its original a new change time.
	NoHardLinks bool
	// BindFrom, unless it is 0, is the size from which a file is not copied, but left to the driver as one of [Mount.Files].
	BindFrom int64
	// SparesChangeTimes prefers such mounts, and a few small copies, to hard links. A later listing then need not read the files again.
	SparesChangeTimes bool
	// Unprivileged means that the task runs as the user of its restricted sources, so that the kernel checks what it reads in a mount.
	Unprivileged bool
	// ShardFile, if set, writes the shard as the task's SHEAF_SHARD_FILE.
	ShardFile func(w io.Writer, shard sheaf.Shard) error
	// ShardMount is the directory for the shard file in the task's tree, if ShardFile is set.
	ShardMount string
	// Stdin provides the shard's only file or piece as [Tree.Stdin] instead of staging it.
	Stdin bool
}

// ShardName is the shard file's name in its mount.
const ShardName = "shard.jsonl"

// Mount is a host directory and its path in the task.
type Mount struct {
	Host     string
	Target   string
	ReadOnly bool
	// NoSymlinks means that Host is the original directory of a local input. A link in its path is new, and may lead anywhere.
	NoSymlinks bool
	Files      []BoundFile
}

// Tree is a shard that was staged.
type Tree struct {
	Mounts []Mount
	Bytes  int64 // bytes copied; links cost nothing
	// Skeleton lists the paths in its directory that every shard of the run needs. They may be there before Stage, if the
	// directories are otherwise empty.
	Skeleton []string
	Stdin    *Stdin // nil unless [Stager.Stdin] is set

	dir    string
	linked []linkedFile
	bound  []boundFile
	stored []*storedFile
	whole  []wholeAtom
}

// contextCheckInterval is the number of files between two checks of the context.
const contextCheckInterval = 256

// Stage stages shard below dir, which it creates if needed and the tree then owns. The error has class Conflict if
// a file changed since the split, and Invalid if an entry cannot be staged; both name it. After an error dir has been
// removed.
func (s *Stager) Stage(ctx context.Context, dir string, shard sheaf.Shard, inputs []Input) (*Tree, error) {
	if len(shard.Data) == 0 {
		return &Tree{}, nil
	}
	l := &layout{ctx: ctx, links: s.Links, hardLinks: s.Links && !s.NoHardLinks, unprivileged: s.Unprivileged, stdin: s.Stdin,
		tree: &Tree{dir: dir}, inputs: make([]*inputDir, len(inputs)), hostDirFD: noDir, fetched: map[string]fetchedFile{}}
	l.bindFrom, l.mounts, l.sparesChangeTimes = s.BindFrom, newMountBudget(s.BindFrom), s.SparesChangeTimes
	err := l.stage(shard, inputs)
	if err == nil && s.ShardFile != nil {
		err = s.writeShard(l.tree, shard)
	}
	l.close()
	if err != nil {
		l.tree.Close()
		return nil, errors.Join(fmt.Errorf("stage inputs of partition %d: %w", shard.Index, err), rmtree.Tree(dir))
	}
	return l.tree, nil
}

// Whole returns the tree of a run without a split if links are allowed: every input at its original location,
// read-only, with nothing created on disk. If links are not allowed, or an input has no root with all its files,
// the error has class Unsupported: stage the shard of data/shard's Whole instead, which copies.
func (s *Stager) Whole(ctx context.Context, inputs []Input) (*Tree, error) {
	t := &Tree{}
	for _, in := range inputs {
		root, ok := in.Source.Local("")
		if !ok || !s.Links || in.followsLinkOut() {
			return nil, sheaf.Unsupported.Errorf("input %q cannot be mounted directly", in.Name).WithField("input." + in.Name)
		}
		fd, err := in.openRoot(root)
		if err != nil {
			return nil, err
		}
		closeDir(fd)
		if err := in.checkMount(ctx, s.Unprivileged); err != nil {
			return nil, err
		}
		t.Mounts = append(t.Mounts, in.rootMount(root))
	}
	return t, nil
}

func (s *Stager) writeShard(t *Tree, shard sheaf.Shard) error {
	host := filepath.Join(t.dir, "shard")
	name := filepath.Join(host, ShardName)
	// No O_TRUNC: ext4 would write the file to the disk immediately.
	const flags = unix.O_WRONLY | unix.O_CREAT | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err := unix.Open(name, flags, 0o644)
	if errors.Is(err, unix.ENOENT) {
		if err = os.Mkdir(host, 0o755); err == nil {
			fd, err = unix.Open(name, flags, 0o644)
		}
	}
	if err != nil {
		return fmt.Errorf("write shard file: %w", err)
	}
	f := os.NewFile(uintptr(fd), name)
	if err := errors.Join(s.ShardFile(f, shard), truncateHere(f), f.Close()); err != nil {
		return fmt.Errorf("write shard file: %w", err)
	}
	t.Skeleton = append(t.Skeleton, "shard", "shard/"+ShardName)
	t.Mounts = append(t.Mounts, Mount{Host: host, Target: s.ShardMount, ReadOnly: true})
	return nil
}

// truncateHere truncates a file at its current offset.
func truncateHere(f *os.File) error {
	loc, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	if end, err := f.Seek(0, io.SeekEnd); err != nil || end == loc {
		return err
	}
	return f.Truncate(loc)
}

// layout is a shard being staged.
type layout struct {
	ctx          context.Context
	links        bool
	hardLinks    bool
	unprivileged bool
	stdin        bool
	tree         *Tree
	inputs       []*inputDir
	files        int
	hostDir      string // the directory of this host that hostDirFD is open for
	hostDirFD    int
	fetched      map[string]fetchedFile // fetched files that are not staged yet, by path in the tree
	storedSlots  chan struct{}          // a semaphore
	storedFiles  atomic.Int64           // counts their temporary names

	mounts                *mountBudget
	bindFrom, sparedBytes int64
	sparedFiles           int
	sparesChangeTimes     bool
}

func (l *layout) stage(sh sheaf.Shard, inputs []Input) error {
	if err := os.MkdirAll(l.tree.dir, 0o755); err != nil {
		return err
	}
	mounts := jobInputs(inputs)
	for i, in := range inputs {
		input, err := newInputDir(in, filepath.Join(l.tree.dir, "in"+strconv.Itoa(i)))
		if err != nil {
			return err
		}
		l.inputs[i] = input
		l.tree.Skeleton = append(l.tree.Skeleton, filepath.Base(input.host))
	}
	atoms := outermost(sh.Atoms())
	if !l.stdin {
		if err := l.fetchAtoms(mounts, atoms); err != nil {
			return err
		}
	}
	for _, a := range atoms {
		if err := l.stageAtom(mounts, a); err != nil {
			return err
		}
	}
	for _, input := range l.inputs {
		m := Mount{Host: input.host, Target: input.in.Mount, ReadOnly: true, Files: input.bound}
		if input.mountRoot {
			m = input.in.rootMount(input.root)
		}
		l.tree.Mounts = append(l.tree.Mounts, m)
	}
	return nil
}

// outermost removes atoms that are inside others and are staged with them. Globs of different inputs can match such
// atoms.
func outermost(atoms []*sheaf.Atom) []*sheaf.Atom {
	dirs := map[string]bool{}
	for _, a := range atoms {
		if a.Dir {
			dirs[a.Path] = true
		}
	}
	if len(dirs) == 0 || len(atoms) == 1 {
		return atoms
	}
	return slices.DeleteFunc(atoms, func(a *sheaf.Atom) bool {
		if a.Path == "/" {
			return false
		}
		for loc := path.Dir(a.Path); ; loc = path.Dir(loc) {
			if dirs[loc] {
				return true
			}
			if loc == "/" {
				return false
			}
		}
	})
}

func (l *layout) close() {
	closeDir(l.hostDirFD)
	for _, f := range l.fetched {
		f.release()
	}
	for _, input := range l.inputs {
		if input != nil {
			input.close()
		}
	}
}

func (l *layout) stageAtom(inputs []sheaf.Input, a *sheaf.Atom) error {
	locations := shard.Locate(inputs, a)
	if len(locations) == 0 {
		return sheaf.Invalid.Errorf("%q is not in any input", a.Path)
	}
	if l.stdin {
		return l.stageStdin(l.inputs[locations[0].Input], locations[0].Rel, a)
	}
	if sheaf.IsPiece(a.Identity) {
		return l.stagePiece(l.inputs[locations[0].Input], locations[0].Rel, a)
	}
	if !a.Dir {
		_, err := l.stageFile(l.inputs[locations[0].Input], locations[0].Rel, a.Path, a.Identity)
		return err
	}
	h := newHasher(a)
	var whole []*inputDir
	for _, loc := range locations {
		input := l.inputs[loc.Input]
		h.addParents(loc.Path)
		_, hasTags := input.in.Source.(interface{ HasTags() })
		switch {
		case loc.Rel == "" && input.root == "" || input.fetcher() != nil || hasTags:
			if err := l.stageListing(input, loc.Rel, h); err != nil {
				return err
			}
		case loc.Rel == "" && l.links && !input.in.followsLinkOut():
			if err := input.in.checkMount(l.ctx, l.unprivileged); err != nil {
				return err
			}
			input.mountRoot = true
			if err := h.addTree(l.ctx, input, ""); err != nil {
				return err
			}
			whole = append(whole, input)
		default:
			if err := l.stageDir(input, loc.Rel, h); err != nil {
				return err
			}
		}
	}
	if h.enabled() && len(whole) == len(locations) {
		l.tree.whole = append(l.tree.whole, newWholeAtom(*a, whole))
	}
	return h.check()
}

// checkContext checks the context from time to time.
func (l *layout) checkContext() error {
	l.files++
	if l.files%contextCheckInterval == 0 {
		return l.ctx.Err()
	}
	return nil
}
