package project

import (
	"path"
	"regexp"
)

var (
	// computedPart matches a variable or a field of a format within a word.
	computedPart = regexp.MustCompile(`\$\{?\w*\}?|\{\w*\}|%[sd]`)
	// probeIdiom matches the usual ways to read a file that may be missing, as saved state is at first.
	probeIdiom = regexp.MustCompile(`\b(exists\w*|is_?file)\(|FileNotFoundError|(\[|\btest|\bif) +(! +)?-[efrs] |\bcat [^;|]*2> */dev/null`)
)

// mentions is what the command and the scripts of CheckScripts seem to do with files.
type mentions struct {
	patterns map[string]bool // the words that may be read, as globs
	probes   bool
}

func (m *mentions) addLine(line string) {
	m.probes = m.probes || probeIdiom.MatchString(line)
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

// mayRead reports whether a script looks for files, and has a word that matches the end of a path.
func (m *mentions) mayRead(p string) bool {
	if !m.probes {
		return false
	}
	for pattern := range m.patterns {
		if matches, _ := path.Match(pattern, p); matches || pattern == path.Ext(p) || pattern == path.Base(p) {
			return true
		} else if matches, _ = path.Match(pattern, path.Base(p)); matches {
			return true
		}
	}
	return false
}

// IsEnvironment reports whether a directory is a virtualenv or a conda environment.
func IsEnvironment(dir string) bool { return hasMarker(dir, environmentMarkers) }
