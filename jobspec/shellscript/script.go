// Package shellscript rewrites shell scripts with placeholders, so that whatever quotes surround one, its value is one word and never
// code.
package shellscript

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// While a script is parsed, its placeholders are markers: a number between two Unicode noncharacters. To the parser they are
// ordinary letters of a word, but not of a name.
const (
	markerStart = "\uFDD0"
	markerEnd   = "\uFDD1"
)

var markerPattern = lazy.Regexp(markerStart + `([0-9]+)` + markerEnd)

func marker(n int) string { return markerStart + strconv.Itoa(n) + markerEnd }

// maxDepth limits the scripts within a script, since quoting can triple their size at each level.
const maxDepth = 4

// Part is literal text or a placeholder.
type Part struct {
	Text    string // the literal, or the placeholder as it was typed
	ID      int    // 0 for a literal; placeholders with the same ID have the same value
	Several bool   // it has a value for each member of a batch or group
	Row     bool   // as a whole argument, it stands for the words that Options.SplitRow returns
}

// Word is a sequence of parts.
type Word []Part

// String returns the word with its placeholders as they were typed.
func (w Word) String() string {
	var b strings.Builder
	for _, p := range w {
		b.WriteString(p.Text)
	}
	return b.String()
}

func (w Word) repeats() bool { return slices.ContainsFunc(w, func(p Part) bool { return p.Several }) }

func (w Word) isRow() bool { return len(w) == 1 && w[0].Row }

// isItem reports whether the word is nothing but {}.
func (w Word) isItem() bool { return len(w) == 1 && w[0].ID != 0 && w[0].Text == "{}" }

// Options say how a script is rewritten.
type Options struct {
	Bash     bool
	Prefix   string            // of the variables that have the values, before their number; optional
	SplitRow func(Part) []Word // needed only for parts with Row
}

// Script is a script whose placeholders are replaced with variables.
type Script struct {
	Singles      []Word // the value of each variable, by number from 1
	Lists        []Word // a value for each member
	Integers     []Part // placeholders in arithmetic: the caller must check that their values are integers
	Executed     []Part // placeholders after an -exec of find: the caller must check that find does not interpret their values
	Bare         []Word // placeholders that are a whole unquoted argument, where a program may expect options
	RepeatedUses []Word // further uses of a value for each member, by one command

	options Options
	shell   *shell
	text    string // with markers
	marked  []Part // the placeholder of each marker
	edits   []edit
}

// edit replaces a range of a script.
type edit struct {
	start, end int
	text       string

	// To show the script with values, value is written in place of the range, in this style.
	value Word
	style style
}

// shell is one process that runs a script. It gets the values as arguments, and a prelude moves them to variables, so that the
// script's own arguments, functions and `set --` work as usual.
type shell struct {
	script  *Script
	bash    bool
	depth   int
	singles []Word
	lists   []Word // a value for each member
	export  bool   // a function uses the values, and may be exported to other shells
}

// Rewrite parses a script. It returns an error if a placeholder is at a place where its value could become code.
func Rewrite(text Word, o Options) (*Script, error) {
	if strings.ContainsAny(text.String(), markerStart+markerEnd) {
		return nil, sheaf.Invalid.New("the script contains the noncharacter U+FDD0 or U+FDD1").WithHint("put the script into a file")
	}
	s := &Script{options: o}
	for _, p := range text {
		if p.ID == 0 {
			s.text += p.Text
		} else {
			s.text, s.marked = s.text+marker(len(s.marked)), append(s.marked, p)
		}
	}
	s.shell = &shell{script: s, bash: o.Bash}
	var err error
	s.edits, err = s.shell.findEdits(s.text, scope{})
	s.Singles, s.Lists = s.shell.singles, s.shell.lists
	return s, err
}

// Body returns the script for a shell that has the variables in its environment. There must be no Lists.
func (s *Script) Body() string { return apply(s.text, s.edits) }

// Program returns the script for a shell whose arguments are the Singles, the Lists, and the script's own. body is [Script.Body], perhaps
// with checks. count is the expression for the length of a list, after the Singles are shifted.
func (s *Script) Program(body, count string) string { return s.shell.program(body, count) }

// Placeholders returns the value for [Place.Placeholders].
func (s *Script) Placeholders() map[string]string {
	texts := map[string]string{}
	for i, w := range s.Singles {
		texts[s.shell.variable(strconv.Itoa(i+1))] = w.String()
	}
	for i, w := range s.Lists {
		texts[s.shell.listVariable(i)] = w.String()
	}
	return texts
}

