package cmdline

import (
	"path/filepath"
	"slices"
	"unicode/utf8"

	"mvdan.cc/sh/v3/pattern"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// firstMarker is the first of the private-use characters that stand for the placeholders of a script while it is expanded.
const firstMarker = '\U000F0000'

// expandPaths returns the words of the command's script as the shell expands them, with their placeholders.
func (c *Command) expandPaths(keep func(shellscript.Field) bool) (paths []word) {
	if c.script == nil {
		return nil
	}
	script := c.typed[c.script.index]
	for _, field := range shellscript.Fields(script.marked(), c.getenv) {
		if keep == nil || keep(field) {
			paths = append(paths, script.unmark(field.Text))
		}
	}
	return paths
}

// marked returns a script with a marker for each placeholder.
func (w word) marked() (text string) {
	for i, p := range w {
		if p.source != literal {
			p.text = string(firstMarker + rune(i))
		}
		text += p.text
	}
	return text
}

// unmark reverses marked for a part of the script.
func (w word) unmark(text string) (parts word) {
	done := 0
	for at, r := range text {
		if i := int(r - firstMarker); i >= 0 && i < len(w) {
			parts = append(parts, part{text: text[done:at]}, w[i])
			done = at + utf8.RuneLen(r)
		}
	}
	return slices.DeleteFunc(append(parts, part{text: text[done:]}), func(p part) bool { return p.text == "" })
}

// commandColumn returns the column whose values are scripts, as in a list of commands.
func (c *Command) commandColumn() (column int, ok bool) {
	call, ok := shellscript.FindShell(c.Typed())
	if !ok || c.hasFiles() || c.list.Kind == items.Objects {
		return 0, false
	}
	script := c.typed[call.Script]
	if len(script) != 1 {
		return 0, false
	}
	return script[0].column, script[0].isPath()
}

// IsCommandList reports whether the items are scripts.
func (c *Command) IsCommandList() bool {
	_, ok := c.commandColumn()
	return ok
}

// scriptPaths returns the paths that a script without placeholders names, as globs.
func (c *Command) scriptPaths(script string) (globs []string) {
	add := func(path string) {
		globs = append(globs, pattern.QuoteMeta(path, 0))
		if pattern.HasMeta(path, 0) {
			globs = append(globs, path)
		}
	}
	dir, previous := "", ""
	for _, field := range shellscript.Fields(script, c.getenv) {
		moved := field.Text // where it leads after cd
		if !filepath.IsAbs(moved) {
			moved = filepath.Join(dir, moved)
		}
		if scriptscan.HasName(field.Text) {
			add(field.Text)
			if dir != "" && moved != field.Text { // a subshell may have ended the cd
				add(moved)
			}
		}
		if previous == "cd" || previous == "pushd" {
			dir = moved
		}
		previous = field.Text
	}
	return globs
}
