package split

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestListedPathsAreNamed: wherever a job lists data of the node, one warning names it.
func TestListedPathsAreNamed(t *testing.T) {
	dir, sheets := t.TempDir(), t.TempDir()
	if err := os.WriteFile(dir+"/r.fq", []byte("1"), 0o644); err != nil {
		t.Fatal(err)
	}
	wants := map[string]string{dir: dir, dir + "/r.fq": dir + "/r.fq", dir + "/r": dir + "/r*", dir + "/new": "", "/tmp": ""}
	for value, want := range wants {
		table := "A\t" + value + "\r\nB\t" + value + "\r\n"
		for place, content := range map[string]string{"row": "", "broadcast": "", "units.tsv": table, "a.csv": `A,"` + value + `"`,
			"c.yaml": "data: " + value, "config.sh": "DATA=" + value} {
			job := &sheaf.Job{Reuse: true, Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "sh"}}}
			rows, err := rowFiles{job: job}, error(nil)
			switch place {
			case "row":
				rows.check([]string{"A", value})
			case "broadcast":
				job.Inputs = []sheaf.Input{{Name: "s", Source: sheets, Mount: "/s", Broadcast: true}}
				err = os.WriteFile(sheets+"/units.tsv", []byte(table), 0o644)
			default:
				job.Task.Files = []sheaf.JobFile{{Path: place, Data: []byte(content)}}
			}
			_, warnings, printErr := Fingerprinter(t.Context(), job, source.Config{Files: []source.Root{{Path: sheets}}})
			warnings = append(warnings, rows.warnings...)
			if err = errors.Join(err, printErr); err != nil || len(warnings) != min(1, len(want)) ||
				want != "" && !strings.Contains(warnings[0], `"`+want+`"`) {
				t.Errorf("%s in %s: got %q, %v, want a warning about %q", value, place, warnings, err, want)
			}
		}
	}
}
