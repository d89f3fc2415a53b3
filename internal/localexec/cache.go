package localexec

import (
	"os"
	"path/filepath"
)

// CacheDir returns a directory in the user's cache, which outlives a local command, or "" if the user has no cache.
func CacheDir(name string) string {
	dir, err := os.UserCacheDir()
	if err != nil || !filepath.IsAbs(dir) {
		return ""
	}
	return filepath.Join(dir, "sheaf", name)
}
