package run

import (
	"bytes"
	"crypto/sha256"
	"encoding/csv"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/journal"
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

// writeResults writes results.csv. A resumed sweep keeps the rows of the combinations that it leaves out. An existing file is moved aside,
// unless the new one only updates what this command wrote.
func (r *Runner) writeResults(table *resultTable) error {
	var current bytes.Buffer
	if err := table.write(&current, r.list); err != nil {
		return err
	}
	path := r.out.Path(resultsName)
	earlier, readErr := os.ReadFile(path)
	sum := sha256.Sum256(earlier)
	updates := r.journal != nil && readErr == nil && bytes.Equal(r.readConditions().Table, sum[:])
	if r.list.Kind == items.Sweep {
		rows, others := resulttable.Merge(bytes.NewReader(earlier), bytes.NewReader(current.Bytes()), len(r.list.Columns))
		if others > 0 && r.resumeFlags.mode() == journal.All {
			updates = false
		} else if others > 0 {
			current.Reset()
			if err := csv.NewWriter(&current).WriteAll(rows); err != nil {
				return err
			}
			if r.journal.StartsOver() {
				r.UI.Warnf("%s keeps %s of other combinations, which ran with other code\nto update them, resume the whole sweep",
					path, output.Count(others, "row"))
			}
		}
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && !updates && !bytes.Equal(earlier, current.Bytes()) {
		if err := r.keepResults(path); err != nil {
			return err
		}
	}
	sum = sha256.Sum256(current.Bytes())
	r.updateConditions(func(c *conditions) { c.Table = sum[:] })
	return r.out.WriteFile(resultsName, func(f *os.File) error {
		_, err := current.WriteTo(f)
		return err
	})
}

// keepResults moves a table to a new directory kept-N, as `agent job run` does.
func (r *Runner) keepResults(path string) error {
	for n := 1; ; n++ {
		dir := r.out.Path("kept-" + strconv.Itoa(n))
		if err := os.Mkdir(dir, 0o777); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return err
		}
		kept := dir + "/" + resultsName
		if err := os.Rename(path, kept); err != nil {
			return err
		}
		r.UI.Warnf("%q was edited, or is not from this command and these items: moved it to %q", path, kept)
		return nil
	}
}
