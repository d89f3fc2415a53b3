package jobspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// cells reads the where or the unless of an input.
func (b *block) cells(name string) *sheaf.Cells {
	var values map[string]string
	if b.templateMapArg(name, &values); values == nil {
		return nil
	}
	return new(sheaf.Cells(values))
}

func (w *writer) cells(name string, c *sheaf.Cells) {
	if c != nil {
		w.stringMapArg(name, *c, quoteTemplate)
	}
}

// selection checks the where and the unless of an input. Their columns are those of another job, so [CheckStages] checks the names.
func (c *checker) selection(path string, j *sheaf.Job, in sheaf.Input) {
	for i, cells := range []*sheaf.Cells{in.Where, in.Unless} {
		name := []string{"where", "unless"}[i]
		switch field := path + "." + name; {
		case cells == nil:
		case !j.Split.IsFrom(in.Name):
			c.fail(field, name+" applies only to an input that from names", "", fmt.Sprintf("add from = %s to the split", quoted(in.Name)))
		case len(*cells) == 0:
			c.fail(field, name+" names no column", "", fmt.Sprintf(`write %s = { COLUMN = "VALUE" }, or leave it out`, name))
		default:
			for _, column := range slices.Sorted(maps.Keys(*cells)) {
				c.cell(field+"."+column, (*cells)[column], name == "where" && !givesRows(j, in))
			}
		}
	}
}

// givesRows reports whether an input is the first of from, or shares its mount.
func givesRows(j *sheaf.Job, in sheaf.Input) bool {
	return slices.ContainsFunc(j.Inputs, func(first sheaf.Input) bool {
		return first.Name == j.Split.From.Inputs[0] && first.Mount == in.Mount
	})
}

func (c *checker) cell(field, value string, mayRefer bool) {
	switch names, _ := sheaf.TemplateReferences(value); { // template reports the error
	case len(names) == 0:
		c.template(field, value)
	case !mayRefer:
		c.fail(field, fmt.Sprintf("${%s} cannot be used in unless, or in the first input of from", hclReference(names[0])), "",
			"that input gives the job its rows; pair them in the where of a later one")
	case value != "${"+names[0]+"}" || !strings.HasPrefix(names[0], "row."):
		c.fail(field, "a value of where is either text or one column", "", `write it as in patient = "${row.patient}"`)
	default:
		c.template(field, value)
	}
}
