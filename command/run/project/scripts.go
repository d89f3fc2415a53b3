package project

import (
	"cmp"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/outdir"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/internal/shellscript"
)

// These bound the search of scripts, and of a directory that one lists.
const maxScripts, maxListedEntries = 64, 1000

// These bound Scripts, which every run calls.
const maxProjectScripts, maxProjectScriptBytes = 1000, 4 << 20

var (
	// scriptWord matches a word, after the redirection or the quote that precedes it.
	scriptWord = regexp.MustCompile(`(>* *)(["']?)([\pL\pN_./~*?${}@+%-]+)`)
	homePrefix = regexp.MustCompile(`^(~|\$HOME|\$\{HOME\})/`)
	lister     = regexp.MustCompile(
		`\b(ls|find|du|tree|tar|zip|rsync|cp -[a-z]*[rRa]|grep -[a-z]*[rR]\w*|` +
			`listdir|scandir|iterdir|walk|r?glob|readdir\w*|list\.files)\b`)
)

// Scripts returns the texts of the scripts that all tasks get, the upper ones first. Call it when the tree is complete.
func (t *Tree) Scripts() []string {
	if t.scripts != nil {
		return t.scripts
	}
	var paths []string
	for p, e := range t.entries {
		if e.layer != Own && e.mode.IsRegular() && !t.named[p] && (scriptscan.IsScript(p, "") || e.mode&0o100 != 0) {
			paths = append(paths, p)
		}
	}
	slices.SortFunc(paths, func(a, b string) int {
		return cmp.Or(cmp.Compare(strings.Count(a, "/"), strings.Count(b, "/")), cmp.Compare(a, b))
	})
	t.scripts = []string{}
	for p := range t.named {
		t.scripts = append(t.scripts, scriptscan.ReadText(t.local(p)))
	}
	for i, size := 0, 0; i < min(len(paths), maxProjectScripts) && size < maxProjectScriptBytes; i++ {
		t.scripts = append(t.scripts, scriptscan.ReadScript(t.local(paths[i])))
		size += len(t.scripts[i])
	}
	return t.scripts
}

// isInHome reports whether a name is an absolute path below the user's home directory.
func (t *Tree) isInHome(name string) bool {
	home, err := os.UserHomeDir()
	return err == nil && filepath.IsAbs(name) && strings.HasPrefix(name, filepath.Clean(home)+string(filepath.Separator))
}

// isUsersPath reports whether a word is an absolute path in the home directory or the working directory, which nodes rarely have.
func (t *Tree) isUsersPath(word string) bool {
	return homePrefix.MatchString(word) || t.isInHome(word) || t.depth() > 0 &&
		(strings.HasPrefix(word+"/", filepath.ToSlash(t.workDir)+"/") || strings.HasPrefix(word+"/", filepath.ToSlash(t.typedDir)+"/"))
}

// isRelativeWord reports whether a word may be a relative path or glob.
func isRelativeWord(word string) bool {
	return !strings.ContainsAny(word, "${") && strings.Trim(word, "*?./") != "" && !path.IsAbs(word)
}

// CheckScripts notes for Warnings what tasks do not find although the scripts among the words of the command name it, or the scripts
// that those name or import, or the data files that any of them or with name. several says that tasks have different items. Call it when
// the tree is complete.
func (t *Tree) CheckScripts(words []string, several bool, with ...string) {
	var data []string
	anyLists := false
	for _, word := range words {
		t.mentions.addWord(word)
		t.runsCode = t.runsCode || runner.MatchString(path.Base(word))
		t.checkToolDir(path.Clean(filepath.ToSlash(word)))
	}
	words = slices.Concat(words, impliedScripts(words))
	seen, count := map[string]bool{}, 0
	for ; len(words) > 0 && count < maxScripts; words = words[1:] {
		p := path.Clean(filepath.ToSlash(words[0]))
		if _, sent := t.entries[p]; !sent || seen[p] {
			continue
		}
		seen[p] = true
		text, ext := scriptscan.ReadScript(t.local(p)), strings.ToLower(path.Ext(p))
		if len(t.named) < maxScripts && (text != "" || ext == "") { // as in `sh run`
			t.named[p], t.runsCode = true, t.runsCode || !t.entries[p].mode.IsDir()
		}
		if text == "" {
			data = append(data, p)
			continue
		}
		count++
		for _, i := range scriptscan.Imports(text) {
			words = append(words, i.Files(path.Dir(p), path.Dir(p), ".", "src")...)
		}
		isMakefile, targets := ext == ".mk" || strings.HasSuffix(p, "akefile"), ""
		isShell := isMakefile || scriptscan.IsShell(p, text)
		if isShell {
			targets = shellscript.Targets(text)
		}
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") || removal.MatchString(line) {
				continue
			}
			if joined := scriptscan.JoinPaths(line, path.Dir(p)); !isShell && joined != line {
				line += " " + joined
			}
			t.CheckLine(line, several)
			if words = append(words, t.checkNodeImports(line, path.Dir(p))...); isShell {
				words = append(words, impliedScripts(strings.Fields(line))...)
			}
			lists := lister.MatchString(line)
			anyLists = anyLists || lists
			for _, m := range scriptWord.FindAllStringSubmatch(line, -1) {
				truncated, quoted, word := strings.TrimSpace(m[1]) == ">", m[2] != "", m[3]
				truncated = truncated && (isMakefile || slices.ContainsFunc(scriptWord.FindAllStringSubmatch(targets, -1),
					func(target []string) bool { return target[3] == word }))
				if !truncated && (isShell || quoted) {
					t.mentions.addWord(word)
				}
				switch {
				case !isShell && !quoted:
				case t.isUsersPath(word):
					t.absolute.add(word)
				case !truncated && isRelativeWord(word):
					words = append(words, word)
					t.CheckVisible(word, lists, several)
				}
			}
		}
	}
	for _, name := range with {
		if p := t.path(name); !seen[p] {
			data = append(data, p)
		}
	}
	t.checkDataFiles(data, anyLists, several)
	if several {
		t.checkBaseNames()
	}
}

