package containerexec

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	continuity "github.com/containerd/continuity/fs"
	"github.com/opencontainers/runtime-spec/specs-go"
)

// bundleRoot builds the root of a container of runc or crun. Their versions reject a mount on /, ignore it, or leave it writable. So the
// root is a plain directory of the bundle, and each top directory of the image is an overlay of its own. Mount points never alter the
// cached image.
type bundleRoot struct {
	image    string // the unpacked image
	bundle   string
	writable bool
}

// path returns the host's path of a file in the container's root directory.
func (r bundleRoot) path(target string) string { return filepath.Join(r.bundle, "rootfs", target) }

// build returns the mounts that put the image into the root, followed by the others. It creates their mount points, and workDir.
func (r bundleRoot) build(others []specs.Mount, workDir string) ([]specs.Mount, error) {
	entries, err := os.ReadDir(r.image)
	if err := errors.Join(err, os.Mkdir(r.path("/"), 0o755)); err != nil {
		return nil, err
	}
	var mounts []specs.Mount
	for _, entry := range entries {
		target := "/" + entry.Name()
		isHidden := slices.ContainsFunc(others, func(m specs.Mount) bool { return m.Destination == target })
		if isHidden && entry.Type() != fs.ModeSymlink {
			continue
		}
		m, err := r.addEntry(target, entry)
		if err != nil {
			return nil, err
		}
		mounts = append(mounts, m...)
	}
	for _, m := range others {
		info, err := os.Stat(m.Source)
		isFile := m.Type == "bind" && err == nil && !info.IsDir() // the runtime reports a missing source
		if err := r.addMountPoint(m.Destination, isFile); err != nil {
			return nil, err
		}
	}
	return append(mounts, others...), r.addMountPoint(workDir, false)
}

// addEntry adds an entry of the image's root directory, and returns the mount that it needs, if any.
func (r bundleRoot) addEntry(target string, entry fs.DirEntry) ([]specs.Mount, error) {
	source, own := r.image+target, r.path(target)
	info, err := entry.Info()
	switch {
	case err != nil:
		return nil, err
	case entry.Type() == fs.ModeSymlink:
		link, err := os.Readlink(source)
		return nil, errors.Join(err, os.Symlink(link, own))
	case entry.IsDir() && !r.writable && isEmpty(source): // about half of them are, and each overlay costs CPU time
		return nil, errors.Join(os.Mkdir(own, 0o755), os.Chmod(own, info.Mode()))
	case entry.IsDir() && r.writable:
		upper, work := filepath.Join(r.bundle, "upper", target), filepath.Join(r.bundle, "work", target)
		m := overlay(target, "lowerdir="+escapeOverlay(source), "upperdir="+escapeOverlay(upper), "workdir="+escapeOverlay(work),
			"volatile") // otherwise unmounting syncs the whole disk
		return []specs.Mount{m}, errors.Join(os.MkdirAll(upper, 0o755), os.Chmod(upper, info.Mode()), os.MkdirAll(work, 0o755))
	case entry.IsDir(): // without an upper directory, an overlay is read-only. The upper layer has the mount points
		m := overlay(target, "lowerdir="+escapeOverlay(own)+":"+escapeOverlay(source))
		return []specs.Mount{m}, errors.Join(os.Mkdir(own, 0o755), os.Chmod(own, info.Mode()))
	case entry.Type().IsRegular() && r.writable:
		return nil, errors.Join(continuity.CopyFile(own, source), os.Chmod(own, info.Mode()))
	}
	return []specs.Mount{ociBind(source, target, true)}, os.WriteFile(own, nil, 0o644)
}

func isEmpty(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) == 0
}

// addMountPoint creates a path in the root, unless the image has it. The image's links are followed, and do not lead out of it.
func (r bundleRoot) addMountPoint(target string, isFile bool) error {
	inImage, err := continuity.RootPath(r.image, target)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(inImage); err == nil {
		return nil
	}
	return createMountPoint(r.path(strings.TrimPrefix(inImage, r.image)), !isFile)
}

func overlay(target string, options ...string) specs.Mount {
	return specs.Mount{Destination: target, Type: "overlay", Source: "overlay", Options: append(options, "userxattr")}
}

// escapeOverlay escapes a path in the options of an overlay.
var escapeOverlay = strings.NewReplacer(`\`, `\\`, `,`, `\,`, `:`, `\:`).Replace
