package standing

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// feedPipeline copies a feed through two steps. The third fails unless it has a number. Each logs its day in the directory %[1]s.
const feedPipeline = `job "fetch" {
  on_request = true
  parameter "day" {}
  input "feed" { source = "%[1]s/%[2]s" }
  input "stock" { source = "%[1]s/stock" }
  retry { attempts = %[3]d }
  shell = "echo fetch:${param.day} >> %[1]s/log; cat feed/* > out/orders || true"
  output "out" {}
}

job "clean" {
  parameter "day" { from = "in" }
  input "in" { source = "job://fetch/out" }
  shell = "cp in/orders out/"
  output "out" {}
}

job "report" {
  parameter "day" { from = "in" }
  input "in" { source = "job://clean/out" }
  retry { attempts = 1 }
  shell = "echo report:${param.day}:$(cat in/orders) >> %[1]s/log; grep -x '[0-9]*' in/orders"
}
`

// TestBackfillAfterRepairedFeed: it repeated only the failed last step, on the old copy of the feed, and failed again.
func TestBackfillAfterRepairedFeed(t *testing.T) {
	t.Parallel()
	const day, old = "2026-12-02", "report:2026-12-02:garbled"
	const repair = day + "/orders=42"
	for name, tt := range map[string]struct {
		source   string
		attempts int
		edit     string   // "FILE=CONTENT" writes, and "FILE" removes
		want     []string // the tasks of the backfill
	}{
		"repaired":                  {"${param.day}", 3, repair, []string{"fetch:" + day, "report:" + day + ":42"}},
		"unchanged":                 {"${param.day}", 3, "", []string{old}},
		"one attempt":               {"${param.day}", 1, repair, []string{old}},
		"for all days":              {"current", 3, "current/orders=42", []string{old}},
		"cleaned up":                {"${param.day}", 3, day + "/orders", []string{old}},
		"other source has moved on": {"${param.day}", 3, repair + " stock/list=later", []string{old}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, dir := harness.StartDev(t), harness.TempDir(t)
			deliver := func(day, orders string) {
				write(t, filepath.Join(dir, strings.ReplaceAll(tt.source, "${param.day}", day), "orders"), orders+"\n")
			}
			write(t, filepath.Join(dir, "stock", "list"), "")
			a.MustRun("job", "run", jobspec(t, fmt.Sprintf(feedPipeline, dir, tt.source, tt.attempts)))
			for _, d := range [][3]string{{"2026-12-01", "17", "done"}, {day, "garbled", "not done, failed"}} {
				deliver(d[0], d[1])
				a.MustRun("standing", "start", "fetch", "-param", "day="+d[0])
				harness.WaitFor(t, d[0]+" is "+d[2], func() bool {
					return strings.Contains(a.MustRun("standing", "status", "-all", "report"), d[0]+" "+d[2])
				})
			}
			for edit := range strings.FieldsSeq(tt.edit) {
				if file, content, ok := strings.Cut(edit, "="); ok {
					write(t, filepath.Join(dir, file), content+"\n")
				} else if err := os.Remove(filepath.Join(dir, file)); err != nil {
					t.Fatal(err)
				}
			}
			write(t, filepath.Join(dir, "log"), "")
			r := a.Run("standing", "backfill", "report", "-each", "day", "-from", "2026-12-01", "-to", day)
			if got := strings.Fields(read(t, dir, "log")); !slices.Equal(got, tt.want) {
				t.Errorf("got the tasks %q, want %q", got, tt.want)
			}
			const command = "agent standing start fetch -param day=" + day + "\n"
			if isDone := tt.want[0] != old; isDone && r.Code != 0 {
				t.Errorf("got exit code %d, want 0\n%s%s", r.Code, r.Stdout, r.Stderr)
			} else if !isDone && (r.Code != 3 || !strings.Contains(r.Stderr, command)) {
				t.Errorf("got exit code %d and %q, want 3 and %q", r.Code, r.Stderr, command)
			}
		})
	}
}
