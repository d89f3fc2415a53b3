package cmdline

import (
	"maps"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/pattern"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Name is a word of a command that may name files.
type Name struct {
	Text string
	Glob string // "" unless the command has wildcards in it
}

// SetRewrite sets a function that replaces the path of each file or piece in the values of the task, before Split.
func (c *Command) SetRewrite(rewrite func(path string) string) { c.rewrite = rewrite }

// taskPath returns a value of a member as its task gets it.
func (c *Command) taskPath(value string, at position) string {
	switch {
	case at.shown:
	case c.list.Kind == items.Objects:
		return items.MountPath(value)
	case c.rewrite != nil && c.hasFiles():
		return c.rewrite(value)
	}
	return value
}

// nodePython matches an interpreter that is plainly meant to be the node's.
var nodePython = lazy.Regexp(`^/\S*/(python|pypy)[\d.]*$`)

// Names returns the words of the command that are the same for all members, and a function that lists the others, except for {} and {out}.
func (c *Command) Names() (fixed []Name, ofMember func(member int) []Name) {
	words := c.words(c.typed)
	for i := range len(c.env) { // no shell expands their values
		words[len(c.typed)+i] = replaceLiterals(words[len(c.typed)+i], "$", " ")
	}
	for _, body := range c.Functions() {
		words = append(words, literalWord(body))
	}
	var varying []word
	for _, p := range c.pathWords(words) {
		switch {
		case p.String() == c.typed[0].String() && nodePython.MatchString(p.String()):
		case !p.hasPlaceholder():
			fixed = append(fixed, c.name(p, position{}))
		case c.list.Kind == items.Staged, p.has(fromOut), slices.ContainsFunc(p, c.isObjectPath):
		case p.isValue() && c.hasFiles(): // it travels as the item
		default:
			varying = append(varying, p)
		}
	}
	call, hasScript := shellscript.FindShell(c.Typed())
	itemsAreScripts := hasScript && c.typed[call.Script].isItem() && c.list.Kind != items.Files && c.list.Kind != items.Objects
	return fixed, func(member int) (names []Name) {
		at, words := position{item: c.list.Item(member), member: member}, varying
		if itemsAreScripts {
			words = c.pathWords([]word{literalWord(c.expand(c.typed[call.Script], at))})
		}
		for _, p := range words {
			names = append(names, c.name(p, at))
		}
		return names
	}
}

// pathWords returns arguments and their words, each once.
func (c *Command) pathWords(args []word) (list []word) {
	args = slices.Clone(args)
	for i, w := range args { // the task has its own working directory
		args[i] = replaceLiterals(w, "$PWD", ".", "${PWD}", ".", "$(pwd)", ".", "`pwd`", ".")
	}
	seen := map[string]bool{}
	add := func(words ...word) {
		for _, w := range words {
			if key := w.String(); !seen[key] {
				seen[key] = true
				list = append(list, w)
			}
		}
	}
	for _, w := range args {
		add(w)
		add(c.splitPaths(w)...)
		// within lists and other languages
		add(withAttached(c.splitPaths(replaceLiterals(w, ":", " ", "@", " ", `"`, " ", "'", " ")))...)
		if text := w.String(); !w.hasPlaceholder() && len(text) > 2 && text[0] == '-' { // as in -fscript.awk
			add(literalWord(text[2:]))
		}
	}
	return list
}

func replaceLiterals(w word, oldNew ...string) word {
	w, replacer := slices.Clone(w), strings.NewReplacer(oldNew...)
	for i, p := range w {
		if p.source == literal {
			w[i].text = replacer.Replace(p.text)
		}
	}
	return w
}

func (c *Command) name(w word, at position) Name {
	n := Name{Text: c.expand(w, at)}
	if !w.hasLiteral("*?[") {
		return n
	}
	for _, p := range w {
		if p.source != literal {
			p.text = pattern.QuoteMeta(c.value(p, at), 0)
		}
		n.Glob += p.text
	}
	return n
}

// Functions returns the variables with the exported functions of bash that the command calls, directly or not.
func (c *Command) Functions() map[string]string {
	found := shellscript.ExportedFunctions(c.Typed())
	maps.DeleteFunc(found, func(name, _ string) bool { return c.env[name] != nil })
	return found
}

// StagedOutDirTemplates is StagedOutDirs as templates, for a directory that the tasks see directly.
func (c *Command) StagedOutDirTemplates() []string {
	dirs := []string{c.outDir}
	for _, use := range c.outs {
		if strings.HasPrefix(use.suffix.String(), "/") && !slices.Contains(c.madeOuts, use.modifier) {
			dirs = append(dirs, c.stagedOut(use.modifier))
		}
	}
	return dirs
}
