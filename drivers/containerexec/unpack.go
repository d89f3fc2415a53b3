package containerexec

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/archive"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	continuity "github.com/containerd/continuity/fs"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/sheaf-run/agent/sheaf"
)

// The names with which a layer removes one file of the layers below it, or all of a directory.
const (
	whiteoutPrefix = ".wh."
	opaqueWhiteout = ".wh..wh..opq"
)

// unpack writes the files of an image to dir/root, and its config to dir/config.json.
func unpack(ctx context.Context, store content.Provider, manifest v1.Manifest, dir string) error {
	config, err := content.ReadBlob(ctx, store, manifest.Config)
	if err != nil {
		return err
	}
	var spec v1.Image
	if err := json.Unmarshal(config, &spec); err != nil {
		return corruptImage("its config cannot be read: %v", err)
	}
	diffIDs := spec.RootFS.DiffIDs
	if len(diffIDs) != len(manifest.Layers) {
		return corruptImage("it has %d layers, and its config lists %d", len(manifest.Layers), len(diffIDs))
	}
	u := &unpacker{root: filepath.Join(dir, "root"), devices: map[string]bool{}}
	if err := os.MkdirAll(u.root, 0o755); err != nil {
		return err
	}
	for i, layer := range manifest.Layers {
		if err := u.applyLayer(ctx, store, layer, diffIDs[i]); err != nil {
			return fmt.Errorf("unpack layer %s: %w", layer.Digest, err)
		}
	}
	return errors.Join(addMountPoints(u.root), os.WriteFile(filepath.Join(dir, "config.json"), config, 0o600))
}

func corruptImage(format string, args ...any) error {
	return sheaf.Invalid.Errorf(format, args...).WithField("config.image").WithHint("build the image again")
}

// unpacker applies the layers of an image to a directory, without root.
type unpacker struct {
	root    string
	devices map[string]bool // the names of the devices that were left out
	written map[string]bool // the host's paths of the current layer's entries, and of their parents
}

// applyLayer checks the layer against the digest that the config has for its uncompressed bytes.
func (u *unpacker) applyLayer(ctx context.Context, store content.Provider, layer v1.Descriptor, diffID digest.Digest) error {
	if err := diffID.Validate(); err != nil {
		return corruptImage("its diff_id %q is invalid", diffID)
	}
	blob, err := store.ReaderAt(ctx, layer)
	if err != nil {
		return err
	}
	defer blob.Close()
	stream, err := compression.DecompressStream(content.NewReader(blob))
	if err != nil {
		return err
	}
	defer stream.Close()
	verifier := diffID.Verifier()
	u.written = map[string]bool{u.root: true}
	_, err = archive.Apply(ctx, u.root, io.TeeReader(stream, verifier),
		archive.WithNoSameOwner(), archive.WithFilter(u.filter), archive.WithConvertWhiteout(u.applyWhiteout))
	if err != nil {
		return err
	}
	if _, err := io.Copy(verifier, stream); err != nil { // the padding after the last entry
		return err
	}
	if !verifier.Verified() {
		return corruptImage("its content does not match the diff_id %s in the config", diffID)
	}
	return nil
}

// filter reduces an entry to what a user without root can create, and then change and delete.
func (u *unpacker) filter(h *tar.Header) (keep bool, _ error) {
	h.Mode, h.PAXRecords = h.Mode&0o1777|0o600, nil
	if h.Typeflag == tar.TypeDir {
		h.Mode |= 0o700
	}
	name := filepath.Join("/", h.Name)
	isLinkToDevice := h.Typeflag == tar.TypeLink && u.devices[filepath.Join("/", h.Linkname)]
	if h.Typeflag == tar.TypeChar || h.Typeflag == tar.TypeBlock || isLinkToDevice {
		u.devices[name] = true
		return false, nil
	}
	delete(u.devices, name)
	return true, nil
}

// applyWhiteout is called for each entry, and reports whether to write it. A whiteout applies only to lower layers, wherever it stands in
// its own.
func (u *unpacker) applyWhiteout(_ *tar.Header, path string) (write bool, _ error) {
	dir, name := filepath.Split(path)
	removed, isWhiteout := strings.CutPrefix(name, whiteoutPrefix)
	switch {
	case name == opaqueWhiteout:
		u.markWritten(filepath.Clean(dir))
		return false, u.removeLower(filepath.Clean(dir))
	case isWhiteout:
		return false, u.removeLower(filepath.Join(dir, removed))
	}
	u.markWritten(path)
	return true, nil
}

func (u *unpacker) markWritten(path string) {
	for ; !u.written[path]; path = filepath.Dir(path) {
		u.written[path] = true
	}
}

// removeLower removes what lower layers have put at a path and below it.
func (u *unpacker) removeLower(path string) error {
	return filepath.WalkDir(path, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil || u.written[path]:
			return err
		}
		if err := os.RemoveAll(path); err != nil || !entry.IsDir() {
			return err
		}
		return fs.SkipDir
	})
}

// addMountPoints creates what Apptainer expects in an image. An entry that exists, also as a link that leaves the image, stays as it is.
func addMountPoints(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range []string{"dev", "proc", "sys", "tmp", "etc", "run", "var", "var/tmp", workPath[1:]} {
		_ = root.Mkdir(name, 0o755)
	}
	for _, name := range []string{"etc/passwd", "etc/group", "etc/hosts", "etc/resolv.conf", initPath[1:]} {
		if f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644); err == nil {
			_ = f.Close() // it is empty
		}
	}
	return nil
}

// addWorkingDir creates the working directory that the config of an unpacked image names. Its layers need not have it, and Apptainer
// creates none.
func (img *image) addWorkingDir() {
	if dir, err := continuity.RootPath(img.root(), img.config.WorkingDir); err == nil {
		_ = os.MkdirAll(dir, 0o755) // otherwise a task that starts there reports it
	}
}
