package cmdline

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/sheaf"
)

// While a script is parsed, its placeholders are markers: a number between two Unicode noncharacters. To the parser they are
// ordinary letters of a word, but not of a name.
const (
	markerStart = "\uFDD0"
	markerEnd   = "\uFDD1"
)

var markerPattern = regexp.MustCompile(markerStart + `([0-9]+)` + markerEnd)

func marker(n int) string { return markerStart + strconv.Itoa(n) + markerEnd }

// maxDepth limits the scripts within a script, since quoting can triple their size at each level.
const maxDepth = 4

// script is the script among the arguments of a command.
type script struct {
	command *Command
	index   int    // of the argument
	text    string // with markers
	marked  []part // the placeholder of each marker
	edits   []edit

	integers     []part // placeholders in arithmetic
	repeatedUses []word // further uses of a value for each member, by one command
}

// edit replaces a range of a script.
type edit struct {
	start, end int
	text       string

	// To show the script with values, value is written in place of the range, in this style.
	value word
	style style
}

// shell is one process that runs a script. It gets the values as arguments, and a prelude moves them to variables, so that the
// script's own arguments, functions and `set --` work as usual.
type shell struct {
	script  *script
	bash    bool
	depth   int
	singles []word
	lists   []word // a value for each member
	export  bool   // a function uses the values, and may be exported to other shells
}

// rewriteScript sets the arguments of the task.
func (c *Command) rewriteScript() error {
	c.args = c.typed
	args := wordStrings(c.typed)
	if call, ok := findOtherShell(args); ok && c.typed[call.script].hasPlaceholder() {
		return otherShellError(call.name)
	}
	call, ok := findShell(args)
	if !ok || !c.typed[call.script].hasPlaceholder() {
		return nil
	}
	text, rest := c.typed[call.script], c.typed[call.script+1:]
	if text.isItem() {
		if c.repeats(text) {
			return severalValuesError(text, "the script of a shell")
		}
		return nil
	}
	s := &script{command: c, index: call.script}
	if strings.ContainsAny(text.String(), markerStart+markerEnd) {
		return sheaf.Invalid.New("the script contains the noncharacter U+FDD0 or U+FDD1").WithHint("put the script into a file")
	}
	for _, p := range text {
		if p.source == literal {
			s.text += p.text
		} else {
			s.text, s.marked = s.text+marker(len(s.marked)), append(s.marked, p)
		}
	}
	sh := &shell{script: s, bash: call.name == "bash"}
	var err error
	if s.edits, err = sh.findEdits(s.text, scope{}); err != nil {
		return err
	}
	if call.adder != "" && (len(sh.lists) > 0 || len(rest) == 0) {
		return addedArgumentsError(call)
	}
	name := literalWord(call.name)
	if len(rest) > 0 && (call.adder != "find" || rest[0].String() != ";") {
		name, rest = rest[0], rest[1:]
	}
	if c.repeats(name) {
		return severalValuesError(name, "the first argument after a script, its $0,")
	}
	repeated := 0
	for _, w := range rest {
		if c.repeats(w) {
			repeated++
		}
	}
	count := fmt.Sprintf("$((($#-%d)/%d))", len(rest)-repeated, len(sh.lists)+repeated)
	c.script = s
	c.args = slices.Concat(c.typed[:call.script], []word{literalWord(sh.program(apply(s.text, s.edits), count)), name}, sh.singles,
		sh.lists,
		rest)
	return nil
}

func otherShellError(name string) error {
	return sheaf.Invalid.Errorf("a placeholder in the script of %s -c would run the item as code", name).
		WithHint("use sh -c or bash -c, or pass the placeholder as an argument of a program")
}

func addedArgumentsError(call shellCall) error {
	return sheaf.Invalid.Errorf("placeholders cannot be used in a script to which %s adds arguments", call.adder).
		WithHint(fmt.Sprintf(`pass them after the script, as in: %s -c '… "$1" …' %[1]s {}`, call.name))
}

// findEdits returns the edits that replace the markers of a script with variables of the shell.
func (sh *shell) findEdits(text string, in scope) ([]edit, error) {
	file, err := parseScript(text)
	if err != nil {
		problem := err.Error()
		if e, ok := errors.AsType[syntax.ParseError](err); ok {
			problem = fmt.Sprintf("line %d: %s", e.Pos.Line(), e.Text)
		}
		return nil, sheaf.Invalid.Errorf("cannot parse the script %q: %s", sh.script.unmark(text), sh.script.unmark(problem)).
			WithHint(`correct it, or put it into a file and run that with the placeholders as its arguments`)
	}
	v := &visitor{shell: sh, text: text}
	v.walk(file, in)
	slices.SortStableFunc(v.edits, func(a, b edit) int { return a.start - b.start })
	for i, e := range v.edits {
		if e.start > e.end || e.end > len(text) || i > 0 && e.start < v.edits[i-1].end {
			v.reject(text, "here", assignFirst)
		}
	}
	if v.err != nil {
		return nil, v.err
	}
	// The visitor handles only the places that it knows to be safe.
	if rest := apply(text, v.edits); markerPattern.MatchString(rest) {
		v.reject(rest, "at this place of a script", assignFirst)
	}
	return v.edits, v.err
}

