package flagjob

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/treetest"
	"github.com/sheaf-run/agent/sheaf"
)

func TestCheckNamedPaths(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"out/a/res/r": "", "out/a/mine": "", "out/own.txt": "", "raw/1": "", "in/1": "", "in/x": "",
		"res/x": "", "old.py": `open(Path("out") / "a" / "res" / "r")`, "x.py": `open(join("in", "x"))`, "w.py": `open("res/x", "w")`})
	const rejected, warned = `error: job "b" would read`, `job "b" names "out/a/res/r"`
	for script, want := range map[string]string{
		"cat out/a/res/r":                 rejected,
		"wc <./out/a/res/new":             rejected,
		`cat "$PWD"/out/a/res/*`:          rejected,
		"cd /; cat DIR/out/a/res/r":       rejected,
		"rows":                            `error: job "b" would take its rows`,
		"tool old.py":                     warned,
		"echo see out/a/res/r":            warned,
		"cat out/a/mine out/own.txt in/1": "",
		"cat in/x":                        `its input "in" takes the place`,
		"tool x.py":                       `does not see "in/x"`,
		"grep -f res/x":                   `its output "res" takes the place`,
		"tool w.py >res/x":                "",
		"cat out/*.txt":                   `does not see "out/own.txt"`,
	} {
		var stderr strings.Builder
		b := &Builder{UI: &output.UI{Stderr: &stderr}, ResultDir: filepath.Join(dir, "out")}
		job := shellJob(dir, "b", strings.ReplaceAll(script, "DIR", dir))
		if script == "rows" {
			job.Split = &sheaf.Split{Rows: &sheaf.Rows{File: "out/a/res/r"}}
		}
		attach(t, b, dir, job)
		if err := b.CheckNamedPaths([]*sheaf.Job{shellJob(dir, "a", "true"), job}); err != nil {
			stderr.WriteString("error: " + err.Error())
		}
		if got := stderr.String(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func TestPlaceWarnings(t *testing.T) {
	for script, want := range map[string]string{
		"m=$(readlink -f in/b.fq).meta":                      "real place",
		`realpath "$1"`:                                      "real place",
		"print(p.resolve().parent.name)":                     "real place",
		"Path(__file__).resolve().parent":                    "",
		`. "$(dirname "$(readlink -f "$0")")"/a.sh`:          "",
		"# no realpath here":                                 "",
		"git describe --always || echo unknown":              "no repository",
		"git -C /src describe; git clone x y; cd y; git log": "",
	} {
		job := shellJob("/", "a", "true")
		job.Task.Files = []sheaf.JobFile{{Path: "s.sh", Data: []byte(script)}}
		if got := strings.Join(linkWarnings(job, &job.Task), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}
