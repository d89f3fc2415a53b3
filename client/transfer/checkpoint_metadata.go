package transfer

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// metadataFile is in a saved checkpoint, and has what outputs do not preserve: one JSON metadata per entry, each directory after its
	// content. Tasks never see it.
	metadataFile = ".sheaf-metadata"
	// maxMetadata bounds the memory for reading metadataFile. It is enough for output.MaxFiles entries with usual names.
	maxMetadata = 256 << 20
)

type metadata struct {
	Path  []byte      `json:"path"`
	Mode  fs.FileMode `json:"mode"`
	Sec   int64       `json:"sec"`
	Nsec  int         `json:"nsec"`
	Owner int         `json:"owner"` // the user ID if it is the client's, else -1
}

// PrepareCheckpoint makes the checkpoint directory of an ended task ready to be collected as an output: it makes absolute links within it
// relative, and adds the metadata for [Checkpoint.Restore]. An empty directory stays empty.
func PrepareCheckpoint(ctx context.Context, dir string) error {
	if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
		return sheaf.Invalid.New("the task has removed or replaced the checkpoint directory")
	}
	resolved, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	file, err := root.OpenFile(metadataFile, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	w := &metadataWriter{root: root, aliases: []string{dir, resolved, sheaf.CheckpointMount}, out: bufio.NewWriter(file)}
	if err := errors.Join(w.addDir(ctx, ".", 0), w.out.Flush(), file.Close()); err != nil {
		return err
	}
	if w.size == 0 {
		return root.Remove(metadataFile)
	}
	return root.Chtimes(metadataFile, time.Time{}, time.Unix(1, 0)) // an unchanged checkpoint keeps its digest
}

type metadataWriter struct {
	root    *os.Root
	aliases []string // paths by which the task may know root
	out     *bufio.Writer
	size    int
}

func (w *metadataWriter) addDir(ctx context.Context, dir string, depth int) error {
	if depth > output.MaxDepth { // output.Collect reports it
		return nil
	}
	f, err := w.root.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	names, err := f.Readdirnames(-1)
	if err := errors.Join(err, f.Close(), ctx.Err()); err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		name = path.Join(dir, name)
		if name == metadataFile {
			continue
		}
		if err := w.add(ctx, name, depth); err != nil {
			return err
		}
	}
	return nil
}

func (w *metadataWriter) add(ctx context.Context, name string, depth int) error {
	info, err := w.root.Lstat(name)
	if err != nil {
		return err
	}
	m := metadata{Path: []byte(name), Mode: info.Mode(), Sec: info.ModTime().Unix(), Nsec: info.ModTime().Nanosecond(), Owner: -1}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) == os.Geteuid() {
		m.Owner = int(st.Uid)
	}
	switch info.Mode().Type() {
	case fs.ModeDir:
		err = w.addDir(ctx, name, depth+1)
	case fs.ModeSymlink:
		err = w.makeRelative(name)
	}
	if err != nil {
		return err
	}
	line, err := json.Marshal(m)
	if err != nil {
		return err
	}
	w.size += len(line)
	if w.size > maxMetadata {
		return sheaf.TooLarge.New("the checkpoint has too many files").WithHint("pack small files into one")
	}
	_, err = w.out.Write(line)
	return err
}

// makeRelative replaces a link if its target is an absolute path within the checkpoint.
func (w *metadataWriter) makeRelative(name string) error {
	target, err := w.root.Readlink(name)
	if err != nil || !path.IsAbs(target) {
		return err
	}
	for _, alias := range w.aliases {
		if sheaf.PathWithin(path.Clean(target), alias) {
			relative, err := filepath.Rel(path.Join(alias, path.Dir(name)), target)
			if err != nil {
				return err
			}
			return errors.Join(w.root.Remove(name), w.root.Symlink(relative, name))
		}
	}
	return nil
}

// applyMetadata applies and removes the metadataFile of a restored checkpoint.
func applyMetadata(root *os.Root) error {
	file, err := root.Open(metadataFile)
	if errors.Is(err, fs.ErrNotExist) { // the checkpoint is empty
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	decoder := json.NewDecoder(io.LimitReader(file, maxMetadata))
	for decoder.More() {
		var m metadata
		if err := decoder.Decode(&m); err != nil {
			return sheaf.Invalid.New("its metadata is corrupt").WithCause(err)
		}
		if err := m.apply(root); err != nil {
			return err
		}
	}
	return root.Remove(metadataFile)
}

func (m metadata) apply(root *os.Root) error {
	name, mode := string(m.Path), m.Mode.Perm()
	// The copy belongs to this client's user. If the task may run as another user, everybody gets the owner's permissions.
	ranAsOtherUser := m.Owner < 0
	onlyThisClientIsRoot := m.Owner != 0 && os.Geteuid() == 0
	if ranAsOtherUser || onlyThisClientIsRoot {
		owner := mode >> 6
		mode |= owner<<3 | owner
	}
	var err error
	switch m.Mode.Type() {
	case fs.ModeDir:
		err = errors.Join(root.MkdirAll(name, 0o755), root.Chmod(name, mode|0o700)) // it must be removable
	case 0:
		err = root.Chmod(name, mode)
	}
	if err != nil {
		return err
	}
	parent, err := root.Open(path.Dir(name)) // root.Chtimes would follow a link
	if err != nil {
		return err
	}
	modified, err := unix.TimeToTimespec(time.Unix(m.Sec, int64(m.Nsec)))
	if err == nil && filepath.IsLocal(name) {
		err = unix.UtimesNanoAt(int(parent.Fd()), path.Base(name), []unix.Timespec{modified, modified}, unix.AT_SYMLINK_NOFOLLOW)
	}
	return errors.Join(err, parent.Close())
}
