package scriptscan

import (
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Script is code of the user, with what it asks for. It must not be used concurrently.
type Script struct {
	Text     string
	Listings func() Listings

	isMake    bool
	variables func() variableUse
	assigns   map[string]bool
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
		Listings:  sync.OnceValue(func() Listings { return findListings(text) }),
		variables: sync.OnceValue(func() variableUse { return findVariables(text, isShell, isMake) })}
}

// comments matches those of shells, Python, R and the C family, and Python's docstrings.
var comments = lazy.Regexp(`(?m)(^|[\s;])(#|//).*$|(?s:^\s*""".*?"""|^\s*'''.*?'''|^\s*/\*.*?\*/)`)

// WithoutComments returns code in any language without what looks like a comment.
func WithoutComments(code string) string { return comments.ReplaceAllString(code, " ") }
