package run

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// readRows reads the table of -rows. words are the command and the values of its variables.
func (s *itemSource) readRows(ctx context.Context, builder *flagjob.Builder, words []string) (err error) {
	file, o, names := s.req.Items.Rows, s.req.Items.Table, cmdline.Names(words...)
	o.Names, o.NullFlag = names, "-0"
	o.Required = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(s.req.Items.Sweeps, func(sweep string) bool { return strings.HasPrefix(sweep, name+"=") })
	})
	s.fromStdin = file == "-"
	if s.options.Rows, err = builder.ReadRows(ctx, file, o); err != nil {
		return err
	}
	table := s.options.Rows.Rows
	hasColumns := dialect.HasTable(file) || o.Separator != "" || o.Quotes != ""
	if hasColumns && !o.Null && !o.NoHeader && !o.HasHeader && !s.req.Worker &&
		!usesColumnName(table.Columns, slices.Concat(names, s.req.Done.By), words) {
		return exit.Usagef("cannot tell whether the first line of %q names the columns: %q\n"+
			"if it does, add -header 1; if it has values, add -no-header", file, workload.Shorten(strings.Join(table.Columns, ",")))
	}
	return nil
}

// usesColumnName reports whether a column has one of the names, or a word has its variable. The table itself proves no header: "S1,NA"
// above "S2,5" looks like one.
func usesColumnName(columns, names, words []string) bool {
	return slices.ContainsFunc(columns, func(column string) bool {
		isName := func(name string) bool { return strings.EqualFold(name, column) }
		hasVariable := func(word string) bool { return strings.Contains(word, sheaf.RowVariable(column)) }
		return !isNumber(column) && (slices.ContainsFunc(names, isName) || slices.ContainsFunc(words, hasVariable))
	})
}

func isNumber(s string) bool {
	_, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
	return err == nil
}
