package cmdline

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec/shellscript"
)

// Render returns the command of a partition as a line for a shell. {out} is the final path below -o. Without a plan, Render
// shows the placeholders.
func (c *Command) Render(plan *items.Plan, partition int) string {
	if plan == nil || c.list.Kind == items.Staged {
		return quoteAll(c.Typed())
	}
	values := func(w word) (list []string) {
		at := position{item: int(plan.Items(partition)[0]), outDir: c.list.OutDir(), shown: true}
		for at.member = range plan.Members(partition) {
			list = append(list, c.expand(w, at))
			if !c.repeats(w) {
				break
			}
		}
		return list
	}
	words := c.args
	if c.script == nil && c.strictScript > 0 { // without its checks
		words = c.typed
	}
	if s := c.script; s != nil {
		if text, ok := s.Show(func(w shellscript.Word) []string { return values(s.word(w)) }, phrase.ShellQuote); ok {
			words = slices.Clone(c.typed)
			words[s.index] = literalWord(text)
		}
	}
	var args []string
	for _, name := range c.envNames() {
		args = append(args, name+"="+values(c.env[name])[0])
	}
	if len(args) > 0 {
		args = slices.Insert(args, 0, "env")
	}
	for _, w := range words {
		args = append(args, values(w)...)
	}
	line := quoteAll(args)
	if first := args[0]; output.PosixQuote(first) == first && (strings.Contains(first, "=") || slices.Contains(shellWords, first)) {
		line = "env " + line
	}
	if c.request != nil {
		line = c.renderRequest(values) + line
	}
	if c.list.Kind == items.Pieces {
		piece := c.list.Piece(int(plan.Items(partition)[0]))
		line = piece.Before + line + piece.After
	}
	if !c.usesOut || c.list.HasOutBucket() {
		return line
	}
	var dirs []string
	for _, dir := range c.OutDirs(plan, partition) {
		dirs = append(dirs, items.GuardDash(path.Join(c.list.OutDir(), dir)))
	}
	return "mkdir -p " + quoteAll(dirs[min(1, len(dirs)-1):]) + " && " + line
}

// shellWords are programs for which a shell would use a keyword with other options.
var shellWords = []string{"time"}

func quoteAll(args []string) string {
	quoted := make([]string, len(args))
	for i, arg := range args {
		quoted[i] = output.PosixQuote(arg)
	}
	return strings.Join(quoted, " ")
}
