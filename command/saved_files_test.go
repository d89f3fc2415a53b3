package command

import (
	"strings"
	"testing"
)

// TestFilesAsPeopleSaveThem: the errors for these files did not name their causes.
func TestFilesAsPeopleSaveThem(t *testing.T) {
	t.Chdir(t.TempDir())
	const job = "# comment\nvariable \"n\" { default = 1 }\njob \"a\" {\n count = var.n\n shell = \"true\"\n}\n"
	writeFile(t, "job.hcl", job)
	writeFile(t, "EMPTY.HCL", "")
	writeFile(t, "cr.hcl", strings.ReplaceAll(job, "\n", "\r"))
	writeFile(t, "vars.json", `{"n": 2}`)
	for args, want := range map[string]string{
		"run EMPTY.HCL":                            "the jobspec is empty",
		"job validate cr.hcl":                      "",
		"job validate -var-file vars.json job.hcl": "cannot be JSON",
	} {
		_, _, err := execute(t, strings.Fields(args)...)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want %q", args, err, want)
		}
	}
}
