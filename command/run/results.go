package run

import (
	"io"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

// resultsName is the name of the table of results below -o.
const resultsName = "results.csv"

// result is the outcome of one row.
type result struct {
	lastLine string
	exitCode int16 // -1 if there is none
	state    sheaf.PartitionState
}

// resultTable collects the outcomes of a run over rows or a sweep, by item.
type resultTable struct{ results []result }

func newResultTable(rows int) *resultTable {
	return &resultTable{results: slices.Repeat([]result{{exitCode: -1, state: sheaf.PartitionCancelled}}, rows)}
}

// write writes the table. A last line stays in its own column unless other columns have all of its content.
func (t *resultTable) write(w io.Writer, list *items.List) error {
	var keys resulttable.Keys
	for _, r := range t.results {
		keys.Add(r.lastLine)
	}
	table := resulttable.NewWriter(w)
	if err := table.Write(resulttable.Header(list.Columns, keys.Names)); err != nil {
		return err
	}
	for i, r := range t.results {
		code := ""
		if r.exitCode >= 0 {
			code = strconv.Itoa(int(r.exitCode))
		}
		outcome := slices.Concat([]string{r.state.String(), code}, keys.Cells(r.lastLine))
		for member, end := list.Members(i); member < end; member++ {
			if err := table.Write(slices.Concat(list.Values(member), outcome)); err != nil {
				return err
			}
		}
	}
	return table.Flush()
}
