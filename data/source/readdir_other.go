//go:build !linux

package source

// direntBufferSize is 0: only Linux reads directories into a buffer of its own.
const direntBufferSize = 0

func openRoot(path string) (rootDir, error) { return openPortableRoot(path) }

func (s *fileSource) readDir(path string, _ []byte) (*dirListing, error) {
	return s.readPortableDir(path)
}
