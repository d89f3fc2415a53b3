package upload

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/sheaf-run/agent/data/pack"
)

// cacheTTL is how long an index stays in the stat cache after it was written. Its files are read once more after that.
const cacheTTL = 30 * 24 * time.Hour

// statCache keeps the index of each group under a digest of the stats of its files, so that unchanged files are not read. Each
// file has an index followed by its sha256. Commands may share the directory, and it may be deleted between commands.
type statCache struct {
	dir     string                 // "" if the user has none
	temp    func() (string, error) // creates the directory for indexes that cannot be cached
	tempDir string                 // "" until temp is called
}

func openStatCache() *statCache {
	c := &statCache{}
	if dir, err := os.UserCacheDir(); err == nil {
		dir = filepath.Join(dir, "sheaf", "uploads")
		if os.MkdirAll(dir, 0o700) == nil {
			c.dir, _ = filepath.EvalSymlinks(dir) // "" after an error
		}
	}
	c.temp = sync.OnceValues(func() (dir string, err error) {
		if c.tempDir, err = os.MkdirTemp(c.dir, "sheaf-upload-"); err != nil {
			c.tempDir, err = os.MkdirTemp("", "sheaf-upload-")
		}
		return c.tempDir, err
	})
	return c
}

// readIndex returns the encoded index in a file of the cache.
func readIndex(file string) ([]byte, pack.Digest, error) {
	b, err := os.ReadFile(file)
	if err != nil || len(b) <= sha256.Size {
		return nil, pack.Digest{}, &changedError{file}
	}
	index, digest := b[:len(b)-sha256.Size], pack.Digest(b[len(b)-sha256.Size:])
	if sha256.Sum256(index) != digest {
		return nil, pack.Digest{}, &changedError{file}
	}
	return index, digest, nil
}

// load fills in a group from the cache, and reports whether it is there.
func (c *statCache) load(name string, g *group) bool {
	if c.dir == "" {
		return false
	}
	g.file = filepath.Join(c.dir, name)
	b, digest, err := readIndex(g.file)
	if err == nil {
		g.index = pack.Ref{Digest: digest, Size: int64(len(b))}
		g.packs, err = pack.DecodePacks(b)
	}
	return err == nil
}

// store writes the index of a group, and fills in the group. Unless it is cacheable, it lasts only until close.
func (c *statCache) store(name string, cacheable bool, index *pack.Index, g *group) error {
	b := index.Encode()
	g.index = pack.Ref{Digest: sha256.Sum256(b), Size: int64(len(b))}
	g.packs = index.Packs
	dir, err := c.temp()
	if err == nil {
		g.file = filepath.Join(dir, name)
		err = os.WriteFile(g.file, append(b, g.index.Digest[:]...), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the index of the upload: %w", err)
	}
	if !cacheable || c.dir == "" {
		return nil
	}
	cached := filepath.Join(c.dir, name)
	if os.Rename(g.file, cached) == nil {
		g.file = cached
	}
	return nil
}

// close deletes the indexes that were not cached. If any were written, it also deletes old ones and what killed commands have left.
func (c *statCache) close() {
	if c.tempDir == "" {
		return
	}
	_ = os.RemoveAll(c.tempDir)
	entries, _ := os.ReadDir(c.dir)
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && time.Since(info.ModTime()) > cacheTTL {
			_ = os.RemoveAll(filepath.Join(c.dir, e.Name()))
		}
	}
}
