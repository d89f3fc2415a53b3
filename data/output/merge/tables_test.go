package merge

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestTablesWithoutHeader(t *testing.T) {
	for name, c := range map[string]struct {
		path     string
		parts    []string
		isStated bool
		added    int64 // line ends; -1 for an error
	}{
		"a repeated header":        {"t.csv", []string{"id\n1\n", "id\n2\n"}, false, -1},
		"rows only in one part":    {"t.TSV", []string{"", "id\n", "", "id\r\n2\r\n"}, false, -1},
		"a byte order mark":        {"t.csv", []string{"\ufeffid\n1\n", "id\n2\n"}, false, -1},
		"header = 0":               {"t.csv", []string{"id\n1", "id\n2"}, true, 0},
		"different first lines":    {"t.csv", []string{"1\n2\n", "1\n2\n", "3\n4\n"}, false, 0},
		"the same single row":      {"t.csv", []string{"0\n", "0\n"}, false, 0},
		"one part with content":    {"t.csv", []string{"id\n1\n", ""}, false, 0},
		"no last line end":         {"t.csv", []string{"1", "2\n"}, false, 1},
		"JSON Lines have no names": {"t.jsonl", []string{"{}\n{}", "{}\n{}\n"}, false, 1},
		"no table":                 {"t.txt", []string{"id\n1", "id\n2"}, false, 0},
	} {
		list, want := tablePartitions(c.parts...), int64(len(strings.Join(c.parts, "")))+c.added
		for _, p := range list {
			p.Files[0].Path = c.path
		}
		files, _, err := runMerge(t, []sheaf.Output{{Name: "o", Merge: sheaf.MergeConcat, NoHeader: c.isStated}}, list, 0)
		if c.added < 0 {
			if err == nil || !strings.Contains(err.Error(), "begins with") {
				t.Errorf("%s: got %v, want an error about the first line", name, err)
			}
		} else if err != nil || len(files) != 1 || files[0].Size != want {
			t.Errorf("%s: got %+v, %v, want one file of %d bytes", name, files, err, want)
		}
	}
}
