package command

import (
	"path/filepath"
	"strings"
	"testing"
)

const parameterTask = `  parameter "day" {
    default     = "${schedule.date}"
    description = "to report on"
  }
  parameter "unit" {
  }
  meta = {
    made = "${schedule.time}"
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "printf '%s|%s' \"$1\" \"$SHEAF_PARAM_UNIT\"", "x", "${param.day}"]
    }
  }
}
`

// TestParameters: starts set the parameters of a job, and the same start twice is one run.
func TestParameters(t *testing.T) {
	startDev(t)
	dir := t.TempDir()
	single := writeFile(t, filepath.Join(dir, "single.hcl"), "job \"single\" {\n"+parameterTask)
	standing := writeFile(t, filepath.Join(dir, "standing.hcl"), "job \"standing\" {\n  periodic {\n    cron = \"@yearly\"\n  }\n"+
		strings.Replace(parameterTask, "\"unit\" {\n", "\"unit\" {\n    default = \"EUR\"\n", 1))
	for _, c := range []struct {
		name string
		args []string
		code int
		out  string // part of stdout
		err  string // part of stderr
	}{
		{"a missing value", []string{"job", "run", single}, 2, "", "needs values for its parameters: unit"},
		{"an unknown parameter", []string{"job", "run", single, "-param", "unti=1"}, 2, "", "its parameters: day, unit"},
		{"plan", []string{"job", "plan", single, "-param", "unit=$"}, 0, `parameter unit is "$"`, ""},
		{"run", []string{"job", "run", single, "-id", "one", "-param", "unit=${job.id}*", "-param", "day=1"}, 0, "", "one succeeded"},
		{"its output", []string{"job", "logs", "one"}, 0, "1|${job.id}*", ""},
		{"its status", []string{"job", "status", "one"}, 0, "parameters: day=1 unit=${job.id}*", ""},
		{"a second later it is the same run",
			[]string{"job", "run", single, "-id", "one", "-param", "unit=${job.id}*", "-param", "day=1", "-q"}, 0, "one\n", ""},
		{"with other values it is not", []string{"job", "run", single, "-id", "one", "-param", "unit=x"}, 2, "", "exists with another job"},
		{"a schedule has no use for values", []string{"job", "run", standing, "-param", "unit=x"}, 2, "", "add -now"},
		{"a schedule and a start", []string{"job", "run", standing, "-now", "-id", "two", "-param", "unit=x"}, 0, "", "two succeeded"},
		{"plan of a schedule", []string{"job", "plan", standing, "-param", "day=3"}, 0, `parameter unit is "EUR" by default`, ""},
		{"start", []string{"standing", "start", "standing", "-id", "three", "-param", "day=3"}, 0, "", "three succeeded"},
		{"the output of the start", []string{"job", "logs", "three"}, 0, "3|EUR", ""},
		{"the same start", []string{"standing", "start", "standing", "-id", "three", "-param", "day=3", "-q"}, 0, "three\n", ""},
		{"another start", []string{"standing", "start", "standing", "-id", "three"}, 2, "", "other values started it"},
		{"a start with an unknown parameter", []string{"standing", "start", "standing", "-param", "dya=3"}, 2, "",
			"its parameters: day, unit"},
	} {
		if got := runCLI(t.Context(), c.args...); got.code != c.code || !strings.Contains(got.out, c.out) ||
			!strings.Contains(got.err, c.err) {
			t.Errorf("%s: got %+v, want exit code %d, %q and %q", c.name, got, c.code, c.out, c.err)
		}
	}
}
