package cmdline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// withoutSubstitutions returns the text of a word of a script without the commands in it, whose arguments are words of their own.
func withoutSubstitutions(w *syntax.Word, script string) (text string) {
	from := w.Pos().Offset()
	syntax.Walk(w, func(n syntax.Node) bool {
		switch n.(type) {
		case *syntax.CmdSubst, *syntax.ProcSubst:
			text, from = text+script[from:max(from, n.Pos().Offset())]+"_", min(n.End().Offset(), w.End().Offset())
			return false
		}
		return true
	})
	return text + script[from:w.End().Offset()]
}

// checkPrograms finds what the command's own code may get otherwise than its author expects.
func (c *Command) checkPrograms() {
	calls, all := [][]word{c.typed}, slices.Concat(c.typed...)
	if call, ok := shellscript.FindShell(c.Typed()); ok {
		script := c.typed[call.Script]
		text := script.marked()
		if file, err := shellscript.Parse(text); err == nil { // otherwise the shell reports it
			c.findUnset(file, text)
			for n := range syntax.Preorder(file) {
				if call, ok := n.(*syntax.CallExpr); ok {
					var args []word
					for _, w := range call.Args {
						args = append(args, script.unmark(strings.Trim(withoutSubstitutions(w, text), `'"`)))
					}
					calls = append(calls, args)
				}
			}
		}
	}
	var code word
	for _, args := range calls {
		c.hint = cmp.Or(c.hint, bracesHint(args))
		text := programText(args)
		if code = append(code, text...); len(text) > 1 { // a value that is the whole program is meant as code
			c.inProgram = append(c.inProgram, text...)
		}
	}
	isFixed := func(p part) bool {
		return p.source == literal || slices.Contains([]source{fromOut, fromNumber, fromSlot}, p.source)
	}
	code = slices.DeleteFunc(code, isFixed)
	if len(code) == len(slices.DeleteFunc(all, isFixed)) {
		return // the program gets its item in no other way
	}
	for _, p := range code {
		start := p.text + " is replaced by "
		isReported := slices.ContainsFunc(c.warnings, func(w string) bool { return strings.HasPrefix(w, start) })
		if p.modifier == modifier.None && len(c.warnings) < maxWarnings && !isReported {
			c.warnings = append(c.warnings, fmt.Sprintf("%sits value in the text of the program too\n"+
				"for a literal %s write {%[2]s}; a value is safer as an argument", start, p.text))
		}
	}
}

// checkProgramValues returns an error if a value would end or change a string in the program of an interpreter.
func (c *Command) checkProgramValues() error {
	for _, p := range c.inProgram {
		if p.source == literal || p.source == fromOut || c.list.Kind == items.Staged {
			continue
		}
		for item := range c.list.Len() {
			first, _ := c.list.Members(item)
			if v := c.value(p, position{item: item, member: first}); strings.ContainsAny(v, "'\"\\\n") {
				return sheaf.Invalid.Errorf("%s stands in the text of a program, which would take its value %.60q for code", p.text, v).
					WithHint("pass it as an argument after the program, or in a variable: X=" + p.text + " before the command")
			}
		}
	}
	return nil
}

// programText returns the argument that is the program of a known interpreter, or nil.
func programText(args []word) word {
	for _, code := range scriptscan.FindInline(wordStrings(args)) {
		if !code.Shell && !code.AfterOperand {
			return args[code.Index]
		}
	}
	return nil
}

// HasFixedProgram reports whether all tasks start the same program.
func (c *Command) HasFixedProgram() bool {
	return !c.args[0].hasPlaceholder() && !c.env["PATH"].hasPlaceholder()
}
