package pipeline

import (
	"net/url"
	"os"
	"path/filepath"
)

// localPath returns the path of a source that is a file:// URL.
func localPath(source string) (path string, ok bool) {
	u, err := url.Parse(source)
	if err != nil || u.Scheme != "file" {
		return "", false
	}
	return u.Path, true
}

// shortPath returns an absolute path relative to the working directory, if it is below that.
func shortPath(path string) string {
	cwd, err := os.Getwd()
	if err != nil {
		return path
	}
	rel, err := filepath.Rel(cwd, path)
	if err != nil || !filepath.IsLocal(rel) {
		return path
	}
	return rel
}