// checkBaseNames notes a file of one task if the scripts have its name without the directory, and no other file has that name.
func (t *Tree) checkBaseNames() {
	paths := map[string][]string{}
	for p, e := range t.entries {
		if name := path.Base(p); t.mentions.patterns[name] && name != p && !e.mode.IsDir() && len(paths[name]) < 2 {
			paths[name] = append(paths[name], p)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		if p := paths[name][0]; len(paths[name]) == 1 && path.Ext(name) != "" && t.isUnseen(p, true) && !slices.Contains(t.unseen, p) {
			t.unseenByScripts.add(p)
			t.unseen = append(t.unseen, p)
		}
	}
}

// CheckVisible notes for Warnings if a task may miss a file that a name or glob matches. If lists, so do the files in a directory count.
func (t *Tree) CheckVisible(word string, lists, several bool) {
	if t.misses(word, lists, several) {
		t.unseenByScripts.add(word)
	}
}

// misses reports what CheckVisible notes, and adds such a file to unseen.
func (t *Tree) misses(word string, lists, several bool) bool {
	names, _ := filepath.Glob(word) // a malformed one names nothing
	for _, name := range names[:min(len(names), maxListedEntries)] {
		p, children := t.path(name), []string(nil)
		if strings.HasPrefix(path.Base(p), outdir.StagingPrefix) { // of this run
			continue
		}
		if name == word { // unlike those of shells, these globs match hidden names
			t.checkToolDir(p)
		}
		if f, err := os.Open(name + "/."); err == nil { // only a directory
			if lists {
				children, _ = f.Readdirnames(maxListedEntries) // as much as can be read
			}
			_ = f.Close() // only read
		}
		if t.isUnseen(p, several) || name != word && path.Base(p)[0] != '.' && t.isOmittedBelow(p) {
			t.unseen = append(t.unseen, p)
			return true
		}
		for _, child := range children {
			if below := path.Join(p, child); child[0] != '.' && (t.isUnseen(below, several) || t.isOmittedBelow(below)) {
				t.unseen = append(t.unseen, below)
				return true
			}
		}
	}
	return false
}

// isUnseen reports whether some task lacks a file or directory that the user has, and that no run has returned. What a project
// excludes does not count: it has its own warnings.
func (t *Tree) isUnseen(p string, several bool) bool {
	if e, sent := t.entries[p]; sent {
		return e.layer == Own && several && !e.mode.IsDir()
	}
	info, err := os.Lstat(t.local(p))
	if err != nil || isAncestor(p) || t.isStream(info) || t.isExcluded(p) {
		return false
	}
	if info.IsDir() {
		return !t.dirs[p] && !t.parents[p] && !t.omitted[p] && !isToolDir(t.local(p))
	}
	_, isResult := t.history.find(p, info)
	return !isResult
}

// isExcluded reports whether a path that does not travel is in a project, and is neither an item, nor named by a value, nor in -o.
func (t *Tree) isExcluded(p string) bool {
	for ; !t.omitted[p] && !t.values[p]; p = path.Dir(p) {
		if slices.Contains(t.roots, p) {
			return true
		}
		if isAncestor(p) {
			return slices.ContainsFunc(t.roots, func(root string) bool { return isAncestor(root) && levelsUp(root) > levelsUp(p) })
		}
	}
	return false
}
