package containerd

import (
	"errors"
	"io/fs"
	"os"
	"slices"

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

// hasLoader reports whether one of the loaders exists, or may exist: links that lead out of the image are not
// followed.
func hasLoader(root *os.Root) bool {
	return slices.ContainsFunc(loaders32, func(path string) bool {
		_, err := root.Lstat(path)
		return !errors.Is(err, fs.ErrNotExist)
	})
}
