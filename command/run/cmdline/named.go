package cmdline

import (
	"os"
	"slices"
	"strings"
)

// NamedPaths returns a function that lists the paths that the command may derive from a member, such as {.}.meta and ref/{n}.fa. All
// members have equally many. Targets of > and paths with {out} are left out.
func (c *Command) NamedPaths() func(member int) []string {
	var paths []word
	for _, w := range c.words(c.typed) {
		candidates := c.splitPaths(w)
		if c.script == nil || w.String() != c.typed[c.script.index].String() {
			candidates = append(candidates, w)
		}
		for _, path := range candidates {
			if path.hasPlaceholder() && (len(path) > 1 || !path[0].isPath()) &&
				!slices.ContainsFunc(path, func(p part) bool { return p.source == fromOut }) &&
				!slices.ContainsFunc(paths, func(other word) bool { return other.String() == path.String() }) {
				paths = append(paths, path)
			}
		}
	}
	return func(member int) (names []string) {
		for _, path := range paths {
			names = append(names, c.expand(path, position{item: c.list.Item(member), member: member, shown: true}))
		}
		return names
	}
}

// splitPaths divides a script or an option into words, roughly as a shell does. A wrong word does no harm: it names no file.
func (c *Command) splitPaths(w word) (paths []word) {
	var path word
	var text, outer []byte // outer has the quote around each open parenthesis
	var quote byte
	redirected := false
	endText := func() {
		s := string(text)
		if len(path) == 0 && strings.HasPrefix(s, "~/") {
			s = "$HOME" + s[1:]
		}
		if text = text[:0]; s != "" {
			path = append(path, part{text: os.Expand(s, c.getenv)})
		}
	}
	endPath := func() {
		if endText(); len(path) > 0 {
			if !redirected {
				paths = append(paths, path)
			}
			path, redirected = nil, false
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
			case strings.IndexByte("\n;|&()<>=,`", b) >= 0, quote == 0 && (b == ' ' || b == '\t'):
				endPath()
				if redirected = b == '>' || redirected && b == ' '; b == '(' { // a command within quotes: "$(cat {.}.meta)"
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
	return os.Getenv(name)
}