func apply(text string, edits []edit) string {
	var b strings.Builder
	done := 0
	for _, e := range edits {
		b.WriteString(text[done:e.start] + e.text)
		done = e.end
	}
	return b.String() + text[done:]
}

// word converts a string with markers.
func (s *script) word(text string) word {
	var w word
	done := 0
	for _, m := range markerPattern.FindAllStringSubmatchIndex(text, -1) {
		if m[0] > done {
			w = append(w, part{text: text[done:m[0]]})
		}
		n, _ := strconv.Atoi(text[m[2]:m[3]]) // marker wrote it
		w, done = append(w, s.marked[n]), m[1]
	}
	if done < len(text) {
		w = append(w, part{text: text[done:]})
	}
	return w
}

// unmark returns a string with its placeholders as they were typed.
func (s *script) unmark(text string) string { return s.word(text).String() }

// variable returns a name that differs from those of the surrounding shells.
func (sh *shell) variable(suffix string) string {
	return "sheaf" + strings.Repeat("_", sh.depth+1) + suffix
}

func intern(words *[]word, w word) int {
	if i := slices.IndexFunc(*words, func(other word) bool { return slices.Equal(other, w) }); i >= 0 {
		return i
	}
	*words = append(*words, w)
	return len(*words) - 1
}

// single returns the expansion of one value, without quotes.
func (sh *shell) single(w word) string {
	return "${" + sh.variable(strconv.Itoa(intern(&sh.singles, w)+1)) + "}"
}

func (sh *shell) listVariable(i int) string { return sh.variable("list" + strconv.Itoa(i+1)) }

// words returns the source of one word, or of one for each member.
func (sh *shell) words(w word) string {
	if !sh.script.command.repeats(w) {
		return `"` + sh.single(w) + `"`
	}
	name := sh.listVariable(intern(&sh.lists, w))
	if sh.bash {
		return `"${` + name + `[@]}"`
	}
	return markerStart + name + markerEnd
}

// program returns the edited script with its prelude, on its first line so that line numbers stay. The arguments are the single
// values, then the lists, then the script's own. count is the expression for the length of a list, after the single values.
func (sh *shell) program(body, count string) string {
	var b strings.Builder
	if len(sh.singles) > 0 {
		assignments := make([]string, len(sh.singles))
		for i := range assignments {
			assignments[i] = fmt.Sprintf(`%s="${%d}"`, sh.variable(strconv.Itoa(i+1)), i+1)
		}
		if sh.export {
			b.WriteString("export ")
		}
		fmt.Fprintf(&b, "%s; shift %d; ", strings.Join(assignments, " "), len(sh.singles))
	}
	if len(sh.lists) == 0 {
		return b.String() + body
	}
	n, index, value := sh.variable("n"), sh.variable("i"), sh.variable("v")
	if sh.depth == 0 {
		fmt.Fprintf(&b, "%s=%s; ", n, count)
	} else { // the surrounding shell passes it
		fmt.Fprintf(&b, "%s=$1; shift; ", n)
	}
	if sh.bash {
		for i := range sh.lists {
			fmt.Fprintf(&b, `%s=("${@:1:%s}"); shift "$%[2]s"; `, sh.listVariable(i), n)
		}
		return b.String() + body
	}
	// Without arrays, each value gets a variable, and the list is the source that expands them. eval sees only their names.
	body = singleQuote(body)
	for i := range sh.lists {
		list := sh.listVariable(i)
		fmt.Fprintf(&b, `%[1]s= %[2]s=0; for %[3]s do [ $%[2]s = $%[4]s ] && break; %[2]s=$((%[2]s+1)); eval "%[1]s_$%[2]s=\$%[3]s"; `+
			`%[1]s="$%[1]s \"\$%[1]s_$%[2]s\""; done; shift $%[4]s; `, list, index, value, n)
		body = strings.ReplaceAll(body, markerStart+list+markerEnd, `'"$`+list+`"'`)
	}
	return b.String() + "eval " + body
}

var integer = regexp.MustCompile(`^[-+]?[0-9]+$`)

// checkIntegers returns an error unless all values in arithmetic are integers. The shell would evaluate anything else, and bash
// runs the commands in a subscript.
func (c *Command) checkIntegers() error {
	if c.script == nil {
		return nil
	}
	for _, p := range c.script.integers {
		problem := ""
		if p.source == fromOut || c.list.Kind == items.Staged && p.source != fromNumber {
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
