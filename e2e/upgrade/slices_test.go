package upgrade

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// checkedPipeline has a follower that fails on each day without a file in the directory %[1]s, and logs its other days there.
const checkedPipeline = `job "fetch" {
  on_request = true
  parameter "day" {}
  shell = "echo ${param.day} > out/day"
  output "out" {}
}

job "check" {
  parameter "day" { from = "in" }
  input "in" { source = "job://fetch/out" }
  retry { attempts = 1 }
  shell = "test -e %[1]s/$(cat in/day) && cat in/day >> %[1]s/log"
}
`

// TestSlicesStay: the release stores days that are done, failed and skipped, in a snapshot and in the log. They outlive their runs, keep
// their states through the upgrade, and a backfill then runs only the failed ones.
func TestSlicesStay(t *testing.T) {
	eachReleaseSince(t, level.Slices, func(t *testing.T, from *release) {
		c := startCluster(t, from, 1, 1)
		file := filepath.Join(c.Dir, "checked.hcl")
		date := func(day int) string { return fmt.Sprint("2026-12-0", day) }
		allow := func(day int) { harness.WriteFile(t, filepath.Join(c.Shared, date(day)), "") }
		var want []string
		states := func() (list []string) {
			var job sheaf.Standing
			if err := json.Unmarshal([]byte(c.cli().MustRun(t, "standing", "status", "-all", "-json", "check")), &job); err != nil {
				t.Fatal(err)
			}
			for _, s := range job.Slices {
				list = append(list, s.Params.String()+" "+string(s.State))
			}
			return list
		}
		addDay := func(day int, state string) {
			t.Helper()
			if state == "done" {
				allow(day)
			}
			if state == "skipped" {
				c.cli().MustRun(t, "standing", "skip", "check", "-param", "day="+date(day))
			} else {
				c.cli().MustRun(t, "standing", "start", "fetch", "-param", "day="+date(day))
			}
			want = append(want, "day="+date(day)+" "+state)
			harness.WaitFor(t, fmt.Sprintf("the days are %q", want), func() bool { return slices.Equal(states(), want) })
		}
		harness.WriteFile(t, file, fmt.Sprintf(checkedPipeline, c.Shared))
		c.cli().MustRun(t, "job", "run", file)
		addDay(1, "done")
		for _, r := range c.Runs() {
			c.cli().MustRun(t, "job", "delete", string(r.ID))
		}
		addDay(2, "failed")
		addDay(3, "skipped")
		c.saveSnapshot()
		addDay(4, "failed")
		addDay(5, "done")

		c.stopAndUpgrade()
		if got := states(); !slices.Equal(got, want) {
			t.Errorf("got the days %q after the upgrade, want %q", got, want)
		}
		allow(2)
		allow(4)
		c.cli().MustRun(t, "standing", "backfill", "check")
		got := slices.Sorted(slices.Values(strings.Fields(harness.ReadFile(t, c.Shared, "log"))))
		if want := []string{date(1), date(2), date(4), date(5)}; !slices.Equal(got, want) {
			t.Errorf("got successful tasks for %q, want %q", got, want)
		}
	})
}
