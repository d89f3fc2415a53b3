package shellscript

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Simple is a script that only starts one program, with words that bash would pass as they are. Its values come from the variables of a
// jobspec's shell, or from the arguments of a quoted command.
type Simple struct {
	Words        [][]Piece
	Redirections []Redirection // they apply in this order
	// Arguments is how many the script takes.
	Arguments int
}

// Piece is a part of a word: some text, a variable, or an argument of the script, counted from 1.
type Piece struct {
	Text, Variable string
	Argument       int
}

// Redirection replaces a standard stream.
type Redirection struct {
	FD   int
	Kind RedirectionKind
	File []Piece // nil for ToStdout
}

// RedirectionKind is the operator of a [Redirection].
type RedirectionKind uint8

// The kinds.
const (
	Read     RedirectionKind = iota // <
	Truncate                        // >
	Append                          // >>
	ToStdout                        // 2>&1
)

// CutBashArguments returns the script and its own arguments, if bash gets them in one of the two ways in which Sheaf passes them.
func CutBashArguments(args []string) (script string, rest []string, ok bool) {
	switch {
	case len(args) == 3 && args[0] == "-c" && strings.HasPrefix(args[1], StrictMode):
		return args[1], nil, true
	case len(args) >= 4 && slices.Equal(args[:3], []string{"-o", "pipefail", "-ec"}):
		return args[3], args[min(len(args), 5):], true
	}
	return "", nil, false
}

var (
	plainText    = lazy.Regexp(`^[\w@%+=:,./-]+$`)
	argumentName = lazy.Regexp(`^sheaf_([1-9]\d{0,5})$`)
	valueName    = lazy.Regexp(`^` + ValuePrefix + `\d+$`)
	shiftsCount  = lazy.Regexp(`^sheaf_1="[^;]*; shift ([1-9]\d{0,3}); `)
)

// ownWords has the builtins and the reserved words of bash that are plain text.
var ownWords = strings.Fields(`. : alias bg bind break builtin caller case cd command compgen complete compopt continue coproc declare dirs
	disown do done echo elif else enable esac eval exec exit export false fc fg fi for function getopts hash help history if in jobs
	kill let local logout mapfile popd printf pushd pwd read readarray readonly return select set shift shopt source suspend
	test then time times trap true type typeset ulimit umask unalias unset until wait while`)

