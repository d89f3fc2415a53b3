package journal

import (
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

var (
	// spelledWord matches a comment line, or a word that may be a name or a path. quotedText matches a path with spaces too.
	spelledWord = regexp.MustCompile(`(?m)^[ \t]*#.*|[^\s"'()<>,;:=|&` + "`" + `]+`)
	quotedText  = regexp.MustCompile(`(?m)^[ \t]*#.*|"[^"\n]*"|'[^'\n]*'`)
	// joinsPath matches a script that may build the path of a directory beside its own from words.
	joinsPath = regexp.MustCompile(`\.\.|parent|dirname|pardir`)
)

// addImported searches the scripts that the command uses, and those whose names they have. The others may be for other steps. It adds
// the modules that they import from the directory above, and reports whether it searched any.
func (s *codeSearch) addImported() (more bool) {
	for _, path := range slices.Sorted(maps.Keys(s.roles)) {
		role := s.roles[path]
		if s.used[path] || len(s.used) >= maxScripts ||
			role != roleProgram && (role != roleSource || !s.spelled[stemOf(path)] && !slices.Contains(s.scripts, path)) {
			continue
		}
		s.used[path] = true
		text := s.readSource(path)
		if text == "" {
			continue
		}
		more = true
		for _, word := range slices.Concat(spelledWord.FindAllString(text, -1), quotedText.FindAllString(text, -1)) {
			if word := strings.Trim(word, `"'`); word != "" && strings.TrimSpace(word + "x")[0] != '#' {
				s.spelled[word], s.spelled[stemOf(word)], s.spelled[strings.TrimPrefix(filepath.Ext(word), ".")] = true, true, true
				if ext := filepath.Ext(word); word == ext || strings.ContainsAny(word, "{$%") {
					s.spelled["*"+ext] = true // it builds such names
				}
			}
		}
		s.notePlace(text)
		s.addChildPrograms(text)
		s.addSiblings(path, text)
		s.addRooted(path, text)
		s.findOutsidePaths(path, scriptscan.JoinPaths(text, "."), s.addOutsidePath)
		if scriptscan.NamesParent(text) {
			s.parents = append(s.parents, "..", filepath.Join(filepath.Dir(path), ".."))
		}
		for _, i := range scriptscan.MentionedImports(text) {
			if i.Level == 0 {
				s.addFromParents(stemOf(i.Module))
			}
		}
	}
	return more
}

// addSiblings adds the directories beside that of a script which it may reach by a joined path, as in join("..", "lib").
func (s *codeSearch) addSiblings(script, text string) {
	if !joinsPath.MatchString(text) {
		return
	}
	for _, quoted := range quotedText.FindAllString(text, -1) {
		name, _, _ := strings.Cut(strings.Trim(quoted, `"'/`), "/")
		if name == "" || name[0] == '.' || quoted[0] != '"' && quoted[0] != '\'' {
			continue
		}
		if dir := filepath.Join(filepath.Dir(script), "..", name); isDir(dir) {
			s.addOutsidePath(dir, script)
		}
	}
}

// addFromParents adds a module or package, but not the unrelated scripts beside it.
func (s *codeSearch) addFromParents(name string) {
	for _, dir := range s.parents {
		path := s.clean(filepath.Join(dir, name))
		if _, known := s.roles[path+".py"]; !known && !s.isItem(path+".py") && s.isSource(path+".py") {
			s.roles[path+".py"] = roleSource
		} else if isDir(path) {
			s.addModuleDir(path)
		}
	}
}

// addSpelled adds the items and the files below -o that those scripts spell out, such as a control sample.
func (s *codeSearch) addSpelled() {
	for _, word := range slices.Sorted(maps.Keys(s.spelled)) {
		if s.own == nil || !strings.ContainsAny(word, "./") {
			continue
		}
		path := s.clean(word)
		isControl, isBelow := s.isItem(path) && !s.own.items[xxh3.HashString(path)], s.isOut(path) && !s.isOwn(path) && !s.isItem(path)
		if _, known := s.roles[path]; !known && (isControl || isBelow) && isInput(path) {
			s.roles[path] = roleListed
		} else if isBelow {
			s.addListed(path, false)
		}
	}
}
