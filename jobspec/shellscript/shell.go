package shellscript

import (
	"errors"
	"io"
	"path"
	"runtime"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	posixShells = []string{"sh", "bash", "dash", "ash", "ksh", "mksh", "zsh"}
	// otherShells run the argument after -c as a script that this package cannot rewrite.
	otherShells = []string{"fish", "csh", "tcsh", "su", "runuser", "flock"}
	// textTools never run their arguments, as in: grep bash -c FILE.
	textTools = lazy.Regexp(`^(echo|printf|[a-z]*grep|rg|ag|ack)$`)
	// argumentAdders give the command in their arguments further arguments.
	argumentAdders = []string{"xargs", "parallel", "find"}
	shellOption    = lazy.Regexp(`^[-+][-a-zA-Z]*$`)
)

// Call is a shell with a script among the arguments of a command.
type Call struct {
	Name   string // of the shell, without its directory
	Script int    // index of the argument
	Adder  string // the program before it that adds arguments, if any
}

// FindShell finds a shell with -c, also after a wrapper such as timeout, sudo or docker.
func FindShell(args []string) (Call, bool) {
	if len(args) == 0 || textTools.MatchString(path.Base(args[0])) {
		return Call{}, false
	}
	var call Call
	for i, arg := range args {
		call.Name = path.Base(arg)
		if slices.Contains(argumentAdders, call.Name) {
			call.Adder = call.Name
		}
		if !slices.Contains(posixShells, call.Name) {
			continue
		}
		if n := ScriptIndex(args[i+1:]); n >= 0 {
			call.Script = i + 1 + n
			return call, true
		}
	}
	return Call{}, false
}

// ExecStart returns the index of the first argument after an -exec of find, or the number of arguments.
func ExecStart(args []string) int {
	found := false
	for i, arg := range args {
		found = found || path.Base(arg) == "find"
		if found && slices.Contains([]string{"-exec", "-execdir", "-ok", "-okdir"}, arg) {
			return i + 1
		}
	}
	return len(args)
}

// ScriptIndex returns the index of the script among the arguments of a shell, or -1 if it has no -c.
func ScriptIndex(args []string) int {
	i, hasScript := 0, false
	for i < len(args) && shellOption.MatchString(args[i]) {
		option := args[i]
		i++
		if option == "--" || option == "-" {
			break
		}
		if option == "--rcfile" || option == "--init-file" {
			i++
		} else if !strings.HasPrefix(option, "--") {
			hasScript = hasScript || strings.Contains(option, "c")
			i += strings.Count(strings.ToLower(option), "o")
		}
	}
	if !hasScript || i >= len(args) {
		return -1
	}
	return i
}

// FindOtherShell finds a script for one of otherShells.
func FindOtherShell(args []string) (Call, bool) {
	i := slices.Index(args, "-c")
	if i < 1 || i+1 == len(args) || !slices.Contains(otherShells, path.Base(args[0])) {
		return Call{}, false
	}
	// The -c of flock follows its file. A later one belongs to the command that it runs.
	if name := path.Base(args[0]); name != "flock" || i == 2 || i > 2 && strings.HasPrefix(args[i-2], "-") {
		return Call{Name: name, Script: i + 1}, true
	}
	return Call{}, false
}

// Parse reads all scripts as bash does, because sh may be bash.
func Parse(text string) (*syntax.File, error) {
	return syntax.NewParser(syntax.KeepComments(true)).Parse(depthGuard{strings.NewReader(text)}, "")
}

// maxFrames allows scripts that are nested hundreds of levels deep.
const maxFrames = 10_000

// depthGuard ends a parse whose recursion is so deep that more of it would exhaust the memory. The parser reads a kilobyte at a time.
type depthGuard struct{ io.Reader }

func (g depthGuard) Read(b []byte) (int, error) {
	var frame [1]uintptr
	if runtime.Callers(maxFrames, frame[:]) > 0 {
		return 0, errors.New("the script is nested too deeply")
	}
	return g.Reader.Read(b)
}

// TakesArgument reports whether a word that is appended to a script becomes an argument of its last command.
func TakesArgument(script string) bool {
	last := marker(0)
	file, err := Parse(script + " " + last)
	if err != nil {
		return false
	}
	found := false
	syntax.Walk(file, func(n syntax.Node) bool {
		if call, ok := n.(*syntax.CallExpr); ok && len(call.Args) > 1 && call.Args[len(call.Args)-1].Lit() == last {
			found = true
		}
		return !found
	})
	return found
}

var (
	unquotedEscape = lazy.Regexp(`(?s)\\(.)`)
	quotedEscape   = lazy.Regexp("\\\\([$`\"\\\\])")
)

// constant returns the value of a word without expansions.
func constant(w *syntax.Word) (string, bool) {
	var b strings.Builder
	for i, p := range w.Parts {
		switch p := p.(type) {
		case *syntax.Lit:
			if active := unquotedEscape.ReplaceAllString(p.Value, ""); strings.ContainsAny(active, "*?[{") ||
				i == 0 && strings.HasPrefix(p.Value, "~") {
				return "", false
			}
			b.WriteString(unquotedEscape.ReplaceAllString(p.Value, "$1"))
		case *syntax.SglQuoted:
			if p.Dollar {
				return "", false
			}
			b.WriteString(p.Value)
		case *syntax.DblQuoted:
			for _, inner := range p.Parts {
				lit, ok := inner.(*syntax.Lit)
				if !ok {
					return "", false
				}
				b.WriteString(quotedEscape.ReplaceAllString(lit.Value, "$1"))
			}
		default:
			return "", false
		}
	}
	return b.String(), true
}

// SingleQuote quotes a string without adding a backslash.
func SingleQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'"'"'`) + "'" }
