package run

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// readRows reads the table of -rows. names are the placeholders of the command.
func (s *itemSource) readRows(ctx context.Context, builder *flagjob.Builder, names []string) (err error) {
	file, o := s.req.Items.Rows, s.req.Items.Table
	o.Names, o.NullFlag = names, "-0"
	s.fromStdin = file == "-"
	if s.options.Rows, err = builder.ReadRows(ctx, file, o); err != nil {
		return err
	}
	table := s.options.Rows.Rows
	hasColumns := dialect.IsTable(file) || o.Separator != "" || o.Quotes != ""
	if hasColumns && !o.NoHeader && !s.req.Worker && !isEvidentHeader(table, names) {
		s.ui.Notef("the first line of %q names the columns and gets no task: %q; if it has values, add -no-header", file,
			workload.Shorten(strings.Join(table.Columns, ",")))
	}
	return nil
}

// isEvidentHeader reports whether the command uses a name of the first line, or whether a name stands above a number.
func isEvidentHeader(table *sheaf.Rows, used []string) bool {
	for firstRow := range table.All() {
		for i, name := range table.Columns {
			if !isNumber(name) && (slices.Contains(used, name) || isNumber(firstRow[i])) {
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
