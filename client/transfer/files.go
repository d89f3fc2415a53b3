package transfer

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"sync"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/sparse"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// bufferSize is the size of the buffers through which files are copied, and of the messages of a push.
const bufferSize = 256 << 10

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// outputRoots holds the open directories of an attempt's outputs, by name.
type outputRoots map[string]*os.Root

// createRoots creates empty directories for the outputs that have files.
func createRoots(st *store.Run, k store.Key, files []sheaf.File) (outputRoots, error) {
	var names []string
	for _, f := range files {
		if !slices.Contains(names, f.Output) {
			names = append(names, f.Output)
		}
	}
	dirs, err := st.OutputDirs(k, names)
	if err != nil {
		return nil, err
	}
	roots := outputRoots{}
	for _, d := range dirs {
		root, err := os.OpenRoot(d.Host)
		if err != nil {
			roots.close()
			return nil, err
		}
		roots[d.Name] = root
	}
	return roots, nil
}

func (r outputRoots) close() {
	for _, root := range r {
		_ = root.Close()
	}
}

// writeFile creates a file or link of a manifest. It reads the file's content to the end of from, and verifies it. If that is not what
// the manifest describes, the error has the class Invalid.
func writeFile(root *os.Root, f sheaf.File, from io.Reader) error {
	if err := createFile(root, f, from); err != nil {
		return fmt.Errorf("file %q of output %q: %w", output.Clip(f.Path), f.Output, err)
	}
	return nil
}

func createFile(root *os.Root, f sheaf.File, from io.Reader) error {
	if f.Object != nil {
		return nil
	}
	if dir := path.Dir(f.Path); dir != "." {
		if err := root.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if f.Link != "" {
		return root.Symlink(f.Link, f.Path) // readers follow it within a root, too
	}
	to, err := root.OpenFile(f.Path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer to.Close()
	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)
	w, sum := &sparse.Writer{File: to}, sha256.New()
	size, err := io.CopyBuffer(io.MultiWriter(sum, w), io.LimitReader(from, f.Size+1), buf[:])
	if err != nil {
		return err
	}
	if size > f.Size {
		return sheaf.Invalid.Errorf("it has more than its %d bytes", f.Size)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); size != f.Size || got != f.SHA256 {
		return sheaf.Invalid.Errorf("it has %d bytes with the digest %s, not %d with %s", size, got, f.Size, f.SHA256)
	}
	return errors.Join(w.Flush(), to.Chmod(os.FileMode(f.Mode)&0o777), to.Close())
}

// acceptObjects checks the files of a manifest that are in a bucket, and records the bucket, which the leader has named.
func acceptObjects(st *store.Run, b *wire.Bucket, m output.Manifest) error {
	to, hasObjects := output.Bucket{URL: b.GetUrl(), Namespace: b.GetNamespace(), Dir: b.GetDir()}, false
	for _, f := range m.Files {
		if f.Object == nil {
			continue
		}
		if err := publish.CheckObject(to, &f); err != nil {
			return sheaf.Invalid.New("its manifest names an object").WithCause(err)
		}
		hasObjects = true
	}
	if !hasObjects {
		return nil
	}
	return st.SetBucket(to)
}
