package scriptscan

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Script is code of the user, with what it asks for. It must not be used concurrently.
type Script struct {
	Text string
	// Globs returns those that are literal, and have a directory or an extension. They may be relative to any directory.
	Globs func() []string

	isMake    bool
	variables func() variableUse
	assigns   map[string]bool
}

// variableUse is how a script uses its environment.
type variableUse struct {
	read, quoted []string // sorted
	isComputed   bool     // it reads a variable whose name it computes
}

var makefiles = []string{"Makefile", "makefile", "GNUmakefile"}

// NewScript returns the script in a file, or nil if that is no code.
func NewScript(name, text string) *Script {
	isMake := slices.Contains(makefiles, path.Base(name)) || ext(name) == ".mk"
	if isCode := isMake || HasCodeExt(name) || strings.HasPrefix(text, "#!"); !isCode || text == "" || strings.Contains(text, "\x00") {
		return nil
	}
	return newScript(text, isMake || IsShell(name, text), isMake)
}

// NewCommand returns the script of a command line.
func NewCommand(words ...string) *Script { return newScript(strings.Join(words, "\n"), true, false) }

func newScript(text string, isShell, isMake bool) *Script {
	return &Script{Text: text, isMake: isMake, assigns: map[string]bool{},
		Globs:     sync.OnceValue(func() []string { return findGlobs(WithoutComments(text)) }),
		variables: sync.OnceValue(func() variableUse { return findVariables(text, isShell, isMake) })}
}

// comments matches those of shells, Python, R and the C family, and Python's docstrings.
var comments = lazy.Regexp(`(?m)(^|[\s;])(#|//).*$|(?s:^\s*""".*?"""|^\s*'''.*?'''|^\s*/\*.*?\*/)`)

// WithoutComments returns code in any language without what looks like a comment.
func WithoutComments(code string) string { return comments.ReplaceAllString(code, " ") }

var (
	// computedLookup matches the read of a variable by a name in another: os.environ.get(name), process.env[key], $ENV{$key}, ${!name}.
	computedLookup = lazy.Regexp(`(?:(?:\benviron|\bENV)\.(?:get|fetch)|(?i:getenv)|env::var)\(\s*[$&]?\w+\s*[,).[]|` +
		`(?:\benviron|process\.env|\bENV)[[{]\$?\w+[]}]\s*(?:[^=\s]|==|$)|\$\{!\w+[}:-]`)
	quotedName   = lazy.Regexp(`["']([A-Za-z_]\w*)["']`)
	makeVariable = lazy.Regexp(`(?:^|[^$])\$\(([A-Za-z_]\w*)[):]`)
)

func findVariables(text string, isShell, isMake bool) variableUse {
	code := WithoutComments(text)
	if !isShell { // where // and " #" may be code
		text = code
	}
	use := variableUse{read: envvar.Read(text, isShell), quoted: firstGroups(quotedName(), code),
		isComputed: computedLookup.MatchString(code)}
	if isMake {
		use.read = append(use.read, firstGroups(makeVariable(), code)...)
		slices.Sort(use.read)
	}
	return use
}

func firstGroups(pattern *regexp.Regexp, text string) (found []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func (s *Script) isAssigned(name string) bool {
	isAssigned, known := s.assigns[name]
	if !known {
		isAssigned = envvar.IsAssigned(s.Text, name) || s.isMake &&
			regexp.MustCompile(`(?m)^\s*((export|override)\s+)*`+regexp.QuoteMeta(name)+`\s*(:*|!)=`).MatchString(s.Text)
		s.assigns[name] = isAssigned
	}
	return isAssigned
}

// ReadVariables returns those of some variables that scripts take from their environment, and that none of them assigns. A quoted name
// counts only if one of them reads variables by computed names: any bare word would be in a third of all scripts.
func ReadVariables(scripts []*Script, names []string) (read []string) {
	if len(names) == 0 {
		return nil
	}
	isComputed := slices.ContainsFunc(scripts, func(s *Script) bool { return s.variables().isComputed })
	for _, name := range names {
		reads := func(s *Script) bool {
			_, isRead := slices.BinarySearch(s.variables().read, name)
			_, isQuoted := slices.BinarySearch(s.variables().quoted, name)
			return isRead || isQuoted && isComputed
		}
		if slices.ContainsFunc(scripts, reads) && !slices.ContainsFunc(scripts, func(s *Script) bool { return s.isAssigned(name) }) {
			read = append(read, name)
		}
	}
	return read
}

var (
	// patternTest matches where a shell compares a word with a pattern, and lists no directory: [[ … ]], and the labels of case.
	patternTest = lazy.Regexp(`(?m)\[\[.*?\]\]|(^|\bin\s|;;)\s*\(?[^\s()]+(\s*\|\s*[^\s()]+)*\)`)
	// computedPart matches a variable, a placeholder, and the end of an expression to which a string is added.
	computedPart = lazy.Regexp(`"?\$(\w+|\{[^}]*\}|\(\w+\))"?|\{[^{}\s]*\}|%s|\+\s*["']`)
	globWord     = lazy.Regexp(`[\w./\x00-]*[*?][\w./*?\x00-]*`)
	literalName  = lazy.Regexp(`[[:alnum:]]`)
)

// findGlobs returns [Script.Globs]. Of dir/*/*.txt it also returns dir/*, since a missing directory hides its files.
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
