package command

import (
	"os"
	"strings"
	"testing"
)

// TestDialectSettings: -separator and -quotes decide how a table is read, reach the job, or are rejected.
func TestDialectSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	const spec = "job \"j\" {\n split {\n rows = \"t.csv\"\n separator = \":\"\n }\n" +
		" task \"t\" {\n driver = \"exec\"\n config {\n command = \"echo\"\n args = [\"${row.b}\"]\n }\n }\n}\n"
	for name, text := range map[string]string{"t.csv": "a:b\n\"1:2\n", "ok.csv": "a:b\n1:2\n", "j.hcl": spec, "empty.vars": ""} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for args, want := range map[string]string{
		"-rows ok.csv -separator : -- echo {b}":            `separator = ":"`,
		"-rows ok.csv -separator : -no-header -- echo":     `"2" = "b"`,
		"-input .:/in -records csv -separator tab -- echo": `separator = "\t"`,
		"-input .:/in -records lines -quotes none -- echo": "need -rows or -records csv",
		"-rows ok.csv -separator :: -- echo":               `invalid separator "::"`,
		"-rows ok.csv -quotes single -- echo":              `invalid quotes "single"`,
		"j.hcl":                                            "does not end properly",
		"j.hcl -quotes none -var-file empty.vars":          `quotes = "none"`,
	} {
		got, _, err := execute(t, strings.Fields("job run -print "+args)...)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
}
