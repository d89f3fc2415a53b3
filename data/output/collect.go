//go:build linux

package output

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits for the outputs of one attempt.
const (
	// MaxFiles is the default limit of files per attempt. Their manifest takes about 200 MB, which is as much as is worth holding in
	// memory.
	MaxFiles = 1_000_000
	// MaxDepth is the deepest nesting of directories below an output. The walk holds one open descriptor per level.
	MaxDepth = 128
	// MaxHoles is how many bytes in holes of sparse files do not count towards Limits.Bytes. They take no space, but hashing
	// them takes about a minute, and they are sent like other bytes.
	MaxHoles = 64 << 30

	nameBatch = 1024 // directory entries per read
	// minConcurrentSize is the size from which a file is hashed while the walk continues.
	minConcurrentSize = 256 << 10
	// maxEmptyDirs is how many empty directories are listed. It leaves room for those of the job's own files.
	maxEmptyDirs = 100
)

// Dir is an output directory of an attempt.
type Dir struct {
	HasTables bool   `json:"has_tables,omitempty"` // see [ChecksTables]
	Name      string // name of the output
	Host      string // path on this host
	Target    string // path in the task; links may use it
	Header    int    // lines to record of each file; see [sheaf.File]
}

// Limits limits the outputs of an attempt.
type Limits struct {
	Bytes int64 // total size of all files, without up to MaxHoles bytes of holes; 0 is unlimited
	Files int   // 0 is MaxFiles
	// Lenient omits files that cannot be kept instead of failing. It is for the outputs of failed attempts.
	Lenient bool
}

