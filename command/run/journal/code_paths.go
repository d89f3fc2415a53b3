package journal

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

// maxConfigs and maxConfigBytes bound the files that are searched for the paths of data. Larger ones are data themselves.
const maxConfigs, maxConfigBytes = 64, 64 << 10

var (
	// pathLead matches what may precede a path within a word: short flags, as in -I../lib, or the @ of a file of arguments.
	pathLead = regexp.MustCompile(`^(-[A-Za-z]+|@)`)
	// homeSettings matches the files in the home from which programs read settings, and loginSettings those that tasks do not read.
	homeSettings  = regexp.MustCompile(`^\.(.+(rc|profile|environ|config|\.conf|\.cnf)|jq)$`)
	loginSettings = regexp.MustCompile(`^\.(bash|z|t?csh|ksh|g?vim|nano|input|screen|tmux|x)`)
)

// addAttached adds the paths that are attached to short flags as if they were words of their own. Each letter may be the last flag, so
// it takes the longest rest that exists, or whose directory does.
func (s *codeSearch) addAttached() {
	for _, word := range slices.Sorted(maps.Keys(s.words)) {
		for i := 2; i <= len(pathLead.FindString(word)); i++ {
			path := word[i:]
			if !scriptscan.HasName(path) || i > 2 && (!strings.ContainsAny(path, "./") || isWithin(path, systemDirs...)) {
				break
			}
			if dir, _ := filepath.Split(path); !isGone(path) || isDir(dir) || dir == "" && pattern.HasMeta(path, 0) {
				if !s.words[path] {
					s.words[path] = true
					s.addListed(path, !isDir(path))
					s.addPrefixed(path)
				}
				break
			}
		}
	}
}

// notePath adds a path outside the working directory to those that listNamed looks up. Unlike addOutsidePath, it makes nothing code.
func (s *codeSearch) notePath(path, _ string) {
	path = s.clean(path)
	if _, known := s.paths[path]; !known && len(s.paths) < maxScriptPaths && !filepath.IsLocal(path) && !isWithin(path, systemDirs...) {
		s.paths[path] = false
	}
}

// listNamed adds to the other files those outside the working directory that scripts, their variables, configurations and manifests name,
// also by a glob or a prefix. It returns the directories that they name. Configurations and manifests are the small text files of the
// command, of its scripts and of the first items.
func (j *Journal) listNamed() (dirs []string) {
	s, seen := j.named.search, map[string]bool{}
	finder := namedFinder{search: s, listings: map[string][]string{}} // the listings of j.named must not precede the tasks
	var named []string
	add := func(path string) {
		if path = s.clean(path); seen[path] || len(seen) >= maxScriptPaths || filepath.IsLocal(path) || isWithin(path, systemDirs...) {
			return
		}
		seen[path] = true
		_, isCode := s.roles[path]
		if _, byAlias := s.roles[s.alias(path)]; isCode || byAlias || s.isOwn(path) {
			return
		}
		if isInput(path) {
			named = append(named, path)
		} else if isDir(path) && !s.visited[path] && !s.visited[s.alias(path)] && !s.isWide(path, ".") {
			dirs = append(dirs, path)
		}
	}
	lookUp := func(path, _ string) {
		if path = s.clean(path); seen[path] || len(seen) >= maxScriptPaths {
			return
		}
		if add(path); seen[path] && isGone(path) {
			if !pattern.HasMeta(path, 0) {
				path += ".*"
			}
			var set namedSet
			for _, match := range finder.expand(path, &set) {
				add(match)
			}
			if set.entries > maxListed {
				add(filepath.Dir(path[:strings.IndexAny(path+"*", "*?[")]))
			}
		}
	}
	s.findOutsidePaths(".", scriptscan.JoinPaths(strings.Join(s.code.Command, "\n"), "."), lookUp)
	for _, path := range slices.Sorted(maps.Keys(s.paths)) {
		lookUp(path, "")
	}
	files := slices.DeleteFunc(slices.Sorted(maps.Keys(s.roles)), func(path string) bool { return s.roles[path] != roleData })
	for _, path := range slices.Concat(s.others, named) {
		if len(files) < maxConfigs/2 && (s.isSpelled(path) || seen[path]) && isInput(path) {
			files = append(files, path)
		}
	}
	for i := range min(j.plan.Items, maxConfigs) {
		files = append(files, j.plan.Paths(i)...)
	}
	for _, file := range files[:min(len(files), maxConfigs)] {
		if fileSize(file) <= maxConfigBytes {
			s.findOutsidePaths(file, os.Expand(s.readSource(file), s.getenv), lookUp)
		}
	}
	s.others = append(s.others, named...)
	return dirs
}

// listSettings adds to the other files the settings in the home, such as .Rprofile. It returns the directories in ~/.config that are
// named after a program of the command.
func (s *codeSearch) listSettings(home string) (dirs []string) {
	entries, _ := os.ReadDir(home) // tasks cannot read it either
	for _, e := range entries {
		if !e.IsDir() && homeSettings.MatchString(e.Name()) && !loginSettings.MatchString(e.Name()) {
			s.others = append(s.others, filepath.Join(home, e.Name()))
		}
	}
	for _, word := range slices.Concat(s.code.Command[:min(len(s.code.Command), 1)], slices.Sorted(maps.Keys(s.programs))) {
		if dir := filepath.Join(home, ".config", filepath.Base(word)); home != "" && scriptscan.HasName(filepath.Base(word)) && isDir(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
