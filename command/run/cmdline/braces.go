package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	braces = lazy.Regexp(`\{[^{}]+\}`)
	// braceLanguages matches commands with code in which a word in braces is ordinary.
	braceLanguages = lazy.Regexp(`\b([gmn]?awk|(go)?jq|yq|mlr|perl|ruby)\b|\bf["']|\.format\(`)
	// otherSyntax matches the text before braces of another program, as in curl's %{http_code}, git's @{u} and TeX's \emph{x}.
	otherSyntax = lazy.Regexp(`[%@^]$|\\`)
	// repeatable matches what a regular expression would repeat with {2}.
	repeatable = lazy.Regexp(`[\])\pL\pN.]$`)
)

// maxWarnings limits the warnings about one command, so that its output stays in sight.
const maxWarnings = 5

// Names returns the words in braces that would be placeholders if a table had such columns.
func Names(args ...string) (names []string) {
	for _, arg := range args {
		for _, m := range braces.FindAllStringIndex(arg, -1) {
			name, _ := modifier.Cut(arg[m[0]+1 : m[1]-1])
			isBuiltIn := name == "" || name == "#" || name == "out" || columnNumber(name) != 0
			isCode := strings.HasSuffix(arg[:m[0]], "$") || slices.Contains(awkStatements, name)
			if !isBuiltIn && !isCode {
				names = append(names, name)
			}
		}
	}
	return names
}

// Warnings returns what the command may do differently than its author expects.
func (c *Command) Warnings() []string { return c.warnings }

// FailureHint returns a likely reason why tasks fail, or "".
func (c *Command) FailureHint() string { return c.hint }

// bracesHint explains a {} that may be code, because it is inside an argument that is no path, and the item is an argument too.
func bracesHint(args []word) string {
	if !slices.ContainsFunc(args, word.isItem) {
		return ""
	}
	for _, w := range args {
		hasItem := slices.ContainsFunc(w, func(p part) bool { return p.source != literal && p.text == "{}" })
		if hasItem && w.hasLiteral(" =:|([") {
			return fmt.Sprintf("{} is replaced by the item in %.200q too; for a literal {} write {{}}", w.String())
		}
	}
	return ""
}

func (s *scanner) warnf(format string, args ...any) {
	if w := fmt.Sprintf(format, args...); len(s.warnings) < maxWarnings && !slices.Contains(s.warnings, w) {
		s.warnings = append(s.warnings, w)
	}
}

// checkLiteral reports braces that would stay, although they look like a placeholder. before is the argument up to them.
func (s *scanner) checkLiteral(before, content string) {
	if s.columns == nil {
		return
	}
	switch {
	case len(content) > 1 && content[0] == '=' && strings.HasSuffix(content, "="):
		s.warnf(
			"{= =} is passed as it is: Perl expressions are not evaluated\nuse {.}, {/}, {//} or {/.}, or compute the value in a script")
	case s.err == nil && s.looksLikeColumn(before, content):
		s.err = sheaf.Invalid.Errorf("unknown placeholder {%s}", content).WithHint(s.describeColumns() + "; " + s.literalHint(content))
	}
}

// looksLikeColumn reports whether the content of braces is probably meant as the name of a column.
func (s *scanner) looksLikeColumn(before, content string) bool {
	name, _ := modifier.Cut(content)
	isCode := s.hasCode || slices.Contains(awkStatements, name)
	_, isColumn := s.resolveIgnoringCase(content)
	return s.isTable() && !isCode && !isColumn && identifier.MatchString(name) && !otherSyntax.MatchString(before)
}

// checkPositions returns an error if a batch or group is too small for a placeholder such as {2}.
func (c *Command) checkPositions() error {
	for _, p := range slices.Concat(c.words(c.args)...) {
		if p.source != fromPosition {
			continue
		}
		for item := range c.list.Len() {
			first, end := c.list.Members(item)
			if count := end - first; p.column >= count {
				return sheaf.Invalid.Errorf("%s has no value in the task of %q, which gets only %d of the items", p.text,
					c.list.Name(item), count).
					WithHintf("add the missing items, or write {} for all of a task; for a literal %s write {%[1]s}", p.text)
			}
		}
	}
	return c.checkUnusedPositions()
}

// checkUnusedPositions reports a command that passes some members by their position, and others not at all. For a group that is only a
// warning, because many programs find the mate of a file themselves.
func (c *Command) checkUnusedPositions() error {
	used, passesAny := map[int]bool{}, false
	for _, p := range slices.Concat(c.words(c.typed)...) {
		if p.perMember() {
			return nil
		}
		if p.source == fromPosition {
			used[p.column] = true
			passesAny = passesAny || p.modifier == modifier.None
		}
	}
	if !passesAny {
		return nil
	}
	for item := range c.list.Len() {
		first, end := c.list.Members(item)
		for m := first; m < end; m++ {
			if used[m-first] {
				continue
			}
			problem := fmt.Sprintf("the task of %q gets %d items, but the command uses only %d; {%d} is %q", c.list.Name(item), end-first,
				len(used), m-first+1, c.list.Values(m)[0])
			if !c.list.Grouped() {
				return sheaf.Invalid.New(problem).WithHint("write {} for all of them, or change -n")
			}
			c.warnings = append(c.warnings, problem+"\nwrite {} for all of them, or change -group-by")
			return nil
		}
	}
	return nil
}
