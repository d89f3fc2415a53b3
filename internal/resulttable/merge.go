package resulttable

import (
	"encoding/csv"
	"io"
	"slices"
	"strings"
)

// Merge returns an earlier table with the rows of a new one, which replace those with the same values in the job's columns. others counts
// the earlier rows that stay. If there are none, or the earlier table is not one of this job, it returns no rows.
func Merge(earlier, current io.Reader, columns int) (rows [][]string, others int) {
	old, oldErr := csv.NewReader(earlier).ReadAll()
	now, nowErr := csv.NewReader(current).ReadAll()
	fixed := columns + 2 // with the status and the exit code
	if oldErr != nil || nowErr != nil || len(old) == 0 || len(old[0]) <= fixed || !slices.Equal(old[0][:fixed], now[0][:fixed]) {
		return nil, 0
	}
	header := slices.Clone(old[0])
	for _, name := range now[0] {
		if !slices.Contains(header, name) {
			header = slices.Insert(header, len(header)-1, name) // before the last line
		}
	}
	index := map[string]int{}
	for i, name := range header {
		index[name] = i
	}
	key := func(row []string) string { return strings.Join(row[:columns], "\x00") }
	rows = [][]string{header}
	add := func(names []string, list ...[]string) {
		for _, row := range list {
			cells := make([]string, len(header))
			for i, name := range names {
				cells[index[name]] = row[i]
			}
			rows = append(rows, cells)
		}
	}
	pending := map[string][][]string{} // the new rows; nil once they are added
	for _, row := range now[1:] {
		pending[key(row)] = append(pending[key(row)], row)
	}
	for _, row := range slices.Concat(old[1:], now[1:]) {
		if replacements, ok := pending[key(row)]; ok {
			add(now[0], replacements...)
			pending[key(row)] = nil
		} else {
			add(old[0], row)
			others++
		}
	}
	if others == 0 {
		return nil, 0
	}
	return rows, others
}
