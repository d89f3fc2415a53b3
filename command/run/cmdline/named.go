package cmdline

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"
	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// NamedPaths returns a function that lists the paths that the command may derive from a member, such as {.}.meta and ref/{n}_*.fa, as
// globs. All members have equally many, unless they are commands. Paths with {out} are left out.
func (c *Command) NamedPaths() func(member int) []string {
	paths := c.namedWords()
	column, hasCommands := c.commandColumn()
	return func(member int) (names []string) {
		if hasCommands {
			names = c.scriptPaths(c.list.Values(member)[column])
		}
		for _, path := range paths {
			name := c.name(path, position{item: c.list.Item(member), member: member, shown: true})
			names = append(names, pattern.QuoteMeta(name.Text, 0))
			if name.Glob != "" {
				names = append(names, name.Glob)
			}
		}
		return names
	}
}

// namedWords returns the words of NamedPaths with their placeholders.
func (c *Command) namedWords() []word {
	var paths []word
	seen := map[string]bool{}
	for _, w := range c.words(c.typed) {
		candidates := c.splitPaths(w)
		if c.script == nil || w.String() != c.typed[c.script.index].String() {
			candidates = append(candidates, w)
		} else {
			candidates = append(candidates, c.expandPaths(nil)...)
		}
		for _, path := range withAttached(candidates) {
			if path.isValue() && !c.hasFiles() {
				path = word{path[0], {text: "/."}} // the value may name a directory
			}
			isDerived := path.hasPlaceholder() && !path.isValue() && !path.has(fromOut) && !slices.ContainsFunc(path, c.isObjectPath)
			if isDerived && !seen[path.String()] {
				seen[path.String()] = true
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// pathLead matches what may precede a path within a word, as in -I../lib, @args and png:logo.png.
var pathLead = lazy.Regexp(`^(-[A-Za-z]|[^/]*[:@])`)

// withAttached returns words, followed by their rests after a pathLead.
func withAttached(words []word) []word {
	for _, w := range words {
		if len(w) == 0 || w[0].source != literal {
			continue
		}
		text := w[0].text[len(pathLead.FindString(w[0].text)):]
		isURL := strings.HasPrefix(text, "//")
		isNoName := len(w) == 1 && !scriptscan.HasName(text) // as in awk -F/
		if text == w[0].text || isURL || isNoName {
			continue
		}
		if text != "" {
			words = append(words, slices.Concat(literalWord(text), w[1:]))
		} else if len(w) > 1 {
			words = append(words, w[1:])
		}
	}
	return words
}

// treeReader matches the start of a command that reads the directory which follows.
var treeReader = lazy.Regexp(`^(find|du|ls|tree|rg|ag|zip|tar -*[a-z]*c[a-z]*|[ef]?grep( .*)? (-[a-zA-Z]*[rR]\w*|--recursive))( |$)`)

// WorkDirWords returns the words, such as * and ., by which the command reads the working directory. Those of `jq .` and `expr 2 '*' 3` do
// not count.
func (c *Command) WorkDirWords() (words []string) {
	addDot := func(args []string) {
		dot := slices.IndexFunc(args, func(arg string) bool { return arg == "." || arg == "./" })
		if dot <= 0 || args[dot-1] == "-C" {
			return
		}
		if treeReader.MatchString(filepath.Base(args[0]) + " " + strings.Join(args[1:], " ")) {
			words = append(words, ".")
		}
	}
	args := wordStrings(c.typed)
	addDot(args)
	call, ok := shellscript.FindShell(args)
	if !ok {
		return words
	}
	file, err := shellscript.Parse(args[call.Script])
	if err != nil {
		return words
	}
	addGlobs := func(list []*syntax.Word) (literals []string) {
		for _, w := range list {
			literals = append(literals, w.Lit())
			if strings.Contains(w.Lit(), "*") && strings.Trim(w.Lit(), "*?./") == "" {
				words = append(words, w.Lit())
			}
		}
		return literals
	}
	syntax.Walk(file, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.CallExpr:
			addDot(addGlobs(n.Args))
		case *syntax.WordIter:
			addGlobs(n.Items)
		}
		return true
	})
	return words
}

// splitPaths divides a script or an option into words, roughly as a shell does. A wrong word does no harm: it names no file.
func (c *Command) splitPaths(w word) []word {
	paths := c.split(w, false)
	if text := w.String(); strings.Contains(text, "/") && strings.ContainsAny(text, "=,") {
		for _, path := range c.split(w, true) {
			if strings.ContainsAny(path.String(), "=,") {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// split is splitPaths. With keyed, = and , divide no word after its first /, as in the runs/C=1,seed=2 of a sweep.
func (c *Command) split(w word, keyed bool) (paths []word) {
	var path word
	var text, outer []byte // outer has the quote around each open parenthesis
	var quote byte
	endText := func() {
		s := string(text)
		if len(path) == 0 && strings.HasPrefix(s, "~/") {
			s = "$HOME" + s[1:]
		}
		text = text[:0]
		if s == "" {
			return
		}
		unknown := "*" // the script's own variables, and alternatives in braces, may be anything
		if len(path) == 0 && s[0] == '$' {
			unknown = ""
		}
		s = os.Expand(s, func(name string) string { return cmp.Or(c.getenv(name), unknown) })
		if before, _, found := strings.Cut(s, "{"); found && len(path) > 0 {
			s = before + "*"
		}
		path = append(path, part{text: s})
	}
	endPath := func() {
		endText()
		if len(path) > 0 {
			paths, path = append(paths, path), nil
		}
	}
	for _, p := range w {
		if p.source != literal {
			endText()
			path = append(path, p)
			continue
		}
		for _, b := range []byte(p.text) {
			switch {
			case quote != 0 && b == quote:
				quote = 0
			case quote == 0 && (b == '"' || b == '\''):
				quote = b
			case keyed && (b == '=' || b == ',') && (slices.Contains(text, '/') || strings.Contains(path.String(), "/")):
				text = append(text, b)
			case strings.IndexByte("\n;|&()<>=,`", b) >= 0, quote == 0 && (b == ' ' || b == '\t'):
				endPath()
				if b == '(' { // a command within quotes: "$(cat {.}.meta)"
					outer, quote = append(outer, quote), 0
				} else if last := len(outer) - 1; b == ')' && last >= 0 {
					outer, quote = outer[:last], outer[last]
				}
			default:
				text = append(text, b)
			}
		}
	}
	endPath()
	return paths
}

func (c *Command) getenv(name string) string {
	if value, ok := c.options.Env[name]; ok {
		return value
	}
	if name == "PWD" { // the variable may be stale
		dir, _ := os.Getwd() // without it, such paths name nothing
		return dir
	}
	return os.Getenv(name)
}
