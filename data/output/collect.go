//go:build linux

package output

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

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

	readBuffer = 128 << 10 // bytes per read; with more, sha256 dominates the cost
	nameBatch  = 1024      // directory entries per read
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
	buf := buffers.Get().(*[readBuffer]byte)
	defer buffers.Put(buf)
	h := collector{ctx: ctx, limits: limits, hash: sha256.New(), buf: buf[:]}
	for _, d := range dirs {
		if err := h.collectDir(d); err != nil {
			return Manifest{}, fmt.Errorf("collect output %q: %w", d.Name, err)
		}
	}
	slices.SortFunc(h.manifest.Files, Compare)
	return h.manifest, nil
}

var buffers = sync.Pool{New: func() any { return new([readBuffer]byte) }}

type collector struct {
	ctx      context.Context
	limits   Limits
	manifest Manifest
	holes    int64 // bytes of the manifest's files that do not count towards the limit
	dir      Dir
	dirFD    int      // open descriptor of dir
	root     *os.Root // of dir, for resolving links; nil before the first
	hash     hash.Hash
	buf      []byte
	head     []byte // first bytes of the last file read
	tail     []byte // last bytes of that file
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
	defer func() { _ = unix.Close(fd) }()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return fmt.Errorf("stat %q: %w", Clip(p), err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return sheaf.Invalid.Errorf("%q changed its kind while it was collected", Clip(p))
	}
	if err := h.reserve(p, st.Size, allocatedSize(fd, &st)); err != nil {
		return err
	}
	sum, n, err := h.digest(fd, st.Size)
	if err != nil {
		return fmt.Errorf("read %q: %w", Clip(p), err)
	}
	if n != st.Size {
		return sheaf.Invalid.Errorf("%q was written to while it was collected", Clip(p)).
			WithHint("let the task wait for all processes that it starts")
	}
	f := sheaf.File{Output: h.dir.Name, Path: p, Size: n, SHA256: sum, Mode: st.Mode & 0o777, Modified: modTime(&st)}
	if lines := h.dir.headerLines(p); lines > 0 && n > 0 {
		f.Header = Header(h.head, n, lines, p)
		f.NoNewline = LacksNewline(f.Header, h.tail)
		if h.dir.HasTables {
			omitRow(&f)
		}
	} else if n > 0 {
		f.Header = parquetHeader(h.head)
	}
	h.manifest.Files = append(h.manifest.Files, f)
	return nil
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

// emptySum is the digest of an empty file.
var emptySum = hex.EncodeToString(sha256.New().Sum(nil))

// digest hashes the file and returns the number of bytes read. It stops at the first read that exceeds size.
func (h *collector) digest(fd int, size int64) (string, int64, error) {
	if size == 0 {
		return emptySum, 0, nil
	}
	h.hash.Reset()
	h.head, h.tail = h.head[:0], h.tail[:0]
	var n int64
	for n <= size {
		if err := h.ctx.Err(); err != nil {
			return "", n, err
		}
		k, err := unix.Read(fd, h.buf)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return "", n, err
		}
		if k == 0 {
			break
		}
		h.hash.Write(h.buf[:k])
		if h.dir.Header > 0 || h.dir.HasTables {
			h.head = append(h.head, h.buf[:min(k, MaxHeader-len(h.head))]...)
			h.tail = append(h.tail[:copy(h.tail, h.tail[max(len(h.tail)-TailSize, 0):])], h.buf[max(k-TailSize, 0):k]...)
		} else if n == 0 {
			h.head = append(h.head, h.buf[:min(k, parquetPrefix)]...)
		}
		n += int64(k)
		if n == size && k < len(h.buf) {
			break
		}
	}
	var sum [sha256.Size]byte
	return hex.EncodeToString(h.hash.Sum(sum[:0])), n, nil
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
