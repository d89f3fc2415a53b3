package shellscript

import (
	"fmt"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

var (
	bashBuiltins = []string{
		"builtin", "caller", "compgen", "disown", "enable", "mapfile", "popd", "pushd", "readarray", "shopt", "source",
	}
	bashVariables = []string{
		"EPOCHREALTIME", "EPOCHSECONDS", "EUID", "FUNCNAME", "HOSTTYPE", "OSTYPE", "PIPESTATUS", "RANDOM", "SECONDS", "SRANDOM", "UID",
	}
)

// findBashism returns the first construct of a script that needs bash, with its line, or "". Some of them would not fail in another shell,
// but mean something else.
func findBashism(file *syntax.File, text string) (found string) {
	_, err := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(depthGuard{strings.NewReader(text)}, "")
	syntax.Walk(file, func(n syntax.Node) bool {
		if what := describeBashism(n); what != "" && found == "" {
			found = fmt.Sprintf("%s in line %d", what, n.Pos().Line())
		}
		return found == ""
	})
	if language, ok := err.(syntax.LangError); ok && found == "" { //nolint:errorlint // the parser wraps nothing
		return fmt.Sprintf("%s in line %d", language.Feature, language.Pos.Line())
	}
	if err != nil && found == "" {
		return "its syntax"
	}
	return found
}

// describeBashism names a node that a POSIX shell would parse, but not understand, or returns "".
func describeBashism(n syntax.Node) string {
	switch n := n.(type) {
	case *syntax.TestClause:
		return "[[ ]]"
	case *syntax.ArithmCmd, *syntax.LetClause:
		return "(( )) or let"
	case *syntax.TimeClause, *syntax.CoprocClause:
		return "time or coproc"
	case *syntax.DeclClause:
		if !slices.Contains([]string{"export", "local", "readonly"}, n.Variant.Value) {
			return n.Variant.Value
		}
	case *syntax.Assign:
		if n.Append {
			return "+="
		}
	case *syntax.SglQuoted:
		if n.Dollar {
			return "$'…'"
		}
	case *syntax.Redirect:
		if n.Op == syntax.RdrAll || n.Op == syntax.AppAll {
			return n.Op.String()
		}
	case *syntax.ParamExp:
		if n.Param != nil && (slices.Contains(bashVariables, n.Param.Value) || strings.HasPrefix(n.Param.Value, "BASH")) && n.Exp == nil {
			return "$" + n.Param.Value
		}
	case *syntax.WordIter:
		return describeBraces(n.Items)
	case *syntax.CallExpr:
		return describeCall(n.Args)
	}
	return ""
}

func describeCall(words []*syntax.Word) string {
	args := make([]string, len(words))
	for i, w := range words {
		args[i] = w.Lit()
	}
	switch {
	case len(args) == 0:
		return ""
	case slices.Contains(bashBuiltins, args[0]):
		return args[0]
	case args[0] == "echo" && len(args) > 1 && slices.Contains([]string{"-e", "-ne", "-en", "-E"}, args[1]):
		return "echo " + args[1]
	case (args[0] == "[" || args[0] == "test") && slices.Contains(args, "=="):
		return "== instead of ="
	}
	return describeBraces(words)
}

func describeBraces(words []*syntax.Word) string {
	for _, w := range words {
		split := &syntax.Word{Parts: slices.Clone(w.Parts)}
		syntax.SplitBraces(split)
		if slices.ContainsFunc(split.Parts, func(p syntax.WordPart) bool { _, ok := p.(*syntax.BraceExp); return ok }) {
			return "a list in braces"
		}
	}
	return ""
}

func hasPipeline(file *syntax.File) (found bool) {
	syntax.Walk(file, func(n syntax.Node) bool {
		command, ok := n.(*syntax.BinaryCmd)
		found = found || ok && isPipe(command)
		return !found
	})
	return found
}
