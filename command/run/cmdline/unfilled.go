package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// valueLead matches the start of a word that a value continues, unlike a quantifier: nothing, a path, an option, or a placeholder.
var valueLead = lazy.Regexp(`^$|^-*\w[\w./-]*[/=]$|^\{[\w/.#]*\}[ _./-]$`)

// checkUnfilled rejects braces without a value that can hardly be anything but a placeholder.
func (s *scanner) checkUnfilled(args []string) error {
	call, hasScript := shellscript.FindShell(args)
	for i, arg := range args {
		words := []string{arg}
		if len(args) == 1 || hasScript && i == call.Script {
			words = shellWord.FindAllString(arg, -1)
			for k := range words {
				words[k] = unquoter.Replace(words[k])
			}
		}
		for _, w := range words {
			for _, m := range braces.FindAllStringIndex(w, -1) {
				if err := s.checkBraces(w[:m[0]], w[m[0]+1:m[1]-1], w[m[1]:]); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

var (
	// shellWord matches a word of a script with its quotes, or a comment.
	shellWord = lazy.Regexp(`#.*|(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s;|&()<>'"\\])+`)
	unquoter  = strings.NewReplacer(`"`, "", "'", "")
)

// checkBraces checks the content of braces, which stand between two parts of a word.
func (s *scanner) checkBraces(before, content, after string) error {
	if _, ok := s.resolve(content); ok || s.columns == nil {
		return nil
	}
	if _, ok := s.resolveIgnoringCase(content); ok {
		return nil
	}
	name, _ := modifier.Cut(content)
	whole, isTable := before == "" && after == "", s.isTable()
	literal := s.literalHint(content)
	isPlain := whole || (!s.hasCode && valueLead.MatchString(before))
	switch {
	case columnNumber(name) >= 1 && isPlain:
		remedy := "to split lines into columns, use -rows FILE or -rows - with -no-header and -separator CHARACTER"
		if len(s.columns) > 1 || s.kind == items.Sweep {
			remedy = fmt.Sprintf("the columns are %.200q", s.columns)
		} else if s.kind != items.Rows && s.kind != items.Lines {
			remedy = "to give a task several files, add -n or -group-by"
		}
		return sheaf.Invalid.Errorf("{%s} has no value: each item has only %s", content, phrase.Count(len(s.columns), "column")).
			WithHint(remedy + "; " + literal)
	case whole && isTable && !s.hasCode && isColumnName(name):
		return sheaf.Invalid.Errorf("unknown placeholder {%s}", content).WithHint(s.describeColumns() + "; " + literal)
	}
	return nil
}

func (s *scanner) describeColumns() string {
	if slices.Index(s.columns, "1") == 0 {
		return fmt.Sprintf("the columns are %.200q (they have no names with -no-header or -0, or in a list of lines)", s.columns)
	}
	return fmt.Sprintf("the columns are %.200q", s.columns)
}

// literalHint is for braces that are no placeholder. Doubling works only for what looks like a column, since the templates of other
// programs have double braces too.
func (s *scanner) literalHint(content string) string {
	if s.looksLikeColumn("", content) {
		return fmt.Sprintf("for literal braces, write {{%s}}", content)
	}
	return fmt.Sprintf(`for literal braces, write \{%s\} in a script, outside quotes`, content)
}
