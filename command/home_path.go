package command

import (
	"os"
	"path/filepath"
	"strings"
)

// inHome replaces ~ at the beginning of a path by the person's home directory. Shells do not, after a = or in quotes.
func inHome(p string) string {
	rest, ok := strings.CutPrefix(p, "~")
	if home := homeDir(); ok && home != "" && (rest == "" || os.IsPathSeparator(rest[0])) {
		return home + rest
	}
	return p
}

func homeDir() string {
	home, err := os.UserHomeDir()
	if err != nil || !filepath.IsAbs(home) {
		return ""
	}
	return home
}
