package shellscript

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const assignFirst = `assign it to a variable first, as in f={}; and write "$f" there`

// quoting is what directly surrounds a marker.
type quoting uint8

const (
	unquoted quoting = iota
	doubleQuoted
	hereDocument
	arithmetic
)

// scope is what surrounds a node.
type scope struct {
	quoting    quoting
	integer    bool // the shell evaluates the word
	parameter  bool // within ${…}
	inQuotes   bool // that ${…} is within double quotes
	backquotes bool
	function   bool
	noOptions  bool // the arguments are not those of [OptionArguments]
	simple     bool // an argument in which a value without special characters needs no quotes
}

// visitor finds the edits of one script.
type visitor struct {
	shell *shell
	text  string
	edits []edit
	err   error
}

func hasMarker(s string) bool { return markerPattern.MatchString(s) }

// source returns the text of a node.
func (v *visitor) source(n syntax.Node) string {
	end := min(int(n.End().Offset()), len(v.text))
	return v.text[min(int(n.Pos().Offset()), end):end]
}

// reject records an error about the first marker in text, if there is one.
func (v *visitor) reject(text, where, hint string) {
	if m := markerPattern.FindString(text); m != "" && v.err == nil {
		typed := v.shell.script.unmark(m)
		v.err = sheaf.Invalid.Errorf("%s cannot be used %s", typed, where).WithHint(strings.ReplaceAll(hint, "{}", typed))
	}
}

func (v *visitor) fail(err error) {
	if v.err == nil {
		v.err = err
	}
}

// walk visits a command or an expression.
func (v *visitor) walk(root syntax.Node, in scope) {
	syntax.Walk(root, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.Comment:
			v.eachMarker(n.Text, func(start, end int, w Word) {
				typed := strings.ToValidUTF8(strings.ReplaceAll(w.String(), "\n", " "), "?") // the script is parsed again later
				v.edits = append(v.edits, edit{start: start, end: end, text: typed})
			})
		case *syntax.Stmt:
			v.checkStdin(n)
			return true
		case *syntax.Word:
			v.parts(n.Parts, in)
		case *syntax.CallExpr:
			v.call(n, in)
		case *syntax.Redirect:
			v.redirect(n, in)
		case *syntax.Assign:
			v.assign(n, in)
		case *syntax.DeclClause:
			v.declare(n, in)
		case *syntax.WordIter:
			v.arguments(n.Items, in)
		case *syntax.FuncDecl:
			body := in
			body.function = true
			v.walk(n.Body, body)
		case *syntax.ArithmCmd:
			v.arithmetic(in, n.X)
		case *syntax.CStyleLoop:
			v.arithmetic(in, n.Init, n.Cond, n.Post)
		case *syntax.LetClause:
			v.arithmetic(in, n.Exprs...)
		case *syntax.UnaryTest:
			if n.Op == syntax.TsVarSet || n.Op == syntax.TsRefVar {
				v.reject(v.source(n), "as the name of a variable", "use it as a value")
			}
			return true
		case *syntax.BinaryTest:
			if !slices.Contains([]syntax.BinTestOperator{syntax.TsEql, syntax.TsNeq, syntax.TsLeq, syntax.TsGeq, syntax.TsLss,
				syntax.TsGtr},
				n.Op) {
				return true
			}
			operand := in
			operand.integer = true
			v.walk(n.X, operand)
			v.walk(n.Y, operand)
		default:
			return true
		}
		return false
	})
}

func (v *visitor) arithmetic(in scope, list ...syntax.ArithmExpr) {
	in.quoting, in.integer, in.simple = arithmetic, true, false
	for _, x := range list {
		if x != nil {
			v.walk(x, in)
		}
	}
}

// eachMarker passes on the range and the placeholder of each marker in a piece of the script.
func (v *visitor) eachMarker(piece string, yield func(start, end int, w Word)) {
	for _, m := range markerPattern.FindAllString(piece, -1) {
		start := strings.Index(v.text, m) // markers are unique
		if start < 0 {                    // the parser joined it from several lines
			continue
		}
		yield(start, start+len(m), v.shell.script.word(m))
	}
}

