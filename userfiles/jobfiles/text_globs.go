package jobfiles

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

const (
	// maxSearchedBytes is the size of the largest file that is searched for paths, unless it is a script.
	maxSearchedBytes = 64 << 10

	stringPattern = `(?:"[^"\n]*"|'[^'\n]*')`
	// chainPattern matches strings that may be parts of one path, as in join("a", "b"), Path("a") / "b" and Path("a").glob("*.b").
	chainPattern = stringPattern + `(?:(?:, *|\)? */ *|\)\.glob\()f?` + stringPattern + `)*`
)

var (
	quotedString = lazy.Regexp(stringPattern)
	// stringChain has the groups: the start of an index, the strings, and the end of a key. callChain matches only in calls, and so
	// finds the code that is embedded in a shell script.
	stringChain = lazy.Regexp(`(\w\[)?(` + chainPattern + `)(:)?`)
	callChain   = lazy.Regexp(`\(f?()(` + chainPattern + `)()`)
	// settingValue matches an unquoted value in YAML, INI and the like, or a line of a list.
	settingValue = lazy.Regexp(`(?m)(?:^[ \t-]*|[:=][ \t]*)([^\s:=#'"]+)[ \t\r]*(?:#.*)?$`)
	createdDir   = lazy.Regexp(`(?:mkdir|makedirs|dir[._]create)\(["']([^"'\n]+)["'][,)]|["']([^"'\n]+)["']\)\.mkdir\(`)
	comment      = lazy.Regexp(`(?m)(?:^|\s)(?:#|//|--) (.*)`)
	commentWord  = lazy.Regexp(stringPattern + `|[^\s,]+`)
	// proseName matches documentation, which names files that no task reads.
	proseName = lazy.Regexp(`(?i)^(readme|changelog|license)|\.(md|rst)$`)
)

// startupFiles are the files that programs load from their working directory, by a pattern for their use.
var startupFiles = []struct {
	use  lazy.Pattern
	name string
}{
	{lazy.Regexp(`\bRscript\b|(^|[\s/])R +(-[-a-z]|CMD|<)`), ".Rprofile"},
	{lazy.Regexp(`\b(matplotlib|seaborn)\b`), "matplotlibrc"},
	{lazy.Regexp(`\boctave\b`), ".octaverc"},
	{lazy.Regexp(`\blatexmk\b`), ".latexmkrc"},
}

// mayNameFiles reports whether a file that is no script is searched for paths.
func mayNameFiles(name string, data []byte) bool {
	return len(data) <= maxSearchedBytes && bytes.IndexByte(data, 0) < 0 && !proseName.MatchString(path.Base(name))
}

// stringGlobs returns the strings of a text in dir as globs below root. It joins a chain of strings for as long as such files exist.
func stringGlobs(root, dir, text string, chain lazy.Pattern) (globs []string) {
	for _, m := range chain.FindAllStringSubmatch(strings.ReplaceAll(text, `\"`, `"`), -1) {
		if m[1] != "" || m[3] != "" { // a key of a map
			continue
		}
		var found []string
		for _, s := range quotedString.FindAllString(m[2], -1) {
			s = s[1 : len(s)-1]
			var joined []string
			for _, parent := range found {
				joined = append(joined, matchingGlob(root, parent+"/"+s)...)
			}
			if len(joined) == 0 {
				globs, joined = append(globs, found...), valueGlobs(root, dir, s)
			}
			found = joined
		}
		globs = append(globs, found...)
	}
	for i, glob := range globs {
		globs[i] = escapeValue(glob)
	}
	return globs
}

// valueGlobs returns the forms of a value in a file in dir that match files: relative to root, and to that file.
func valueGlobs(root, dir, value string) []string {
	if path.IsAbs(value) || strings.Trim(value, "*?./") == "" {
		return nil
	}
	if dir == "." {
		return matchingGlob(root, value)
	}
	return append(matchingGlob(root, value), matchingGlob(root, dir+"/"+value)...)
}

