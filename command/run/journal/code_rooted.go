package journal

import (
	"path/filepath"
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

var (
	// rootedPath matches a comment line, or a path that follows a variable or placeholder. The last group continues its last name.
	rootedPath = regexp.MustCompile(`(?m)^[ \t]*#.*|(?:` +
		`(?:\$\w+|[})]|%s)"?/([\w./-]+)|` + // $ROOT/a/b, {root}/a/b
		`[\w)\]]\s*(?:/\s*f?["']|\+\s*f?["']/)([\w./-]+(?:["']\s*/\s*f?["'][\w./-]*)*)|` + // root / "a" / "b", root + "/a/b"
		`(?:join|[pP]ath)\(\s*[\w.$]+\s*,\s*f?["']([\w./-]+(?:["']\s*,\s*f?["'][\w./-]*)*)` + // join(root, "a", "b")
		`)([$*?{%]?)`)
	// pathJoint matches what is between two quoted parts of such a path.
	pathJoint = regexp.MustCompile(`["']\s*[/,]\s*f?["']`)
)

// addRooted adds what a script may reach from a directory that it computes, as in "$ROOT/lib/u.sh". It takes that for the script's own
// directory and for each of the two above. Scripts there are code, and the rest are other files.
func (s *codeSearch) addRooted(script, text string) {
	if !joinsPath.MatchString(text) {
		return
	}
	dirs := []string{filepath.Dir(script)}
	if linkChanged(script) != 0 {
		dirs = append(dirs, filepath.Dir(s.resolve(script)))
	}
	seen := map[string]bool{}
	for _, match := range rootedPath.FindAllStringSubmatch(text, maxScriptPaths) {
		rest := pathJoint.ReplaceAllLiteralString(match[1]+match[2]+match[3], "/")
		if match[4] != "" {
			rest = filepath.Dir(rest)
		}
		if seen[rest] || !scriptscan.HasName(rest) || strings.Contains(rest, "..") { // findOutsidePaths has those with ..
			continue
		}
		seen[rest] = true
		for _, dir := range dirs {
			for _, up := range []string{".", "..", "../.."} {
				if path := filepath.Join(dir, up, rest); isDir(filepath.Dir(path)) { // it may be a prefix
					s.addCalled(path, false)
					s.notePath(path, script)
				}
			}
		}
	}
}