// Collect lists and hashes the files in an attempt's output directories. It follows no links. It keeps a link whose
// target is in the same output. A link that points outside or is dangling is an error that names it, as is a FIFO,
// socket or device. Empty directories are omitted. Collect checks the limits before it reads a file, so a huge sparse
// file costs nothing.
//
// Errors of class Invalid and TooLarge are the task's fault.
func Collect(ctx context.Context, dirs []Dir, limits Limits) (Manifest, error) {
	if limits.Files == 0 {
		limits.Files = MaxFiles
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := collector{ctx: ctx, limits: limits}
	h.hashing.SetLimit(runtime.GOMAXPROCS(0))
	for _, d := range dirs {
		if err := h.collectDir(d); err != nil {
			cancel()
			_ = h.hashing.Wait() // they only report the cancellation
			return Manifest{}, fmt.Errorf("collect output %q: %w", d.Name, err)
		}
	}
	if err := h.hashing.Wait(); err != nil {
		return Manifest{}, err
	}
	for index, f := range h.hashed {
		h.manifest.Files[index] = *f
	}
	slices.SortFunc(h.manifest.Files, Compare)
	return h.manifest, nil
}

type collector struct {
	ctx      context.Context
	limits   Limits
	manifest Manifest
	holes    int64 // bytes of the manifest's files that do not count towards the limit
	dir      Dir
	dirFD    int      // open descriptor of dir
	root     *os.Root // of dir, for resolving links; nil before the first

	hashing errgroup.Group
	hashed  map[int]*sheaf.File // what it completes, by the index in the manifest
}

func (h *collector) collectDir(d Dir) error {
	fd, err := unix.Open(d.Host, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return taskFault(sheaf.Invalid, "the output directory cannot be opened", err)
	}
	h.dir, h.dirFD, h.root = d, fd, nil
	defer func() {
		if h.root != nil {
			_ = h.root.Close()
		}
	}()
	return h.walk(fd, "", 0)
}

// walk processes the directory at prefix, which is "" or ends in a slash. It closes fd.
func (h *collector) walk(fd int, prefix string, depth int) error {
	dir := os.NewFile(uintptr(fd), prefix)
	defer dir.Close()
	if depth > MaxDepth {
		return sheaf.TooLarge.Errorf("directory %q is nested too deep", Clip(prefix)).WithLimit(strconv.Itoa(MaxDepth) + " levels").
			WithHint("nest directories less deeply")
	}
	for first := true; ; first = false {
		if err := h.ctx.Err(); err != nil {
			return err
		}
		entries, err := dir.ReadDir(nameBatch)
		if first && len(entries) == 0 && depth > 0 && len(h.manifest.EmptyDirs) < maxEmptyDirs {
			h.manifest.EmptyDirs = append(h.manifest.EmptyDirs, sheaf.File{Output: h.dir.Name, Path: prefix})
		}
		for _, e := range entries {
			if err := h.addEntry(fd, prefix+e.Name(), e, depth); err != nil && !h.skips(err) {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read directory %q: %w", Clip(prefix), err)
		}
	}
}

// skips reports whether an entry with this error is omitted from the manifest.
func (h *collector) skips(err error) bool {
	class := sheaf.ClassOf(err)
	return h.limits.Lenient && h.ctx.Err() == nil && (class == sheaf.Invalid || class == sheaf.TooLarge)
}

func (h *collector) addEntry(dirfd int, p string, e fs.DirEntry, depth int) error {
	if len(p) > MaxPath {
		return sheaf.TooLarge.Errorf("path %q is %d bytes long", Clip(p), len(p)).WithLimit(strconv.Itoa(MaxPath) + " bytes").
			WithHint("shorten the names")
	}
	switch e.Type() {
	case fs.ModeDir:
		fd, err := unix.Openat(dirfd, e.Name(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return taskFault(sheaf.Invalid, fmt.Sprintf("directory %q cannot be opened", Clip(p)), err)
		}
		return h.walk(fd, p+"/", depth+1)
	case 0:
		return h.addFile(dirfd, p, e.Name())
	case fs.ModeSymlink:
		return h.addLink(dirfd, p, e.Name())
	}
	return sheaf.Invalid.Errorf("%q is a %s", Clip(p), kindName(e.Type())).WithField("output").
		WithHint("an output may hold files, directories and links inside it")
}

// reserve counts a file against the limits. allocated is its size on disk.
func (h *collector) reserve(p string, size, allocated int64) error {
	if len(h.manifest.Files) >= h.limits.Files {
		return sheaf.TooLarge.Errorf("the outputs have more than %d files; %q exceeds the limit", h.limits.Files, Clip(p)).
			WithField("output").WithLimit(strconv.Itoa(h.limits.Files) + " files").
			WithHint("pack small files into one, or make smaller partitions")
	}
	holes, used := min(max(0, size-allocated), MaxHoles-h.holes), h.manifest.Bytes-h.holes
	if h.limits.Bytes > 0 && size-holes > h.limits.Bytes-used {
		return sheaf.TooLarge.Errorf("the outputs are too large: %q has %d bytes on top of %d", Clip(p), size, used).WithField("output").
			WithLimit(sheaf.Size(h.limits.Bytes).String()).WithHint("raise resources.disk, or write less")
	}
	h.manifest.Bytes += size
	h.holes += holes
	return nil
}

func (h *collector) addFile(dirfd int, p, name string) error {
	// O_NONBLOCK keeps the open from blocking if something else has replaced the file.
	fd, err := unix.Openat(dirfd, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return taskFault(sheaf.Invalid, fmt.Sprintf("file %q cannot be opened", Clip(p)), err)
	}
	f, err := h.describe(fd, p)
	if err != nil {
		_ = unix.Close(fd)
		return err
	}
	dir := h.dir
	if f.Size < minConcurrentSize || h.limits.Lenient { // the latter omits a file after an error
		if err := digestFile(h.ctx, fd, dir, f); err != nil {
			return err
		}
	} else {
		if h.hashed == nil {
			h.hashed = map[int]*sheaf.File{}
		}
		h.hashed[len(h.manifest.Files)] = new(*f)
		pending := h.hashed[len(h.manifest.Files)]
		h.hashing.Go(func() error {
			if err := digestFile(h.ctx, fd, dir, pending); err != nil {
				return fmt.Errorf("collect output %q: %w", dir.Name, err)
			}
			return nil
		})
	}
	h.manifest.Files = append(h.manifest.Files, *f)
	return nil
}

// describe returns the entry of an open file without what its content decides, and counts it against the limits.
func (h *collector) describe(fd int, p string) (*sheaf.File, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("stat %q: %w", Clip(p), err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, sheaf.Invalid.Errorf("%q changed its kind while it was collected", Clip(p))
	}
	f := &sheaf.File{Output: h.dir.Name, Path: p, Size: st.Size, Mode: st.Mode & 0o777, Modified: modTime(&st)}
	return f, h.reserve(p, st.Size, allocatedSize(fd, &st))
}

// allocatedSize returns the bytes that a file takes on the disk. A file without holes counts with its size: file
// systems may compress it, or allocate its blocks late.
func allocatedSize(fd int, st *unix.Stat_t) int64 {
	if st.Blocks*512 >= st.Size {
		return st.Size
	}
	hole, err := unix.Seek(fd, 0, unix.SEEK_HOLE)
	if _, rewindErr := unix.Seek(fd, 0, io.SeekStart); err != nil || rewindErr != nil || hole >= st.Size {
		return st.Size
	}
	return st.Blocks * 512
}

// modTime returns a file's modification time, or zero if manifests cannot represent it: years after 9999.
func modTime(st *unix.Stat_t) time.Time {
	t := time.Unix(st.Mtim.Sec, st.Mtim.Nsec).UTC()
	if t.Year() < 1 || t.Year() > 9999 {
		return time.Time{}
	}
	return t
}

func (h *collector) addLink(dirfd int, p, name string) error {
	buf := make([]byte, MaxPath+1)
	n, err := unix.Readlinkat(dirfd, name, buf)
	if err != nil {
		return fmt.Errorf("read link %q: %w", Clip(p), err)
	}
	target := string(buf[:n])
	invalid := func(reason string) error {
		return sheaf.Invalid.Errorf("link %q leads to %q, %s", Clip(p), Clip(target), reason).WithField("output").
			WithHint("write the file itself, or a link to a file of the same output")
	}
	rel := target
	if path.IsAbs(target) {
		inside, ok := relativeTo(h.dir.Target, target)
		if !ok {
			return invalid("outside of the output")
		}
		if rel, err = filepath.Rel("/"+path.Dir(p), "/"+inside); err != nil {
			return invalid("outside of the output")
		}
	}
	if h.root == nil { // open it by descriptor, since the path may have been replaced
		if h.root, err = os.OpenRoot("/proc/self/fd/" + strconv.Itoa(h.dirFD)); err != nil {
			return err
		}
	}
	// Do not clean the path: ".." after a link means the parent of the link's target.
	info, err := h.root.Stat(path.Dir(p) + "/" + rel)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return invalid("which does not exist")
	case errors.Is(err, unix.ELOOP):
		return invalid("which forms a loop")
	case err != nil:
		return invalid("outside of the output")
	case !info.Mode().IsRegular() && !info.IsDir():
		return invalid("which is a " + kindName(info.Mode().Type()))
	}
	if err := h.reserve(p, 0, 0); err != nil {
		return err
	}
	h.manifest.Files = append(h.manifest.Files, sheaf.File{Output: h.dir.Name, Path: p, Link: rel, Mode: 0o777})
	return nil
}

// relativeTo returns p relative to dir if p is dir or is under it.
func relativeTo(dir, p string) (string, bool) {
	p = path.Clean(p)
	if dir == "" {
		return "", false
	}
	if p == dir {
		return ".", true
	}
	return strings.CutPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}

func kindName(m fs.FileMode) string {
	switch {
	case m&fs.ModeNamedPipe != 0:
		return "FIFO"
	case m&fs.ModeSocket != 0:
		return "socket"
	case m&fs.ModeDevice != 0:
		return "device"
	}
	return "special file"
}

func taskFault(class sheaf.Class, msg string, err error) error {
	return class.New(msg).WithCause(err).WithField("output")
}

// headerLines returns how many lines of a file its manifest has.
func (d Dir) headerLines(name string) int {
	if d.HasTables && HasRows(name) {
		return 1
	}
	return d.Header
}

// omitRow replaces a first line that can be no header by its line end, which keeps a manifest of JSON Lines small.
func omitRow(f *sheaf.File) {
	if e, lineEnd := Layout(f.Header); !MayHaveHeader(f.Path) && e.Width == 1 && lineEnd == '\n' && !IsBinary(f.Header) {
		f.Header = "\n"
	}
}
