package flagjob

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/treetest"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// TestOptionsInOneValue: a program may silently ignore all but the first of them.
func TestOptionsInOneValue(t *testing.T) {
	const (
		rows = `split { rows = "s.csv" }` + "\n"
		args = rows + "task \"t\" {\ndriver = \"exec\"\nconfig {\ncommand = \"env\"\nargs = [%s]\n}\n}"
	)
	for body, want := range map[string]string{
		rows + `shell = "tool ${row.two}"`:                                                 `"-q 30"`,
		rows + `shell = "echo \"${row.two}\" $(tool ${row.two})"`:                          `"-q 30"`,
		rows + `shell = "sh -c 'tool ${row.two}'"`:                                         `"-q 30"`,
		rows + `shell = "a=(${row.two})"`:                                                  `"-q 30"`,
		rows + `shell = "tool ${row.one}"`:                                                 "an empty argument",
		rows + `shell = "tool ${row.text} ${row.number} \"${row.two}\" -x=${row.two}"`:     "",
		rows + `shell = "x=${row.two}; tool $x; echo ${row.two}; [ -n ${row.one} ]"`:       "",
		"split {\nsweep = { o = [\"-a 1\"] }\n}\n" + `shell = "tool ${row.o}"`:             `"-a 1"`,
		"parameter \"o\" {\ndefault = \"--a 1\"\n}\n" + `shell = "tool ${param.o}"`:        `"--a 1"`,
		fmt.Sprintf(args, `"tool", "${row.two}"`):                                          `"-q 30"`,
		fmt.Sprintf(args, `"sh", "-c", "tool $1", "sh", "${row.two}", "--all=${row.two}"`): "",
	} {
		var stderr strings.Builder
		b := &Builder{UI: &output.UI{Stderr: &stderr, Quiet: true}}
		b.WarnJob(jobWithRows(t, b, body))
		if got := stderr.String(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
}

func jobWithRows(t *testing.T, b *Builder, body string) *sheaf.Job {
	dir := treetest.Write(t, map[string]string{"s.csv": "two,one,text,number\n-v,-v,a b,-1 -2\n-q 30,,,\n"})
	job, _, err := jobspec.Eval(jobspec.Source{Name: "p.hcl", Data: []byte("job \"j\" {\n" + body + "\n}\n")}, jobspec.Options{})
	if err == nil {
		err = b.loadTable(t.Context(), job, dir, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return job
}