// SeveralValuesError is the error about a word with several values where only one fits.
func SeveralValuesError(w fmt.Stringer, where string) error {
	return sheaf.Invalid.Errorf("%q has a value for each item of a batch or group, but %s takes only one", w.String(), where).
		WithHint(`use it as an argument, or loop in a script: for f in {}; do … "$f"; done`)
}

// OtherShellError is the error about a placeholder in a script that FindOtherShell found.
func OtherShellError(name string) error {
	return sheaf.Invalid.Errorf("a placeholder in the script of %s -c would run the item as code", name).
		WithHint("use sh -c or bash -c, or pass the placeholder as an argument of a program")
}

// AddedArgumentsError is the error about placeholders in a script whose call has an Adder.
func AddedArgumentsError(call Call) error {
	return sheaf.Invalid.Errorf("placeholders cannot be used in a script to which %s adds arguments", call.Adder).
		WithHint(fmt.Sprintf(`pass them after the script, as in: %s -c '… "$1" …' %[1]s {}`, call.Name))
}

// findEdits returns the edits that replace the markers of a script with variables of the shell.
func (sh *shell) findEdits(text string, in scope) ([]edit, error) {
	file, err := Parse(text)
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
func (s *Script) word(text string) Word {
	var w Word
	done := 0
	for _, m := range markerPattern.FindAllStringSubmatchIndex(text, -1) {
		if m[0] > done {
			w = append(w, Part{Text: text[done:m[0]]})
		}
		n, _ := strconv.Atoi(text[m[2]:m[3]]) // marker wrote it
		w, done = append(w, s.marked[n]), m[1]
	}
	if done < len(text) {
		w = append(w, Part{Text: text[done:]})
	}
	return w
}

// unmark returns a string with its placeholders as they were typed.
func (s *Script) unmark(text string) string { return s.word(text).String() }

// variable returns a name that differs from those of the surrounding shells.
func (sh *shell) variable(suffix string) string {
	if prefix := sh.script.options.Prefix; prefix != "" && sh.depth == 0 {
		return prefix + suffix
	}
	return "sheaf" + strings.Repeat("_", sh.depth+1) + suffix
}

func intern(words *[]Word, w Word) int {
	if i := slices.IndexFunc(*words, func(other Word) bool { return slices.Equal(other, w) }); i >= 0 {
		return i
	}
	*words = append(*words, w)
	return len(*words) - 1
}

// single returns the expansion of one value, without quotes.
func (sh *shell) single(w Word) string {
	return "${" + sh.variable(strconv.Itoa(intern(&sh.singles, w)+1)) + "}"
}

func (sh *shell) listVariable(i int) string { return sh.variable("list" + strconv.Itoa(i+1)) }

// words returns the source of one word, or of one for each member.
func (sh *shell) words(w Word) string {
	if !w.repeats() {
		return `"` + sh.single(w) + `"`
	}
	name := sh.listVariable(intern(&sh.lists, w))
	if sh.bash {
		return `"${` + name + `[@]}"`
	}
	return markerStart + name + markerEnd
}

// takeArguments returns the commands that move the first arguments of a script to variables, which are counted from 1.
func takeArguments(count int, variable func(int) string) string {
	assignments := make([]string, count)
	for i := range assignments {
		assignments[i] = fmt.Sprintf(`%s="${%d}"`, variable(i+1), i+1)
	}
	return fmt.Sprintf("%s; shift %d; ", strings.Join(assignments, " "), count)
}

// program returns the edited script with its prelude, on its first line so that line numbers stay. The arguments are the single
// values, then the lists, then the script's own. count is the expression for the length of a list, after the single values.
func (sh *shell) program(body, count string) string {
	var b strings.Builder
	if len(sh.singles) > 0 {
		if sh.export {
			b.WriteString("export ")
		}
		b.WriteString(takeArguments(len(sh.singles), func(i int) string { return sh.variable(strconv.Itoa(i)) }))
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
	body = SingleQuote(body)
	for i := range sh.lists {
		list := sh.listVariable(i)
		fmt.Fprintf(&b, `%[1]s= %[2]s=0; for %[3]s do [ $%[2]s = $%[4]s ] && break; %[2]s=$((%[2]s+1)); eval "%[1]s_$%[2]s=\$%[3]s"; `+
			`%[1]s="$%[1]s \"\$%[1]s_$%[2]s\""; done; shift $%[4]s; `, list, index, value, n)
		body = strings.ReplaceAll(body, markerStart+list+markerEnd, `'"$`+list+`"'`)
	}
	return b.String() + "eval " + body
}
