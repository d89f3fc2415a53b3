package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// script is the script among the arguments of a command.
type script struct {
	*shellscript.Script
	command      *Command
	index        int    // of the argument
	placeholders []part // by ID, from 1
}

func (s *script) convert(w word) (converted shellscript.Word) {
	for _, p := range w {
		if p.source != literal && !slices.Contains(s.placeholders, p) {
			s.placeholders = append(s.placeholders, p)
		}
		converted = append(converted, shellscript.Part{Text: p.text, ID: slices.Index(s.placeholders, p) + 1,
			Several: s.command.repeats(word{p}), Row: p.source == fromRow})
	}
	return converted
}

// word reverses convert.
func (s *script) word(converted shellscript.Word) (w word) {
	for _, p := range converted {
		if p.ID == 0 {
			w = append(w, part{text: p.Text})
		} else {
			w = append(w, s.placeholders[p.ID-1])
		}
	}
	return w
}

func (s *script) words(converted []shellscript.Word) (words []word) {
	for _, w := range converted {
		words = append(words, s.word(w))
	}
	return words
}

func (s *script) splitRow(row shellscript.Part) (columns []shellscript.Word) {
	for _, w := range s.command.splitRow(s.word(shellscript.Word{row})) {
		columns = append(columns, s.convert(w))
	}
	return columns
}

// rewriteScript sets the arguments of the task.
func (c *Command) rewriteScript() error {
	c.args = c.typed
	args := wordStrings(c.typed)
	if call, ok := shellscript.FindOtherShell(args); ok && c.typed[call.Script].hasPlaceholder() {
		return shellscript.OtherShellError(call.Name)
	}
	call, ok := shellscript.FindShell(args)
	if !ok {
		return nil
	}
	if text := c.typed[call.Script]; !text.hasPlaceholder() {
		c.setScript(call.Script, literalWord(c.withChecks(text.String(), nil)))
		return nil
	}
	text, rest := c.typed[call.Script], c.typed[call.Script+1:]
	if text.isItem() {
		if c.repeats(text) {
			return shellscript.SeveralValuesError(text, "the script of a shell")
		}
		c.checkListedScripts()
		return nil
	}
	s := &script{command: c, index: call.Script}
	var err error
	s.Script, err = shellscript.Rewrite(s.convert(text), shellscript.Options{Bash: call.Name == "bash", SplitRow: s.splitRow})
	if err != nil {
		return err
	}
	if call.Adder != "" && (len(s.Lists) > 0 || len(rest) == 0) {
		return shellscript.AddedArgumentsError(call)
	}
	name := literalWord(call.Name)
	if len(rest) > 0 && (call.Adder != "find" || rest[0].String() != ";") {
		name, rest = rest[0], rest[1:]
	}
	if c.repeats(name) {
		return shellscript.SeveralValuesError(name, "the first argument after a script, its $0,")
	}
	repeated := 0
	for _, w := range rest {
		if c.repeats(w) {
			repeated++
		}
	}
	count := fmt.Sprintf("$((($#-%d)/%d))", len(rest)-repeated, len(s.Lists)+repeated)
	c.script = s
	program := s.Program(c.withChecks(s.Body(), s.Placeholders()), count)
	c.args = slices.Concat(c.typed[:call.Script], []word{literalWord(program), name}, s.words(s.Singles), s.words(s.Lists), rest)
	return nil
}

var integer = lazy.Regexp(`^[-+]?[0-9]+$`)

// checkIntegers returns an error unless all values in arithmetic are integers. The shell would evaluate anything else, and bash
// runs the commands in a subscript.
func (c *Command) checkIntegers() error {
	if c.script == nil {
		return nil
	}
	for _, p := range c.script.word(c.script.Integers) {
		problem := ""
		if p.source == fromOut || c.list.Kind == items.Staged && p.source != fromNumber && p.source != fromSlot {
			problem = "a path"
		}
		for item := 0; item < c.list.Len() && problem == ""; item++ {
			member, _ := c.list.Members(item)
			if v := c.value(p, position{item: item, member: member}); !integer.MatchString(v) {
				problem = fmt.Sprintf("%.60q", v)
			}
		}
		if problem != "" {
			return sheaf.Invalid.Errorf("the script evaluates %s as a number, but %s is not an integer", p.text, problem).
				WithHint(fmt.Sprintf(`for fractions use awk -v x=%s; for the key of an array, assign it first: k=%[1]s`, p.text))
		}
	}
	return nil
}

// checkExecuted returns an error if find would interpret a value after its -exec: ; and + end the command, and {} becomes a path.
func (c *Command) checkExecuted() error {
	parts := slices.Concat(c.typed[shellscript.ExecStart(c.Typed()):]...)
	if c.script != nil {
		parts = append(parts, c.script.word(c.script.Executed)...)
	}
	for _, p := range parts {
		if p.source == literal || c.list.Kind == items.Staged {
			continue
		}
		columns := slices.Concat(c.splitRow(word{p})...)
		for item := range c.list.Len() {
			for member, end := c.list.Members(item); member < end; member++ {
				for _, column := range columns {
					v := c.value(column, position{item: item, member: member, outDir: c.list.OutDir(), shown: true})
					if v == ";" || v == "+" || strings.Contains(v, "{}") {
						return sheaf.Invalid.Errorf("%s is %.60q for an item, which find would interpret after -exec", p.text, v).
							WithHint(fmt.Sprintf(`pass it in a variable, as in: v=%s find … -exec sh -c '… "$v"' \;`, p.text))
					}
				}
			}
		}
	}
	return nil
}
