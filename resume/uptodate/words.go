package uptodate

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// words finds what the words of a command name.
type words struct {
	paths   *runpath.Paths
	env     []string               // see Command
	isOwn   func(path string) bool // it is a clean path that came through {out}
	seen    map[string]bool
	roles   map[string]journal.Role // of the files, by their clean paths
	bodies  map[string]string       // of the exported functions of bash, by their names
	skipped examples                // directories and globs with more than MaxListed entries
}

// findWords looks up the words of a command. workDir has the words, such as * and ., by which it reads the working directory.
func findWords(c Command, workDir []string, p *runpath.Paths, isOwn func(string) bool) *words {
	w := &words{paths: p, env: c.Env, isOwn: isOwn, seen: map[string]bool{}, roles: map[string]journal.Role{}, bodies: map[string]string{}}
	for _, arg := range slices.Concat(c.Args, c.Env) {
		w.addWord(arg)
		w.addScript(arg)
	}
	for _, path := range c.With {
		w.roles[p.Clean(path)] = journal.RoleWith
		w.addRoot(path)
	}
	for _, path := range c.Matched {
		path = p.Clean(path)
		if !p.IsItem(path) && !isOwn(path) {
			w.roles[path] = journal.RoleWith
		}
	}
	for _, word := range slices.Sorted(maps.Keys(w.seen)) {
		if scriptscan.HasName(word) {
			w.addListed(word)
		}
	}
	for _, word := range workDir {
		w.addTrees(word, true)
	}
	maps.DeleteFunc(w.roles, func(path string, _ journal.Role) bool { return p.IsIgnored(path) })
	return w
}

// addScript adds the words of a shell's command line, except for the files that it writes to.
func (w *words) addScript(script string) {
	for _, reading := range shellscript.Readings {
		previous := ""
		for _, word := range reading.Words(script) {
			word := w.expand(word)
			if previous == ">" || previous == "tee" {
				w.addRoot(word)
			} else {
				w.addWord(word)
			}
			if previous != "tee" || word != "-a" {
				previous = word
			}
		}
	}
	for _, field := range shellscript.Fields(script, w.getenv) {
		if !field.Written {
			w.addWord(field.Text)
		}
	}
}

func (w *words) getenv(name string) string {
	if name == "PWD" { // the variable may be stale
		return w.paths.Cwd
	}
	for _, assignment := range slices.Backward(w.env) {
		if value, ok := strings.CutPrefix(assignment, name+"="); ok {
			return value
		}
	}
	return os.Getenv(name)
}

// expand removes the quotes of a word, and replaces variables and ~.
func (w *words) expand(word string) string {
	if rest, ok := strings.CutPrefix(word, "~/"); ok {
		word = "$HOME/" + rest
	}
	return os.Expand(shellscript.Unquote(word), w.getenv)
}

// addWord adds the file, program and function that a word names, if there are any.
func (w *words) addWord(word string) {
	if w.seen[word] {
		return
	}
	w.seen[word] = true
	if body := w.getenv("BASH_FUNC_" + word + "%%"); body != "" {
		w.bodies[word] = body
		w.addScript(body)
	}
	if len(word) > 2 && word[0] == '-' && scriptscan.HasName(word[2:]) && !runpath.IsGone(word[2:]) { // as in -fscript.awk and -I../lib
		w.addWord(word[2:])
	}
	w.addRoot(word)
	w.addFile(word)
	w.addFile(w.lookPath(word))
}

// addRoot makes the file or directory of a word count. If the word has a placeholder or is new, the directory above does too.
func (w *words) addRoot(word string) {
	if !runpath.MayLeave(word) {
		return
	}
	literal := word[:strings.IndexAny(word+"{", "{*?[")]
	if literal == word || !runpath.IsGone(word) {
		w.paths.AddRoot(word)
	}
	if runpath.IsGone(word) {
		w.paths.AddRoot(filepath.Dir(literal))
	}
}

// lookPath returns the program that a word names in PATH, or "".
func (w *words) lookPath(word string) string {
	if word == "" || strings.Contains(word, "/") {
		return ""
	}
	for _, dir := range filepath.SplitList(w.getenv("PATH")) {
		if info, err := os.Stat(filepath.Join(dir, word)); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return filepath.Join(runpath.RealPath(w.paths.Clean(dir)), word) // /bin and /usr/bin may be the same
		}
	}
	return ""
}

func (w *words) addFile(path string) {
	path = w.paths.Clean(path)
	if _, known := w.roles[path]; known {
		return
	}
	if !runpath.IsInput(path) || runpath.IsWithin(path, "/dev", "/proc", "/sys") || w.isOwn(path) {
		return
	}
	w.roles[path] = journal.RoleData
	if runpath.IsScript(path) || scriptscan.IsExecutable(runpath.ReadHead(path)) {
		w.roles[path] = journal.RoleProgram
	}
}

// addListed adds the files of the directory or glob that a word names. A path without a file of its own may be a prefix, as ../idx/g is
// of the index ../idx/g.1.bt2.
func (w *words) addListed(word string) {
	switch dir, base := filepath.Split(word); {
	case runpath.IsDir(word):
		w.addTrees(word, false) // the directory of the items is often named as a root or a destination
	case pattern.HasMeta(word, 0):
		w.addTrees(word, true)
	case dir != "" && base != "" && !strings.Contains(word, "{") && runpath.IsGone(word):
		w.addTrees(word+".*", false)
	}
}

// addTrees adds the files at and below the matches of a glob. Items count only with readsItems, and only if they are few files.
func (w *words) addTrees(glob string, readsItems bool) {
	roots := []string{glob}
	if !runpath.IsDir(glob) {
		roots, _ = filepath.Glob(glob) // an invalid one is no glob
	}
	var files, items []string
	visit := func(root, path string, e fs.DirEntry) (enter bool) {
		path = filepath.Clean(path)
		switch {
		case path != root && runpath.IsHiddenOrPackage(e.Name()), w.isOwn(path):
			return false
		case w.paths.IsItem(path):
			items = append(items, path)
			readsItems = readsItems && !e.IsDir()
			return false
		}
		files = append(files, path)
		return true
	}
	for _, root := range roots {
		root = w.paths.Clean(root)
		isHidden := glob[0] == '*' && root[0] == '.'
		if glob != "." && (isHidden || !w.paths.IsListable(root)) {
			continue
		}
		start := root
		if runpath.IsDir(root) {
			start += string(filepath.Separator) // it may be a link
		}
		_ = filepath.WalkDir(start, func(path string, e fs.DirEntry, err error) error {
			switch {
			case len(files) > runpath.MaxListed:
				return fs.SkipAll
			case err == nil && !visit(root, path, e) && e.IsDir(): // after an error, tasks cannot read it either
				return fs.SkipDir
			}
			return nil
		})
	}
	if len(files) > runpath.MaxListed {
		w.skipped.add(glob)
		return
	}
	if readsItems && len(items) <= runpath.MaxListed {
		files = append(files, items...)
	}
	for _, path := range files {
		if _, known := w.roles[path]; !known && runpath.IsInput(path) {
			w.roles[path] = journal.RoleListed
		}
	}
}
