package project

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// These bound the search of scripts, and of a directory that one lists.
const maxScripts, maxScriptBytes, maxListedEntries = 64, 256 << 10, 1000

var (
	scriptExts = []string{".sh", ".bash", ".py", ".r", ".pl", ".rb", ".js", ".jl", ".lua", ".php"}
	shellStart = regexp.MustCompile(`^#!.*\b(ba|da|k|z)?sh\b`)
	// scriptWord matches a word, after the redirection or the quote that precedes it.
	scriptWord = regexp.MustCompile(`(>* *)(["']?)([\pL\pN_./~*?${}@+%-]+)`)
	homePrefix = regexp.MustCompile(`^(~|\$HOME|\$\{HOME\})/`)
	lister     = regexp.MustCompile(
		`\b(ls|find|du|tree|tar|zip|rsync|cp -[a-z]*[rRa]|grep -[a-z]*[rR]\w*|listdir|scandir|iterdir|walk|r?glob|readdir\w*|list\.files)\b`)
)

// isInHome reports whether a name is an absolute path below the user's home directory.
func (t *Tree) isInHome(name string) bool {
	home, err := os.UserHomeDir()
	return err == nil && filepath.IsAbs(name) && strings.HasPrefix(name, filepath.Clean(home)+string(filepath.Separator))
}

// CheckScripts notes for Warnings what tasks do not find although the scripts among the words of the command name it, or the scripts
// that those name. several says that tasks have different items. Call it when the tree is complete.
func (t *Tree) CheckScripts(words []string, several bool) {
	seen, count := map[string]bool{}, 0
	for ; len(words) > 0 && count < maxScripts; words = words[1:] {
		p := path.Clean(filepath.ToSlash(words[0]))
		e, sent := t.entries[p]
		ext := strings.ToLower(path.Ext(p))
		if !sent || seen[p] || !e.mode.IsRegular() || e.size > maxScriptBytes || !slices.Contains(scriptExts, ext) && ext != "" {
			continue
		}
		seen[p] = true
		data, _ := os.ReadFile(t.local(p)) // the upload reports errors
		text := string(data)
		if ext == "" && !strings.HasPrefix(text, "#!") {
			continue
		}
		count++
		isShell := ext == ".sh" || ext == ".bash" || shellStart.MatchString(text)
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") {
				continue
			}
			lists := lister.MatchString(line)
			for _, m := range scriptWord.FindAllStringSubmatch(line, -1) {
				truncated, quoted, word := strings.TrimSpace(m[1]) == ">", m[2] != "", m[3]
				switch {
				case !isShell && !quoted:
				case homePrefix.MatchString(word) || t.isInHome(word):
					t.absolute.add(word)
				case !truncated && !strings.ContainsAny(word, "${") && strings.Trim(word, "*?./") != "" && !path.IsAbs(word):
					words = append(words, word)
					t.CheckVisible(word, lists, several)
				}
			}
		}
	}
}

// CheckVisible notes for Warnings if a task may miss a file that a name or glob matches. If lists, so do the files in a directory count.
func (t *Tree) CheckVisible(word string, lists, several bool) {
	names, _ := filepath.Glob(word) // a malformed one names nothing
	for _, name := range names[:min(len(names), maxListedEntries)] {
		p, children := t.path(name), []string(nil)
		if f, err := os.Open(name + "/."); err == nil { // only a directory
			if lists {
				children, _ = f.Readdirnames(maxListedEntries) // as much as can be read
			}
			_ = f.Close() // only read
		}
		if t.isUnseen(p, several) || slices.ContainsFunc(children, func(child string) bool {
			return child[0] != '.' && t.isUnseen(path.Join(p, child), several)
		}) {
			t.unseenByScripts.add(word)
			return
		}
	}
}

// isUnseen reports whether some task lacks a file or directory that the user has, and that no run has returned.
func (t *Tree) isUnseen(p string, several bool) bool {
	if e, sent := t.entries[p]; sent {
		return e.layer == Own && several && !e.mode.IsDir()
	}
	info, err := os.Lstat(t.local(p))
	if err != nil || isAncestor(p) || t.targets[p] || t.isStream(info) {
		return false
	}
	if info.IsDir() {
		return !t.dirs[p] && !t.parents[p] && !t.omitted[p] && !isToolDir(t.local(p))
	}
	_, isResult := t.history.find(p, info)
	return !isResult
}
