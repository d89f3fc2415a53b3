package regions

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

const totalsExample = "../../examples/regions/"

// nightlyTotals runs examples/regions with the report in ap. us is late for the first day, and eu then corrects it. Rows, names of files
// and stderr stay in their region.
func nightlyTotals(f *federation, t *testing.T) {
	const first, second = "2026-12-01", "2026-12-02"
	sites := []*region{f.eu, f.us}
	marker := func(r *region, kind string) string { return "private-" + kind + "-of-" + r.name }
	deliver := func(r *region, day string, statuses ...string) {
		rows := ""
		for _, status := range statuses {
			rows += marker(r, "row") + " " + status + "\n"
		}
		writeFile(t, filepath.Join(r.Shared, "nightly", day, marker(r, "name")+".log"), rows)
		r.Leader().MustRun("standing", "start", "totals", "-param", "day="+day)
	}
	for _, r := range sites {
		noisy := strings.Replace(harness.ReadFile(t, totalsExample+"totals.hcl"), `"sed`,
			`"sed 's/-row-/-stderr-/' ${item.path} >&2; sed`, 1)
		file := filepath.Join(r.Dir, "totals.hcl")
		harness.WriteFile(t, file, noisy)
		r.Leader().MustRun("job", "run", file, "-var", "logs="+filepath.Join(r.Shared, "nightly"))
	}
	home := f.ap.Leader()
	home.MustRun("job", "run", totalsExample+"report.hcl", "-var", "poll=1s")
	waitReport := func(day, want string) {
		t.Helper()
		harness.WaitFor(t, "the report of "+day+" has "+want, func() bool { return f.report(day) == want })
	}

	deliver(f.eu, first, "200", "404")
	home.MustRun("standing", "start", "due", "-param", "day="+first)
	deliver(f.eu, second, "200")
	deliver(f.us, second, "200", "500")
	home.MustRun("standing", "start", "due", "-param", "day="+second)
	waitReport(second, "200 2\n500 1\n")
	if got := f.report(first); got != "" {
		t.Errorf("got the report %q without us, want none", got)
	}
	deliver(f.us, first, "200")
	waitReport(first, "200 2\n404 1\n")
	deliver(f.eu, first, "200", "200", "200")
	waitReport(first, "200 4\n")

	for _, r := range sites {
		for _, kind := range []string{"row", "name", "stderr"} {
			text := marker(r, kind)
			if findText(t, r.Clients[0].DataDir, text)+findText(t, r.Clients[1].DataDir, text) == "" {
				t.Errorf("got no %q on the clients of its own region, want the search to find it", text)
			}
			elsewhere := []string{f.s3.Dir}
			for _, other := range f.regions() {
				for _, a := range other.All() {
					if other != r {
						elsewhere = append(elsewhere, a.DataDir)
					}
				}
			}
			for _, dir := range elsewhere {
				if file := findText(t, dir, text); file != "" {
					t.Errorf("got %q in %s, want it only in region %s", text, file, r.name)
				}
			}
		}
	}
}

// report returns the latest report of a day, or "".
func (f *federation) report(day string) string {
	dir := filepath.Join(f.s3.Dir, "lake", "report", day)
	var latest struct{ Outputs string }
	if data, err := os.ReadFile(filepath.Join(dir, "latest.json")); err != nil || json.Unmarshal(data, &latest) != nil {
		return ""
	}
	return harness.ReadFile(f.t, dir, latest.Outputs, "report", "statuses")
}

// findText returns a file below a directory that has a text in its name or its content, or "".
func findText(t *testing.T, dir, text string) (found string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil //nolint:nilerr // agents delete files meanwhile
		}
		if content, _ := os.ReadFile(path); strings.Contains(path, text) || bytes.Contains(content, []byte(text)) {
			found = path
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