// matchingGlob returns a value as a path with wildcards, if it matches a file below root. A field after a directory matches any name.
func matchingGlob(root, value string) []string {
	if top, rest, ok := strings.Cut(path.Clean(value), "/"); ok {
		value = top + "/" + scriptscan.FieldsToGlob(rest)
	}
	value = path.Clean(value)
	if !filepath.IsLocal(value) || value == "." {
		return nil
	}
	if matches, _ := doublestar.Glob(os.DirFS(root), escapeValue(value), doublestar.WithNoHidden()); len(matches) == 0 {
		return nil
	}
	return []string{value}
}

// escapeValue leaves only * and ? as wildcards, since a string with brackets is more often a regular expression.
var escapeValue = strings.NewReplacer(`\`, `\\`, "[", `\[`, "{", `\{`).Replace

// commentPaths returns the paths below root that comments begin with. A directory needs its slash. This is how users send what no search
// finds.
func commentPaths(root, text string) (paths []string) {
	for _, m := range comment.FindAllStringSubmatch(text, -1) {
		for _, word := range commentWord.FindAllString(m[1], -1) {
			word = strings.Trim(word, `"'`)
			if word != "" && !path.IsAbs(word) && !filepath.IsLocal(word) { // it cannot travel
				continue
			}
			info, err := os.Stat(filepath.Join(root, word))
			if err != nil || path.IsAbs(word) || info.IsDir() != strings.HasSuffix(word, "/") {
				break
			}
			paths = append(paths, path.Clean(word))
		}
	}
	return paths
}

// references are what the texts of a task refer to.
type references struct {
	root    string
	names   []string // words of scripts, which may be files
	globs   []string // words of shell scripts, and paths in comments
	guesses []string // globs from strings, from files that are no scripts, and for startup files

	commented, createdByShell, createdByCode []string
}

// creates reports whether a path is in a directory that a script creates, and that no comment asks for.
func (r *references) creates(name string, guess bool) bool {
	created := Enclosing(r.createdByShell, name) != "" || guess && Enclosing(r.createdByCode, name) != ""
	return created && Enclosing(r.commented, name) == ""
}

// addScript searches a script in dir.
func (r *references) addScript(dir, text string, shell bool) {
	r.names = append(r.names, scriptscan.NamedPaths(dir, text)...)
	for _, p := range commentPaths(r.root, text) {
		r.globs, r.commented = append(r.globs, globEscaper.Replace(p)), append(r.commented, p)
	}
	if !shell {
		r.addCode(dir, text, stringChain)
		return
	}
	globs, created := scriptGlobs(dir, text)
	r.globs, r.createdByShell = append(r.globs, globs...), append(r.createdByShell, created...)
	r.addCode(dir, text, callChain)
}

// addText searches any other file in dir, such as settings.
func (r *references) addText(dir, text string) {
	for _, name := range scriptscan.NamedPaths(dir, text) {
		if info, err := os.Stat(filepath.Join(r.root, name)); err == nil && info.Mode().IsRegular() {
			r.guesses = append(r.guesses, globEscaper.Replace(name))
		}
	}
	for _, m := range settingValue.FindAllStringSubmatch(text, -1) {
		for _, glob := range valueGlobs(r.root, dir, m[1]) {
			r.guesses = append(r.guesses, escapeValue(glob))
		}
	}
	r.addCode(dir, text, stringChain)
}

func (r *references) addCode(dir, text string, chain lazy.Pattern) {
	r.guesses = append(r.guesses, stringGlobs(r.root, dir, text, chain)...)
	for _, m := range createdDir.FindAllStringSubmatch(text, -1) {
		r.createdByCode = append(r.createdByCode, path.Clean(m[1]+m[2]))
	}
	for _, f := range startupFiles {
		if f.use.MatchString(text) {
			r.guesses = append(r.guesses, f.name)
		}
	}
}
