package containerd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/opencontainers/runtime-spec/specs-go"
)

// loaders32 are the program loaders of the 32-bit machines that a 64-bit machine can run. An image that
// contains one has 32-bit programs.
var loaders32 = []string{
	"lib/ld-linux.so.2", "lib/ld-musl-i386.so.1",
	"lib/ld-linux-armhf.so.3", "lib/ld-linux.so.3", "lib/ld-musl-armhf.so.1",
}

// restrictArchitectures allows an image's programs only the system calls of this machine, unless the image has programs for
// another. A filter for the others too takes three times as long to build, for each container: a quarter of
// the time to create one.
func restrictArchitectures(filter *specs.LinuxSeccomp, foreign bool) {
	if filter != nil && !foreign && len(filter.Architectures) > 0 {
		filter.Architectures = filter.Architectures[:1]
	}
}

// needsForeignABI reports whether an image has programs for other machines, judging by its declared architecture
// and the files that it is mounted with.
func needsForeignABI(ctx context.Context, architecture string, files []mount.Mount) (bool, error) {
	if architecture != runtime.GOARCH {
		return true, nil
	}
	found := false
	if err := mount.WithTempMount(ctx, files, func(dir string) error {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		defer root.Close()
		found = hasLoader(root)
		return nil
	}); err != nil {
		return false, fmt.Errorf("inspect its files: %w", err)
	}
	return found, nil
}

// hasLoader reports whether one of the loaders exists, or may exist: links that lead out of the image are not
// followed.
func hasLoader(root *os.Root) bool {
	return slices.ContainsFunc(loaders32, func(path string) bool {
		_, err := root.Lstat(path)
		return !errors.Is(err, fs.ErrNotExist)
	})
}
