package scriptscan

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Listings says what a script lists directories for.
type Listings struct {
	// Globs has those that are literal, and have a directory or an extension. They may be relative to any directory.
	Globs []string
	// Called has those of them that are the only argument of Python's glob, and so are relative to the working directory.
	Called []string
	// HasCall is set if it has any of Python's calls that list a directory.
	HasCall bool
}

var (
	// patternTest matches where a shell compares a word with a pattern, and lists no directory: [[ … ]], and the labels of case.
	patternTest = lazy.Regexp(`(?m)\[\[.*?\]\]|(^|\bin\s|;;)\s*\(?[^\s()]+(\s*\|\s*[^\s()]+)*\)`)
	// computedPart matches a variable, a placeholder, and the end of an expression to which a string is added.
	computedPart = lazy.Regexp(`"?\$(\w+|\{[^}]*\}|\(\w+\))"?|\{[^{}\s]*\}|%s|\+\s*["']`)
	globWord     = lazy.Regexp(`[\w./\x00-]*[*?][\w./*?\x00-]*`)
	literalName  = lazy.Regexp(`[[:alnum:]]`)
)

// pythonListing matches the calls with which Python code lists a directory, and pythonGlob one for files of the working directory.
var (
	pythonListing = lazy.Regexp(`\b(listdir|scandir|iterdir|walk|[ir]?glob)\b`)
	pythonGlob    = lazy.Regexp(`(?:\bglob\.|[^\w.]|(?:Path\((?:["']\.["'])?|cwd\()\)\.)i?glob\(\s*["'](?:\./)?([\w./*?-]+)["']\s*\)`)
)

// findListings returns [Script.Listings].
func findListings(code string) Listings {
	code = WithoutComments(code)
	l := Listings{Globs: findGlobs(code), HasCall: pythonListing.MatchString(code)}
	l.Called = slices.DeleteFunc(firstGroups(pythonGlob(), code), func(glob string) bool { return !slices.Contains(l.Globs, glob) })
	return l
}

// findGlobs returns [Listings.Globs]. Of dir/*/*.txt it also returns dir/*, since a missing directory hides its files.
func findGlobs(code string) (globs []string) {
	code = computedPart.ReplaceAllString(patternTest.ReplaceAllString(code, " "), "\x00")
	for _, word := range globWord.FindAllString(code, -1) {
		if at := strings.LastIndexByte(word, 0); at >= 0 {
			_, word, _ = strings.Cut(word[at:], "/")
		}
		glob := ""
		for name := range strings.SplitSeq(path.Clean("/" + word)[1:], "/") {
			glob = path.Join(glob, name)
			if strings.ContainsAny(name, "*?") && literalName.MatchString(glob) && (glob != name || path.Ext(name) != "") {
				globs = append(globs, glob)
			}
		}
	}
	slices.Sort(globs)
	return slices.Compact(globs)
}
