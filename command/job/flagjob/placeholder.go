package flagjob

import (
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// PlaceholderHelp documents the placeholders in the help of a command.
const PlaceholderHelp = "With -each, -records, -rows and -sweep, each partition has a file or values of its own, which replace " +
	"these placeholders in the command and in -env:\n" +
	"  {}       the file, or the value; several values become several arguments\n" +
	"  {/}      its name        {.}   the path without extension\n" +
	"  {//}     its directory   {/.}  the name without extension\n" +
	"  {NAME}   the value of a column or parameter; {1} is the first\n" +
	"  {key}    the group, with -group-by\n" +
	"  {#}      the number of the partition, from 1\n" +
	"Other braces stay as they are, and so does ${NAME}. A program without placeholders gets {} as its last argument."

// placeholders replaces strings such as {} with references to the item of a partition.
type placeholders struct {
	split      *sheaf.Split
	columns    []string
	found      bool
	misspelled []string // names in braces that resemble a column
}

func newPlaceholders(s *sheaf.Split) *placeholders {
	return &placeholders{split: s, columns: s.Columns()}
}

// active reports whether the job has placeholders. In other jobs, braces have no meaning.
func (p *placeholders) active() bool {
	return p.split != nil && (p.split.HasItem() || p.columns != nil)
}

// isModifier reports whether a placeholder is a part of a file's path, or of a single value.
func isModifier(name string) bool { return slices.Contains(modifier.All, modifier.Modifier(name)) }

// reference returns the template for the placeholder with this content.
func (p *placeholders) reference(name string) (string, bool) {
	if column, ok := p.column(name); ok {
		return "${" + sheaf.RowReference(column) + "}", true
	}
	if base, m := modifier.Cut(name); m != modifier.None && len(p.columns) == 1 { // the only column is the item
		if _, ok := p.column(base); ok {
			name = string(m)
		}
	}
	switch {
	case name == "":
		return strings.Join(p.valueReferences(), " "), true
	case name == "#":
		return "${item.number}", true
	case name == "key" && p.split.GroupBy != "":
		return "${item.key}", true
	case isModifier(name) && p.split.HasItem():
		return "${" + modifier.Modifier(name).Reference() + "}", true
	}
	return "", false
}

// column returns the column with this name or number.
func (p *placeholders) column(name string) (string, bool) {
	if slices.Contains(p.columns, name) {
		return name, true
	}
	if n, err := strconv.Atoi(name); err == nil && n >= 1 && n <= len(p.columns) {
		return p.columns[n-1], true
	}
	return "", false
}

// displayName returns the placeholder for a reference.
func (p *placeholders) displayName(ref string) string {
	if column, ok := sheaf.ReferredColumn(ref); ok && !slices.Equal(p.columns, []string{"1"}) {
		return "{" + column + "}"
	}
	for _, m := range modifier.All {
		if m.Reference() == ref {
			return "{" + string(m) + "}"
		}
	}
	if ref == "item.key" {
		return "{key}"
	}
	return "{}"
}

// valueReferences returns a template for each value of a partition.
func (p *placeholders) valueReferences() []string {
	if p.columns == nil {
		return []string{"${item.path}"}
	}
	var list []string
	for _, c := range p.columns {
		list = append(list, "${"+sheaf.RowReference(c)+"}")
	}
	return list
}

// next returns the range of the next placeholder in s, from an index on, and its reference. start is -1 if there is none.
func (p *placeholders) next(s string, from int) (start, end int, ref string) {
	for i := from; i < len(s); i++ {
		if s[i] != '{' || i > 0 && s[i-1] == '$' {
			continue
		}
		name, _, closed := strings.Cut(s[i+1:], "}")
		if !closed {
			break
		}
		if ref, ok := p.reference(name); ok {
			return i, i + len(name) + 2, ref
		}
		p.checkSpelling(name)
	}
	return -1, -1, ""
}

// template converts a string to a template, with references for its placeholders.
func (p *placeholders) template(s string) string {
	if !p.active() {
		return sheaf.EscapeTemplate(s)
	}
	var b strings.Builder
	offset := 0
	for start, end, ref := p.next(s, 0); start >= 0; start, end, ref = p.next(s, end) {
		p.found = true
		b.WriteString(sheaf.EscapeTemplate(s[offset:start]) + ref)
		offset = end
	}
	return b.String() + sheaf.EscapeTemplate(s[offset:])
}

// checkSpelling records a name in braces that looks like a misspelled column.
func (p *placeholders) checkSpelling(name string) {
	nearest := jobspec.Nearest(name, p.columns)
	if nearest != "" && (!strings.ContainsAny(name, "{ ") || strings.EqualFold(name, nearest)) && !slices.Contains(p.misspelled, name) {
		p.misspelled = append(p.misspelled, name)
	}
}

// command returns the arguments of a command as templates. If they have no placeholders, not even misspelled ones, and appendValues is set,
// the partition's values become the last arguments.
func (p *placeholders) command(args []string, appendValues bool) []any {
	list := make([]any, 0, len(args)+1)
	for _, a := range args {
		if a == "{}" && p.active() && !slices.Contains(p.columns, "") {
			p.found = true
			for _, ref := range p.valueReferences() {
				list = append(list, ref)
			}
			continue
		}
		list = append(list, p.template(a))
	}
	if appendValues && p.active() && !p.found && len(p.misspelled) == 0 {
		for _, ref := range p.valueReferences() {
			list = append(list, ref)
		}
	}
	return list
}
