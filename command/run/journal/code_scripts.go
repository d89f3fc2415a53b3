package journal

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
)

const (
	// maxScripts bounds the shell scripts that are searched for other scripts: each word costs a search of PATH.
	maxScripts = 64
	// maxScriptPaths bounds the paths in scripts of any language that are looked up.
	maxScriptPaths = 5000
)

var (
	// ownDir matches how a script finds its directory.
	ownDir = regexp.MustCompile(`\$\(dirname (-- )?"?\$(0|\{0\}|BASH_SOURCE|\{BASH_SOURCE(\[0\])?\})"?\)`)
	// outsidePath matches a word that may be a path outside the working directory. It may follow the script's directory, as in "/../lib".
	outsidePath = regexp.MustCompile(`^(?:\.?/)?(\.\.(?:/.*)?)$|^(~/.+|/[^/]+/.+)$`)
	// computedDir matches a variable or a field that may be the script's directory, before a path that leads up from it.
	computedDir = regexp.MustCompile(`^[$%]?\w+(/\.\.(?:/.*)?)$`)
	// systemDirs have no scripts of the user.
	systemDirs = []string{"/usr", "/bin", "/sbin", "/lib", "/etc", "/nix", "/snap", "/dev", "/proc", "/sys"}
)

// lookPath returns the program that a word names in PATH, or "".
func (s *codeSearch) lookPath(word string) string {
	if word == "" || strings.Contains(word, "/") {
		return ""
	}
	for _, dir := range filepath.SplitList(s.getenv("PATH")) {
		path := filepath.Join(dir, word)
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			if realDir, err := filepath.EvalSymlinks(s.clean(dir)); err == nil { // /bin and /usr/bin may be the same
				return filepath.Join(realDir, word)
			}
			return path
		}
	}
	return ""
}

// resolve returns a path without links, relative if it is below the working directory, or "" if it is not the user's own.
func (s *codeSearch) resolve(path string) string {
	if !filepath.IsAbs(path) {
		path = filepath.Join(s.realCwd, path)
	}
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return ""
	}
	if inside, err := filepath.Rel(s.realCwd, path); err == nil && filepath.IsLocal(inside) {
		path = inside
	}
	if isInstalled(path) {
		return ""
	}
	return path
}

// readSource returns the text of one of the user's own source files, or "".
func (s *codeSearch) readSource(path string) string {
	if s.resolve(path) == "" {
		return ""
	}
	if text := scriptscan.ReadText(path); !strings.Contains(text, "\x00") {
		return text
	}
	return ""
}

// isInstalled reports whether a path belongs to the system, a package, the programs of an environment, or a version manager.
func isInstalled(path string) bool {
	if isWithin(path, systemDirs...) {
		return true
	}
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		name := filepath.Base(path)
		if name == "shims" || slices.Contains(packageDirs, name) || name == "bin" && hasPackageMarker(filepath.Dir(path)) {
			return true
		}
	}
	return false
}

// addModuleDir adds a directory in which a script may find its modules.
func (s *codeSearch) addModuleDir(dir string) {
	if dir = s.resolve(dir); dir != "" && dir != "/" && dir != filepath.Clean(os.TempDir()) {
		s.dirs = append(s.dirs, dir)
	}
}

// followScript adds the directory of a script's real file, where interpreters look for modules, and queues a shell script for
// searchScripts.
func (s *codeSearch) followScript(path string, head []byte) {
	if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		if target := s.resolve(path); target != "" {
			s.addModuleDir(filepath.Dir(target))
		}
	}
	if (scriptscan.IsShell(path, string(head)) || scriptscan.IsMakefile(path)) && s.resolve(path) != "" {
		s.scripts = append(s.scripts, path)
	}
}

// searchScripts adds the scripts that shell scripts name.
func (s *codeSearch) searchScripts() {
	seen := map[string]bool{}
	for i := 0; i < min(len(s.scripts), maxScripts); i++ {
		text, sourced, dir := scriptscan.ReadText(s.scripts[i]), false, filepath.Dir(s.scripts[i])
		getenv := func(name string) string {
			if name == "SHEAF_OWN_DIR" {
				return dir
			}
			return s.getenv(name)
		}
		fields := shellscript.Fields(ownDir.ReplaceAllLiteralString(text, "${SHEAF_OWN_DIR}"), getenv)
		if scriptscan.IsMakefile(s.scripts[i]) {
			fields = s.makefileFields(text)
		}
		for _, field := range fields {
			if s.noteAppended(field); !field.Written && (sourced || !seen[field.Text]) {
				s.addCalled(field.Text, sourced)
				s.addMakefiles(field.Text)
				s.findOutsidePaths(s.scripts[i], field.Text, s.notePath)
				s.addCalled(s.findProgram(field.Text), sourced)
			}
			seen[field.Text], sourced = true, field.Text == "." || field.Text == "source"
		}
	}
}

