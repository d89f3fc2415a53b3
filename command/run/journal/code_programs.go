package journal

import (
	"cmp"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/pysite"
)

const (
	// programPrefix precedes a name that was found in PATH. Stamp.Content is the hash of its path.
	programPrefix = "\x00program\x00"
	// binaryPrefix precedes the path of such a program if it is not code otherwise.
	binaryPrefix = "\x00binary\x00"
	// searchPathKey is the entry with the hash of PATH.
	searchPathKey = "\x00PATH"
)

// findProgram is like lookPath, and notes the result for scanPrograms.
func (s *codeSearch) findProgram(word string) string {
	path := s.lookPath(word)
	if path != "" {
		s.programs[word] = s.clean(path)
	}
	return path
}

// childProgram matches a call that starts a program, and captures the program's name.
var childProgram = regexp.MustCompile(
	`\b(?i:run|call|check_(?:call|output)|get(?:status)?output|popen|system2?|pipe|(?:exec|spawn)\w*)\b[\s(\[]+f?["']([\w.+-]+)[\s"']`)

// addChildPrograms adds the programs in PATH that a script of any language starts.
func (s *codeSearch) addChildPrograms(text string) {
	for _, match := range childProgram.FindAllStringSubmatch(text, maxScriptPaths) {
		s.addCalled(s.findProgram(match[1]), false)
	}
}

// addEditable adds the editable installs of the Python environment that a program belongs to.
func (s *codeSearch) addEditable(program string) {
	if bin := filepath.Dir(program); filepath.Base(bin) == "bin" && !s.environments[bin] {
		s.environments[bin] = true
		for _, dir := range pysite.EnvironmentDirs(program) {
			s.addModuleDir(dir)
		}
	}
}

// scanPrograms stamps the programs that the command and its shell scripts find in PATH, and describes one that has changed. A new name
// counts only with another PATH: otherwise it comes from a script that was edited, which counts itself, or that tasks wrote.
func (j *Journal) scanPrograms(s *codeSearch) (change string) {
	earlier := j.earlier.code
	differs := func(key string, now stamp) bool {
		j.code = append(j.code, &codeFile{Path: key, Role: roleFound, Generated: true, Stamp: now})
		return earlier[key] != nil && earlier[key].Stamp.Content != now.Content
	}
	otherPath := differs(searchPathKey, stamp{Content: xxh3.HashString(s.getenv("PATH"))})
	for _, name := range slices.Sorted(maps.Keys(s.programs)) {
		path := s.programs[name]
		if differs(programPrefix+name, stamp{Content: xxh3.HashString(path)}) || otherPath && earlier[programPrefix+name] == nil {
			change = strconv.Quote(name) + " is now " + strconv.Quote(path)
		}
		if _, known := s.roles[path]; !known && !s.isItem(path) && !s.isOwn(path) {
			files := statFiles([]string{path}, false)
			if differs(binaryPrefix+path, files.read(cmp.Or(earlier[binaryPrefix+path], &codeFile{}).Stamp, true)) {
				change = strconv.Quote(path) + " was modified"
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(earlier)) {
		if name, ok := strings.CutPrefix(key, programPrefix); ok && otherPath && s.lookPath(name) == "" {
			change = strconv.Quote(name) + " is no longer in PATH"
		}
	}
	return change
}