// ParseSimple returns nil unless a script from [CutBashArguments] is simple.
func ParseSimple(script string) *Simple {
	s := &Simple{}
	body, isShell := strings.CutPrefix(script, StrictMode)
	if m := shiftsCount.FindStringSubmatch(body); m != nil && !isShell {
		s.Arguments, _ = strconv.Atoi(m[1]) // it has only digits
		body = strings.TrimPrefix(body, takeArguments(s.Arguments, func(i int) string { return "sheaf_" + strconv.Itoa(i) }))
	}
	// The parser passes over some of these, where bash does not.
	if strings.ContainsFunc(body, func(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\n' }) {
		return nil
	}
	file, err := Parse(body)
	if err != nil || len(file.Stmts) != 1 {
		return nil
	}
	stmt := file.Stmts[0]
	call, _ := stmt.Cmd.(*syntax.CallExpr)
	if call == nil || stmt.Negated || stmt.Background || stmt.Coprocess || len(call.Assigns) > 0 || len(call.Args) == 0 {
		return nil
	}
	if name := call.Args[0].Lit(); !isProgramName(name) {
		return nil
	}
	p := simpleParser{source: body, arguments: s.Arguments, isSimple: true}
	for _, w := range call.Args {
		s.Words = append(s.Words, p.word(w.Parts, false))
	}
	for _, r := range stmt.Redirs {
		s.Redirections = append(s.Redirections, p.redirection(r))
	}
	if !p.isSimple || p.hasBareBackslash(file) {
		return nil
	}
	return s
}

// isProgramName is false for a word that bash may take for a job, an assignment, a command of its own, or one of its options.
func isProgramName(word string) bool {
	return word != "" && !strings.ContainsAny(word[:1], "%+-") && !strings.Contains(word, "=") && !slices.Contains(ownWords, word)
}

// simpleParser converts the parts of a command.
type simpleParser struct {
	source    string
	arguments int
	isSimple  bool // so far
}

func (p *simpleParser) require(holds bool) { p.isSimple = p.isSimple && holds }

func (p *simpleParser) text(n syntax.Node) string { return p.source[n.Pos().Offset():n.End().Offset()] }

// hasBareBackslash reports whether a backslash is outside single quotes, and does not continue a line between two words.
func (p *simpleParser) hasBareBackslash(file *syntax.File) bool {
	rest := []byte(p.source)
	for n := range syntax.Preorder(file) {
		if _, isQuoted := n.(*syntax.SglQuoted); isQuoted {
			clear(rest[n.Pos().Offset():n.End().Offset()])
		}
	}
	hasComment := strings.Contains(string(rest), "#") // a backslash does not continue one
	return strings.Contains(string(rest), `\`) && (hasComment || strings.Contains(strings.ReplaceAll(string(rest), " \\\n", ""), `\`))
}

func (p *simpleParser) word(parts []syntax.WordPart, isQuoted bool) (pieces []Piece) {
	for _, part := range parts {
		switch x := part.(type) {
		case *syntax.Lit:
			p.require(isQuoted && !strings.ContainsAny(p.text(x), `\$`) || plainText.MatchString(p.text(x)))
			pieces = append(pieces, Piece{Text: p.text(x)})
		case *syntax.SglQuoted:
			p.require(p.text(x) == "'"+x.Value+"'")
			pieces = append(pieces, Piece{Text: x.Value})
		case *syntax.DblQuoted:
			p.require(!x.Dollar && !strings.Contains(p.text(x), `\`))
			pieces = append(pieces, p.word(x.Parts, true)...)
		case *syntax.ParamExp:
			p.require(isQuoted && x.Param != nil)
			if p.isSimple {
				pieces = append(pieces, p.value(x))
			}
		default:
			p.isSimple = false
		}
	}
	return pieces
}

func (p *simpleParser) value(x *syntax.ParamExp) Piece {
	name := x.Param.Value
	p.require(p.text(x) == "$"+name || p.text(x) == "${"+name+"}")
	if m := argumentName.FindStringSubmatch(name); m != nil {
		n, _ := strconv.Atoi(m[1]) // it has only digits
		p.require(n <= p.arguments)
		return Piece{Argument: n}
	}
	p.require(valueName.MatchString(name))
	return Piece{Variable: name}
}

func (p *simpleParser) redirection(r *syntax.Redirect) Redirection {
	to := Redirection{FD: 1}
	switch r.Op {
	case syntax.RdrIn:
		to.FD, to.Kind = 0, Read
	case syntax.RdrOut:
		to.Kind = Truncate
	case syntax.AppOut:
		to.Kind = Append
	default:
		to.Kind = ToStdout
	}
	if r.N != nil {
		to.FD = slices.Index([]string{"0", "1", "2"}, r.N.Value)
	}
	if p.require(to.FD >= 0); to.Kind == ToStdout {
		p.require(r.Op == syntax.DplOut && to.FD == 2 && p.text(r.Word) == "1")
	} else {
		to.File = p.word(r.Word.Parts, false)
	}
	// In >1>a, bash takes the name of the first file for the descriptor of the second.
	p.require(!strings.HasPrefix(p.source[r.End().Offset():], "<") && !strings.HasPrefix(p.source[r.End().Offset():], ">"))
	return to
}

// Expand returns the text of a word. It fails if lookup lacks a variable. There must be enough arguments.
func Expand(word []Piece, arguments []string, lookup func(name string) (string, bool)) (text string, ok bool) {
	for _, p := range word {
		value, isSet := p.Text, true
		if p.Variable != "" {
			value, isSet = lookup(p.Variable)
		} else if p.Argument > 0 {
			value = arguments[p.Argument-1]
		}
		if !isSet {
			return "", false
		}
		text += value
	}
	return text, true
}