// addMakefiles adds the files that a word reads by default, if it is make or just.
func (s *codeSearch) addMakefiles(word string) {
	for _, name := range scriptscan.DefaultMakefiles(word) {
		s.addFile(name, true)
	}
}

// makefileFields returns the words of a makefile, which no shell can parse.
func (s *codeSearch) makefileFields(text string) (fields []shellscript.Field) {
	words := wordPatterns[1].FindAllString(scriptscan.TrimRecipes(text), -1)
	for i, word := range words {
		fields = append(fields, shellscript.Field{Text: s.expand(word), Written: i > 0 && words[i-1] == ">"})
	}
	return fields
}

// addCalled adds a file that a shell script names, if it is a script of the user. One that it sources may have any name, as .env.
func (s *codeSearch) addCalled(path string, sourced bool) {
	path = s.clean(path)
	s.addEditable(path)
	info, err := os.Stat(path)
	if _, known := s.roles[path]; known || err != nil || !info.Mode().IsRegular() || info.Size() > maxSourceBytes || s.isItem(path) ||
		s.isOwn(path) || s.resolve(path) == "" || filepath.Dir(path) == filepath.Clean(os.TempDir()) {
		return
	}
	if head := readHead(path); sourced || scriptscan.HasCodeExt(path) || bytes.HasPrefix(head, []byte("#!")) {
		s.roles[path] = roleSource
		s.addModuleDir(filepath.Dir(path))
		s.followScript(path, head)
	} else if scriptscan.IsExecutable(head) {
		s.addLibraries(path)
	}
}

// findOutsidePaths passes to add the paths outside the working directory that a script in any language names. A relative path may
// begin at the working directory or at that of the script.
func (s *codeSearch) findOutsidePaths(script, text string, add func(path, script string)) {
	isQuote := func(r rune) bool { return r == '"' || r == '\'' || r == '\n' }
	for quoted := range strings.FieldsFuncSeq(text, isQuote) {
		if !strings.Contains(quoted, "/") {
			continue
		}
		words := strings.FieldsFunc(quoted, func(r rune) bool { return strings.ContainsRune(" \t\r`()[]{}<>,;:=", r) })
		for _, word := range append(words, quoted) {
			if word != "" && (word[0] == '-' || word[0] == '@') {
				word = word[len(pathLead.FindString(word)):]
			}
			if strings.Contains(word, "/..") {
				word = computedDir.ReplaceAllString(word, "$1")
			}
			if word == "" || !strings.Contains("./~", word[:1]) {
				continue
			}
			if match := outsidePath.FindStringSubmatch(word); match != nil && match[1] != "" {
				add(filepath.Join(filepath.Dir(script), match[1]), script)
				add(match[1], script)
			} else if match != nil {
				add(s.expand(word), script)
			}
		}
	}
}

// addOutsidePath adds a script, or the directory that a path of a script names or is in.
func (s *codeSearch) addOutsidePath(path, script string) {
	if path = s.clean(path); s.paths[path] || len(s.paths) >= maxScriptPaths || isWithin(path, systemDirs...) {
		return
	}
	if s.paths[path] = true; !isDir(path) {
		s.addCalled(path, false)
		path = filepath.Dir(path)
	}
	if !filepath.IsLocal(path) && !s.isWide(path, script) && !s.isOut(path) && !slices.Contains(s.dirs, s.alias(path)) {
		s.addModuleDir(path)
	}
}

// isWide reports whether a directory is or contains the working, the home or a temporary directory, or that of a script. Such a one is
// full of unrelated scripts.
func (s *codeSearch) isWide(dir, script string) bool {
	realPath := func(path string) string {
		if !filepath.IsAbs(path) {
			path = filepath.Join(s.realCwd, path)
		}
		path, _ = filepath.EvalSymlinks(path) // a missing one is empty
		return path
	}
	dir = realPath(dir)
	return dir == "" || slices.ContainsFunc([]string{".", filepath.Dir(script), s.getenv("HOME"), os.TempDir(), "/tmp", "/var/tmp"},
		func(inner string) bool { return isWithin(realPath(inner), dir) })
}
