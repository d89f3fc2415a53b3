package project

import (
	"os"
	"path"
	"path/filepath"

	"github.com/sheaf-run/agent/userfiles/ignore"
)

// leadsToSecret reports whether a path is a secret, or is in a directory of them.
func (d Dir) leadsToSecret(p string) bool {
	for ; !IsAncestor(p); p = path.Dir(p) {
		target, _ := filepath.EvalSymlinks(d.Local(p)) // Stat fails too
		if info, err := os.Stat(target); err == nil && (ignore.IsSecret(d.Local(p), info) || ignore.IsSecret(target, info)) {
			return true
		}
	}
	return false
}

// StaysBehind reports whether a directory that exists never travels, because of its kind.
func (d Dir) StaysBehind(dir string) bool {
	name := d.Local(dir)
	info, err := os.Stat(name)
	return err == nil && (ignore.IsToolDir(name) || ignore.IsSecret(name, info))
}
