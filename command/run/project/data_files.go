package project

import (
	"strings"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

// maxDataWords bounds the words of a data file that are looked up as relative paths.
const maxDataWords = 1000

// checkDataFiles is CheckScripts for the small text files among some paths, such as settings and lists. lists says that the code
// lists directories.
func (t *Tree) checkDataFiles(paths []string, lists, several bool) {
	count := 0
	for _, p := range paths {
		if count == maxScripts {
			return
		}
		if !t.SendsToAll(p) {
			continue
		}
		if text := scriptscan.ReadText(t.local(p)); text != "" && !strings.Contains(text, "\x00") {
			if count++; t.namesUnseen(text, lists, several) {
				t.unseenByData.add(p)
			}
		}
	}
}

// namesUnseen reports whether a text has the relative path of something that a task lacks. It notes absolute ones for Warnings.
func (t *Tree) namesUnseen(text string, lists, several bool) bool {
	seen, known := map[string]bool{}, len(t.unseen)
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") {
			continue
		}
		words := []string{line} // in a list, it may have spaces
		for _, m := range scriptWord.FindAllStringSubmatch(line, -1) {
			words = append(words, m[3])
		}
		for i, word := range words {
			switch {
			case i > 0 && t.isUsersPath(word):
				t.absolute.add(word)
			case !isRelativeWord(word) || seen[word] || len(seen) == maxDataWords:
			default:
				if seen[word] = true; len(t.unseen) == known {
					t.misses(word, lists, several)
				}
			}
		}
	}
	return len(t.unseen) > known
}
