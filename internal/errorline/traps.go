package errorline

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// minTrapPrefix is how many bytes of a line must be known to recognize it.
const minTrapPrefix = 3

// Traps has the beginnings of the lines that the traps of some scripts print.
type Traps []string

// FindTraps reads shell scripts. It ignores other texts.
func FindTraps(scripts []string) (traps Traps) {
	for _, script := range scripts {
		if !strings.Contains(script, "trap") {
			continue
		}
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
func (t Traps) Join(stderr string) string {
	rest, trailer := strings.TrimRight(stderr, "\n"), ""
	for {
		i := strings.LastIndexByte(rest, '\n')
		if i < 1 || !slices.ContainsFunc(t, func(prefix string) bool { return strings.HasPrefix(rest[i+1:], prefix) }) {
			break
		}
		rest, trailer = strings.TrimRight(rest[:i], "\n"), "; "+rest[i+1:]+trailer
	}
	if trailer == "" {
		return stderr
	}
	return rest + trailer + "\n"
}

// printed returns the beginnings of what some commands print, and the functions that they call. It uses up those functions.
func printed(commands syntax.Node, functions map[string]syntax.Node) (prefixes []string) {
	eachCall(commands, func(name string, args []string) {
		if body := functions[name]; body != nil {
			delete(functions, name)
			prefixes = append(prefixes, printed(body, functions)...)
		}
		text := strings.Join(slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }), " ") + "$"
		if text = text[:strings.IndexAny(text, `$%\`)]; (name == "echo" || name == "printf") && len(text) >= minTrapPrefix {
			prefixes = append(prefixes, text)
		}
	})
	return prefixes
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
