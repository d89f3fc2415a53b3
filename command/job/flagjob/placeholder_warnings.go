package flagjob

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	// unfilled matches a name that is a whole argument, and a column with a modifier, which only a single column can have.
	unfilled = lazy.Regexp(`^\{[\pL_][\pL\pN_-]*\}$|\{[\pL\pN_]+(/|//|\.|/\.)\}`)
	// repetition matches what a regular expression would take for a count.
	repetition = lazy.Regexp(`(?:[\])]|\\[A-Za-z.])\{([1-9][0-9]*)\}`)
	// readsPiece matches a command that finds its piece without a placeholder.
	readsPiece = lazy.Regexp(`\$\{?0|SHEAF_(ITEM|INPUT|SHARD)`)
)

// warnings reports the braces with which a run would succeed, but give its program the wrong text.
func (p *placeholders) warnings(args []string) (list []string) {
	if p.columns == nil {
		return nil
	}
	unknown := slices.Clone(p.misspelled)
	for _, arg := range args {
		for _, text := range unfilled.FindAllString(arg, -1) {
			name := strings.Trim(text, "{}")
			if _, isKnown := p.reference(name); !isKnown && !slices.Contains(unknown, name) {
				unknown = append(unknown, name)
			}
		}
		if m := repetition.FindStringSubmatch(arg); m != nil {
			if column, ok := p.column(m[1]); ok {
				list = append(list, fmt.Sprintf("{%s} becomes the value of column %s\n"+
					"for a count in a regular expression, write {%[1]s,%[1]s}", m[1], phrase.Escape(column)))
			}
		}
	}
	for _, name := range unknown {
		list = append(list, fmt.Sprintf("{%s} stays as it is: the columns are {%s}", name,
			sheaf.Shorten(phrase.Escape(strings.Join(p.columns, "}, {")), output.MaxRowBytes)))
	}
	return list
}

// stdinWarning reports a command that does not name its piece of -records. GNU parallel would pipe that into it.
func (p *placeholders) stdinWarning(command []string) []string {
	if !p.active() || p.split.Records == "" || p.found || len(command) == 0 || slices.ContainsFunc(command, readsPiece.MatchString) {
		return nil
	}
	return []string{"the pieces of -records are files, and standard input is empty\n" +
		`write {} where the piece belongs; for a filter: sh -c 'COMMAND < "$1"' sh {}`}
}
