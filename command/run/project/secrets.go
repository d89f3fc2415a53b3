package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// maxKeyBytes is the size of the largest file that is checked for a private key.
const maxKeyBytes = 16 << 10

var (
	secretName = regexp.MustCompile(`^(\.env\..*|.*\.(env|p12|pfx|ppk)|\.(envrc|ssh|gnupg|aws|netrc|pgpass|git-credentials))$`)
	sampleName = regexp.MustCompile(`example|sample|template`)
	keyExts    = []string{"", ".pem", ".key", ".p8", ".asc", ".json"}
	privateKey = regexp.MustCompile(`-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----(\s|\\n)`)
)

// isSecret reports whether a file or directory has variables or private keys.
func isSecret(name string, info fs.FileInfo) bool {
	base := filepath.Base(name)
	if secretName.MatchString(base) && !sampleName.MatchString(base) {
		return true
	}
	if !info.Mode().IsRegular() || info.Size() > maxKeyBytes || !slices.Contains(keyExts, strings.ToLower(filepath.Ext(base))) {
		return false
	}
	data, _ := os.ReadFile(name) // the upload reports errors
	return privateKey.Match(data)
}

// leadsToSecret reports whether a path is a secret, or is in a directory of them.
func (d Dir) leadsToSecret(p string) bool {
	for ; !IsAncestor(p); p = path.Dir(p) {
		target, _ := filepath.EvalSymlinks(d.Local(p)) // Stat fails too
		if info, err := os.Stat(target); err == nil && (isSecret(d.Local(p), info) || isSecret(target, info)) {
			return true
		}
	}
	return false
}

// StaysBehind reports whether a directory that exists never travels, because of its kind.
func (d Dir) StaysBehind(dir string) bool {
	name := d.Local(dir)
	info, err := os.Stat(name)
	return err == nil && (isToolDir(name) || isSecret(name, info))
}
