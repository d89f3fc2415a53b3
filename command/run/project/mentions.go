package project

import (
	"path"
	"regexp"
)

// computedPart matches a variable or a field of a format within a word.
var computedPart = regexp.MustCompile(`\$\{?\w*\}?|\{\w*\}|%[sd]`)

// mentions is what the command and the scripts of CheckScripts seem to do with files.
type mentions struct {
	patterns map[string]bool // the words that may be read, as globs
}

func (m *mentions) addWord(word string) {
	if word = computedPart.ReplaceAllString(word, "*"); isRelativeWord(word) {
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

// IsEnvironment reports whether a directory is a virtualenv or a conda environment.
func IsEnvironment(dir string) bool { return hasMarker(dir, environmentMarkers) }
