package run

import (
	"io"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// resultsName is the name of the table of results below -o.
	resultsName = "results.csv"
	// maxResultKeys limits the columns that tasks add. Tasks that each print other keys would make the table quadratic.
	maxResultKeys = 1000
)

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

// keys returns the keys of all last lines that are JSON objects, in the order of their first use.
func (t *resultTable) keys() (keys []string, index map[string]int) {
	index = map[string]int{}
	for _, r := range t.results {
		fields, _ := resulttable.Fields(r.lastLine)
		for _, f := range fields {
			if _, ok := index[f.Name]; !ok && len(keys) < maxResultKeys {
				index[f.Name], keys = len(keys), append(keys, f.Name)
			}
		}
	}
	return keys, index
}

// write writes the table. A last line stays in its own column unless other columns have all of its content.
func (t *resultTable) write(w io.Writer, list *items.List) error {
	keys, keyIndex := t.keys()
	table := resulttable.NewWriter(w)
	if err := table.Write(resulttable.Header(list.Columns, keys)); err != nil {
		return err
	}
	for i, r := range t.results {
		values := make([]string, len(keys))
		fields, complete := resulttable.Fields(r.lastLine)
		for _, f := range fields {
			if column, ok := keyIndex[f.Name]; ok {
				values[column] = f.Value
			} else {
				complete = false
			}
		}
		code := ""
		if r.exitCode >= 0 {
			code = strconv.Itoa(int(r.exitCode))
		}
		if complete {
			r.lastLine = ""
		}
		outcome := slices.Concat([]string{r.state.String(), code}, values, []string{r.lastLine})
		for member, end := list.Members(i); member < end; member++ {
			if err := table.Write(slices.Concat(list.Values(member), outcome)); err != nil {
				return err
			}
		}
	}
	return table.Flush()
}
