package errorline

import (
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

const (
	// minTrapText is how many bytes of a line must be known to recognize it.
	minTrapText = 3
	// maxScriptBytes bounds the time for all scripts, and the parser's stack: it has no limit of its depth.
	maxScriptBytes = 32 << 10
)

var (
	callsTrap = regexp.MustCompile(`\btrap\s`)
	// unknownText matches an expansion, a verb of printf, or all from an escape on.
	unknownText = regexp.MustCompile(`\\?\$\w*|%[-\d.]*\w|\\.*`)
)

// Traps match the lines that the traps of some scripts print.
type Traps []*regexp.Regexp

// FindTraps reads shell scripts. It ignores other texts, and long ones.
func FindTraps(scripts []string) (traps Traps) {
	left := maxScriptBytes
	for _, script := range scripts {
		if len(script) > left || !callsTrap.MatchString(script) {
			continue
		}
		left -= len(script)
		file, functions := parse(script), map[string]syntax.Node{}
		for n := range syntax.Preorder(file) {
			if f, ok := n.(*syntax.FuncDecl); ok && f.Name != nil {
				functions[f.Name.Value] = f.Body
			}
		}
		eachCall(file, func(name string, args []string) {
			if name == "trap" && len(args) > 0 {
				traps = append(traps, printed(parse(args[0]), functions)...)
			}
		})
	}
	return traps
}

// Join appends the last lines of stderr to the one before them, as far as traps have printed them. So the last line has the cause.
// It also applies [JoinExcerpt].
func (t Traps) Join(stderr string) string {
	rest, trailer := strings.TrimRight(stderr, "\n"), ""
	for {
		i := strings.LastIndexByte(rest, '\n')
		if i < 1 || !slices.ContainsFunc(t, func(line *regexp.Regexp) bool { return line.MatchString(rest[i+1:]) }) {
			break
		}
		rest, trailer = strings.TrimRight(rest[:i], "\n"), "; "+rest[i+1:]+trailer
	}
	if trailer == "" {
		return JoinExcerpt(stderr)
	}
	return strings.TrimSuffix(JoinExcerpt(rest), "\n") + trailer + "\n"
}

// printed returns the lines that some commands print, and the functions that they call. It uses up those functions.
func printed(commands syntax.Node, functions map[string]syntax.Node) (lines Traps) {
	eachCall(commands, func(name string, args []string) {
		if body := functions[name]; body != nil {
			delete(functions, name)
			lines = append(lines, printed(body, functions)...)
		}
		args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") })
		if name == "printf" && len(args) > 0 {
			args = args[:1]
		} else if name != "echo" {
			return
		}
		known := unknownText.Split(strings.Join(args, " "), -1)
		if len(strings.Join(known, "")) < minTrapText {
			return
		}
		for i := range known {
			known[i] = regexp.QuoteMeta(known[i])
		}
		if line, err := regexp.Compile("^" + strings.Join(known, ".*") + "$"); err == nil { // it may not be UTF-8
			lines = append(lines, line)
		}
	})
	return lines
}

// parse returns what it can read of a script.
func parse(script string) *syntax.File {
	if file, _ := syntax.NewParser().Parse(strings.NewReader(script), ""); file != nil {
		return file
	}
	return &syntax.File{}
}

// eachCall visits the simple commands below a node, with their words without quotes. Each expansion becomes a $.
func eachCall(root syntax.Node, visit func(name string, args []string)) {
	for n := range syntax.Preorder(root) {
		call, ok := n.(*syntax.CallExpr)
		if !ok || len(call.Args) == 0 {
			continue
		}
		var args []string
		for _, word := range call.Args[1:] {
			args = append(args, literal(word.Parts))
		}
		visit(call.Args[0].Lit(), args)
	}
}

func literal(parts []syntax.WordPart) string {
	var b strings.Builder
	for _, part := range parts {
		switch p := part.(type) {
		case *syntax.Lit:
			b.WriteString(p.Value)
		case *syntax.SglQuoted:
			b.WriteString(p.Value)
		case *syntax.DblQuoted:
			b.WriteString(literal(p.Parts))
		default:
			b.WriteByte('$')
		}
	}
	return b.String()
}