// parts visits the parts of a word, in which each placeholder must have one value.
func (v *visitor) parts(parts []syntax.WordPart, in scope) {
	for _, p := range parts {
		switch p := p.(type) {
		case *syntax.Lit:
			v.eachMarker(p.Value, func(start, end int, w Word) { v.replace(start, end, w, in) })
		case *syntax.SglQuoted:
			v.singleQuoted(p, in)
		case *syntax.DblQuoted:
			inner := in
			inner.quoting = doubleQuoted
			v.parts(p.Parts, inner)
		case *syntax.ArithmExp:
			v.arithmetic(in, p.X)
		case *syntax.ParamExp:
			v.parameter(p, in)
		case *syntax.CmdSubst:
			if p.Backquotes && strings.Contains(v.source(p), `\`) {
				v.reject(v.source(p), "between backquotes that contain a backslash", "write $(…) instead of `…`")
			}
			v.walk(&syntax.File{Stmts: p.Stmts, Last: p.Last}, scope{backquotes: in.backquotes || p.Backquotes, function: in.function})
		case *syntax.ProcSubst:
			v.walk(&syntax.File{Stmts: p.Stmts, Last: p.Last}, scope{backquotes: in.backquotes, function: in.function})
		}
	}
}

// value returns the expansion of a placeholder with one value, without quotes.
func (v *visitor) value(w Word, in scope) string {
	s := v.shell.script
	if w.repeats() {
		v.fail(SeveralValuesError(w, "this place of the script"))
	}
	if in.integer {
		s.Integers = append(s.Integers, w[0])
	}
	v.shell.export = v.shell.export || in.function
	return v.shell.single(w)
}

// escaped reports whether a backslash would escape the byte at this offset.
func (v *visitor) escaped(offset int) bool {
	return (offset-len(strings.TrimRight(v.text[:offset], `\`)))%2 == 1
}

var (
	rangeBefore = lazy.Regexp(`\{[^\s{}]+\.\.$`)
	rangeAfter  = lazy.Regexp(`^\.\.[^\s{}/]+\}`)
	openName    = lazy.Regexp(`\$\w*(\\\n)*$`)
)

// replace replaces a marker that is not within single quotes.
func (v *visitor) replace(start, end int, w Word, in scope) {
	e := edit{start: start, end: end, text: v.value(w, in), value: w}
	switch in.quoting {
	case unquoted:
		if rangeBefore.MatchString(v.text[:start]) || rangeAfter.MatchString(v.text[end:]) {
			v.reject(v.text[start:end], "in a range in braces", "write $(seq 1 {})")
		}
		e.text, e.style = `"`+e.text+`"`, alwaysQuoted
		if in.simple {
			e.style = asArgument
		}
	case doubleQuoted:
		e.style = inDoubleQuotes
	}
	switch {
	case !v.escaped(start):
	case in.parameter || in.quoting == arithmetic:
		v.reject(v.text[start:end], "after this backslash", "remove the backslash")
	case in.quoting == unquoted:
		e.start--
	default:
		e.text, e.style = `\`+e.text, notShown
	}
	if in.parameter || in.backquotes || in.integer || openName.MatchString(v.text[:start]) {
		e.style = notShown
	}
	v.edits = append(v.edits, e)
}

func (v *visitor) singleQuoted(q *syntax.SglQuoted, in scope) {
	switch {
	case in.inQuotes || in.quoting == arithmetic:
		v.reject(q.Value, "within these single quotes", "remove the single quotes")
	case q.Dollar && !v.shell.bash:
		v.reject(q.Value, "within $'…' in a script of sh", "move it out of the quotes, or use bash")
	}
	v.eachMarker(q.Value, func(start, end int, w Word) {
		e := edit{start: start, end: end, text: `'"` + v.value(w, in) + `"'`, value: w, style: inSingleQuotes}
		if q.Dollar {
			e.text = strings.TrimSuffix(e.text, "'") + "$'"
			if v.escaped(start) {
				e.text = `\` + e.text
			}
		}
		if q.Dollar || in.backquotes || in.parameter {
			e.style = notShown
		}
		v.edits = append(v.edits, e)
	})
}

// parameter visits ${…}.
func (v *visitor) parameter(p *syntax.ParamExp, in scope) {
	v.arithmetic(in, p.Index)
	if p.Slice != nil {
		v.arithmetic(in, p.Slice.Offset, p.Slice.Length)
	}
	var operands []*syntax.Word
	if p.Repl != nil {
		operands = append(operands, p.Repl.Orig, p.Repl.With)
	}
	if p.Exp != nil {
		operands = append(operands, p.Exp.Word)
	}
	inner := in
	inner.quoting, inner.parameter, inner.simple, inner.inQuotes = unquoted, true, false, in.inQuotes || in.quoting == doubleQuoted
	for _, w := range operands {
		switch {
		case w == nil:
		case in.quoting == hereDocument || in.quoting == arithmetic: // shells differ in what quotes mean there
			v.reject(v.source(w), "within ${…} in a here-document or in arithmetic", assignFirst)
		default:
			v.parts(w.Parts, inner)
		}
	}
}

// arguments visits words that may become several.
func (v *visitor) arguments(words []*syntax.Word, in scope) {
	s := v.shell.script
	var used []Word
	for _, w := range words {
		text, ok := constant(w)
		value := s.word(text)
		start, end := int(w.Pos().Offset()), int(w.End().Offset())
		if bare := w.Lit() != "" && len(value) == 1 && value[0].ID != 0 && !in.noOptions; bare && value.isRow() {
			s.Bare = append(s.Bare, s.options.SplitRow(value[0])...)
		} else if bare {
			s.Bare = append(s.Bare, value)
		}
		if !ok || !value.repeats() && !value.isRow() {
			inner := in
			inner.simple = ok && w.Lit() != "" && !strings.ContainsAny(v.text[min(end, len(v.text)):min(end+1, len(v.text))], "<>")
			v.parts(w.Parts, inner)
			continue
		}
		if in.function && strings.Contains(s.text, "export -f") && value.repeats() {
			v.reject(text, "for several items in an exported function", `pass it as the function's arguments, and write "$@" there`)
		}
		v.shell.export = v.shell.export || in.function
		columns := []Word{value}
		if value.isRow() {
			columns = s.options.SplitRow(value[0])
		}
		for i, column := range columns {
			e := edit{start: start, end: end, text: v.shell.words(column), value: column, style: asArgument}
			if i > 0 {
				e.start, e.text, e.style = end, " "+e.text, asNextArgument
			}
			if in.backquotes {
				e.style = notShown
			}
			v.edits = append(v.edits, e)
		}
		if slices.ContainsFunc(used, func(other Word) bool { return slices.Equal(other, value) }) {
			s.RepeatedUses = append(s.RepeatedUses, value)
		}
		used = append(used, value)
	}
}

// unknownWord stands for a word with expansions.
const unknownWord = "\x00"

var shellVariable = lazy.Regexp(`^"?\$\{?(SHELL|BASH)\}?"?$`)

// constants returns the values of words.
func (v *visitor) constants(words []*syntax.Word) []string {
	args := make([]string, len(words))
	for i, w := range words {
		var ok bool
		if args[i], ok = constant(w); !ok {
			args[i] = unknownWord
		}
		if shellVariable.MatchString(v.source(w)) {
			args[i] = "sh"
		}
	}
	return args
}

func (v *visitor) call(c *syntax.CallExpr, in scope) {
	for _, a := range c.Assigns {
		v.assign(a, in)
	}
	if len(c.Args) == 0 {
		return
	}
	args := v.constants(c.Args)
	first := 0
	for first+1 < len(args) && slices.Contains([]string{"command", "builtin", "exec", "--"}, args[first]) {
		first++
	}
	v.checkBuiltin(args[first:], c.Args[first:])
	if call, ok := FindOtherShell(args[first:]); ok && hasMarker(v.source(c.Args[first+call.Script])) {
		v.fail(OtherShellError(call.Name))
	}
	for _, w := range c.Args[ExecStart(args):] {
		v.eachMarker(v.source(w), func(_, _ int, p Word) { v.shell.script.Executed = append(v.shell.script.Executed, p...) })
	}
	v.parts(c.Args[0].Parts, in)
	rest := c.Args[1:]
	call, ok := FindShell(args)
	if args[first] == "trap" && first+2 < len(args) {
		call, ok = Call{Name: "trap", Script: first + 1}, true
		if args[call.Script] == "--" {
			call.Script++
		}
	}
	if ok && hasMarker(v.source(c.Args[call.Script])) && v.nested(c, args, call, in) {
		rest = slices.Delete(slices.Clone(rest), call.Script-1, call.Script)
	}
	_, end := OptionArguments(args[first:])
	in.noOptions = first+end < len(args) || c.Args[first].Lit() == "[" // args has that as a glob
	v.arguments(rest, in)
}

// checkBuiltin rejects placeholders that a builtin would evaluate.
func (v *visitor) checkBuiltin(args []string, words []*syntax.Word) {
	for i := 1; i < len(args); i++ {
		source := v.source(words[i])
		switch args[0] {
		case "eval", "alias", "let", "declare", "typeset", "local":
			v.reject(source, "as an argument of "+args[0]+", which would run the item as code",
				`assign it to a variable first, as in: f={}; eval 'cat "$f"'`)
		case "unset", "read", "mapfile", "readarray":
			v.reject(source, "as an argument of "+args[0]+", which evaluates the names of variables", assignFirst)
		case "printf", "test", "[":
			if args[i-1] == "-v" && (i == 2 || args[0] != "printf") {
				v.reject(source, "as the name of a variable", "use it as a value")
			}
		}
	}
}

// nested rewrites a script within the script. It returns false if that is nothing but {}, and so an ordinary argument.
func (v *visitor) nested(c *syntax.CallExpr, args []string, call Call, in scope) bool {
	w, text, s := c.Args[call.Script], args[call.Script], v.shell.script
	switch {
	case text == unknownWord:
		v.reject(v.source(w), "in a script for "+call.Name+" that the outer shell expands", "put the inner script in single quotes")
	case in.backquotes:
		v.reject(text, "in a script between backquotes", "write $(…) instead of `…`")
	case v.shell.depth == maxDepth:
		v.reject(text, fmt.Sprintf("more than %d scripts deep", maxDepth), "put a script into a file")
	case call.Name != "trap" && s.word(text).isItem() && !s.word(text).repeats():
		return false
	}
	if v.err != nil {
		return true
	}
	inner := v.shell
	if call.Name != "trap" {
		inner = &shell{script: s, bash: call.Name == "bash", depth: v.shell.depth + 1}
	}
	edits, err := inner.findEdits(text, scope{function: in.function && inner == v.shell})
	if err != nil {
		v.fail(err)
		return true
	}
	e := edit{start: int(w.Pos().Offset()), end: int(w.End().Offset()), text: apply(text, edits), value: s.word(text)}
	if inner == v.shell {
		e.text = SingleQuote(e.text)
		v.edits = append(v.edits, e)
		return true
	}
	e.text = SingleQuote(inner.program(e.text, ""))
	var values string
	for _, single := range inner.singles {
		values += " " + v.shell.words(single)
	}
	if len(inner.lists) > 0 {
		values += ` "$` + v.shell.variable("n") + `"`
	}
	for _, list := range inner.lists {
		values += " " + v.shell.words(list)
	}
	v.shell.export = v.shell.export || in.function
	name := call.Script + 1
	switch {
	case name == len(args) && call.Adder != "":
		v.fail(AddedArgumentsError(call))
	case name == len(args) || call.Adder == "find" && args[name] == ";":
		e.text += " " + call.Name + values
	case !isOneWord(c.Args[name], v.source(c.Args[name])) || s.word(v.source(c.Args[name])).repeats():
		v.reject(text, "in a script whose $0 may be several words", "write a name, such as "+call.Name+", as the first argument after it")
	default:
		end := int(c.Args[name].End().Offset())
		v.edits = append(v.edits, edit{start: end, end: end, text: values})
	}
	v.edits = append(v.edits, e)
	return true
}

// isOneWord reports whether a word is known to stay one word.
func isOneWord(w *syntax.Word, source string) bool {
	_, ok := constant(w)
	_, quoted := w.Parts[0].(*syntax.DblQuoted)
	return ok || source == "{}" || quoted && len(w.Parts) == 1 && !strings.Contains(source, "@")
}

// checkStdin rejects placeholders in a here-document that is the script of a shell.
func (v *visitor) checkStdin(s *syntax.Stmt) {
	call, ok := s.Cmd.(*syntax.CallExpr)
	if !ok || len(s.Redirs) == 0 {
		return
	}
	args := v.constants(call.Args)
	i := slices.IndexFunc(args, func(arg string) bool { return slices.Contains(posixShells, path.Base(arg)) })
	if _, hasScript := FindShell(args); i < 0 || hasScript || textTools.MatchString(path.Base(args[0])) ||
		i+1 < len(args) && !shellOption.MatchString(args[i+1]) {
		return
	}
	for _, r := range s.Redirs {
		body := r.Hdoc
		if r.Op == syntax.WordHdoc {
			body = r.Word
		}
		if body != nil {
			v.reject(v.source(body), "in the input of a shell, which would run the item as code", "write "+args[i]+" -c '…' instead")
		}
	}
}

var plainDelimiter = lazy.Regexp(`^\w[\w.-]*$`)

func (v *visitor) redirect(r *syntax.Redirect, in scope) {
	if r.Op != syntax.Hdoc && r.Op != syntax.DashHdoc {
		in.integer = r.Op == syntax.DplIn || r.Op == syntax.DplOut // bash expands the name of a file twice there
		in.simple = !in.integer && r.Word.Lit() != "" && !strings.ContainsAny(r.Word.Lit(), "{[~$")
		if in.integer && r.Op == syntax.DplOut && r.N == nil {
			v.reject(v.source(r.Word), "after >&", "write > {} 2>&1")
		}
		v.parts(r.Word.Parts, in)
		return
	}
	if r.Hdoc == nil {
		return
	}
	in.quoting = hereDocument
	if !strings.ContainsAny(v.source(r.Word), `'"\`) {
		v.parts(r.Hdoc.Parts, in)
		return
	}
	// Nothing is expanded if the delimiter is quoted. Remove those quotes, and escape the body instead.
	body := r.Hdoc.Lit()
	if !hasMarker(body) {
		return
	}
	delimiter, _ := constant(r.Word)
	offset := strings.Index(v.text, body)
	if in.backquotes || offset < 0 || !plainDelimiter.MatchString(delimiter) {
		v.reject(body, "in this here-document", "use a delimiter of letters, such as 'EOF', and $(…) instead of `…`")
		return
	}
	v.edits = append(v.edits, edit{start: int(r.Word.Pos().Offset()), end: int(r.Word.End().Offset()), text: delimiter})
	for i := range len(body) {
		if strings.IndexByte("\\$`", body[i]) >= 0 {
			v.edits = append(v.edits, edit{start: offset + i, end: offset + i + 1, text: `\` + body[i:i+1]})
		}
	}
	v.eachMarker(body, func(start, end int, w Word) {
		v.edits = append(v.edits, edit{start: start, end: end, text: v.value(w, in), value: w})
	})
}

func (v *visitor) assign(a *syntax.Assign, in scope) {
	v.arithmetic(in, a.Index)
	if a.Value != nil {
		v.parts(a.Value.Parts, in)
	}
	if a.Array == nil {
		return
	}
	for _, element := range a.Array.Elems {
		v.arithmetic(in, element.Index)
		switch {
		case element.Value == nil:
		case element.Index == nil && !in.integer:
			v.arguments([]*syntax.Word{element.Value}, in)
		default:
			v.parts(element.Value.Parts, in)
		}
	}
}

// declare visits export, local and their kin.
func (v *visitor) declare(d *syntax.DeclClause, in scope) {
	options := ""
	for _, a := range d.Args {
		if a.Name == nil && a.Value != nil && strings.HasPrefix(a.Value.Lit(), "-") {
			options += a.Value.Lit()
		}
		if a.Name == nil || a.Array == nil && strings.ContainsAny(options, "aAn") {
			v.reject(v.source(a), "where "+d.Variant.Value+" evaluates it", "write NAME={}, or NAME=({}) for an array")
		}
		in.integer = strings.Contains(options, "i")
		v.assign(a, in)
	}
}
