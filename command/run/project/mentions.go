package project

import (
	"path"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

// mentions is what the command and the scripts of CheckScripts seem to do with files.
type mentions struct {
	patterns map[string]bool // the words that may be read, as globs
}

func (m *mentions) addWord(word string) {
	if word = scriptscan.FieldsToGlob(word); isRelativeWord(word) {
		m.patterns[path.Clean(word)] = true
	}
}

// namesDir reports whether a word is a directory, or a path directly in it.
func (m *mentions) namesDir(dir string) bool {
	for pattern := range m.patterns {
		if dir != "." && (pattern == dir || path.Dir(pattern) == dir) {
			return true
		}
	}
	return false
}
