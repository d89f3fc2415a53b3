package run

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// readRows reads the table of -rows. names are the placeholders of the command.
func (s *itemSource) readRows(ctx context.Context, builder *flagjob.Builder, names []string) (err error) {
	file, o := s.req.Items.Rows, s.req.Items.Table
	o.Names, o.NullFlag = names, "-0"
	o.Required = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(s.req.Items.Sweeps, func(sweep string) bool { return strings.HasPrefix(sweep, name+"=") })
	})
	s.fromStdin = file == "-"
	if s.options.Rows, err = builder.ReadRows(ctx, file, o); err != nil {
		return err
	}
	table := s.options.Rows.Rows
	hasColumns := dialect.IsTable(file) || o.Separator != "" || o.Quotes != ""
	if hasColumns && !o.Null && !o.NoHeader && !o.HasHeader && !s.req.Worker && !isEvidentHeader(table, names) {
		return exit.Usagef("cannot tell whether the first line of %q names the columns: %q\n"+
			"if it does, add -header 1; if it has values, add -no-header", file, workload.Shorten(strings.Join(table.Columns, ",")))
	}
	return nil
}

// isEvidentHeader reports whether the command uses a name of the first line, or whether a name stands above a number.
func isEvidentHeader(table *sheaf.Rows, used []string) bool {
	for firstRow := range table.All() {
		for i, name := range table.Columns {
			isUsed := slices.ContainsFunc(used, func(word string) bool { return strings.EqualFold(word, name) })
			if !isNumber(name) && (isUsed || isNumber(firstRow[i])) {
				return true
			}
		}
		break
	}
	return false
}

func isNumber(s string) bool {
	_, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
	return err == nil
}
