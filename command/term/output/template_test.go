package output

import (
	"io"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf"
)

// A million printed as 1e+06, and a count could not be compared with 0.
func TestTemplateNumbers(t *testing.T) {
	v := map[string]any{"total": 1_000_000, "zero": 0, "rate": 0.5, "list": []int{3e9}, "name": "a", "held": true, "none": nil}
	for text, want := range map[string]string{
		`{{.total}} {{.rate}} {{.list}} {{index .list 0}}`:                                  "1000000 0.5 [3000000000] 3000000000",
		`{{printf "%d %.0f %8v|%.2f" .total .total .total .rate}}`:                          "1000000 1000000  1000000|0.50",
		`{{gt .total 0}} {{gt .total 0.0}} {{gt .rate 0}} {{lt .zero .rate}}`:               "true true true true",
		`{{eq .zero 0}} {{eq .zero 1 0.0}} {{ne .total 1e6}} {{ge (len .list) .zero}}`:      "true true false true",
		`{{eq .name "b" "a"}} {{le .name "a"}} {{eq .held true}} {{eq .none nil}}`:          "true true true true",
		`{{if .zero}}yes{{else}}no{{end}} {{eq .list nil}} {{ne .none "a"}} {{or .zero 7}}`: "no false true 7",
	} {
		var out strings.Builder
		if err := printTemplate(&out, text, v); err != nil || out.String() != want+"\n" {
			t.Errorf("%s: got %q, %v, want %q", text, out.String(), err, want)
		}
	}
	if err := printTemplate(new(strings.Builder), `{{eq .total "1"}}`, v); exit.Code(err) != exit.Usage {
		t.Errorf("comparing a number with a string: got %v, want a usage error", err)
	}
}

// A template failed on the first item for which JSON omits one of its fields, such as a run without an error.
func TestTemplateOmittedFields(t *testing.T) {
	runs := []sheaf.RunStub{{ID: "a"}, {ID: "b", Error: "boom"}}
	for _, tt := range []struct {
		value          any
		template, want string
	}{
		{runs, `{{range .}}{{.id}}:{{.error}};{{end}}`, "a:;b:boom;"},

		{[]any{sheaf.Partition{}}, `{{range .}}[{{.reason}}] {{eq .exit_code nil}}{{end}}`, "[] true"},
		{&sheaf.RunSummary{}, `{{.held}} {{len .failures}} {{eq .error ""}} {{if .ended}}ended{{end}}`, "false 0 true "},
	} {
		var out strings.Builder
		if err := printTemplate(&out, tt.template, tt.value); err != nil || out.String() != tt.want+"\n" {
			t.Errorf("%s: got %q, %v, want %q", tt.template, out.String(), err, tt.want)
		}
	}
	if err := printTemplate(io.Discard, `{{.errors}}`, runs[0]); exit.Code(err) != exit.Usage {
		t.Errorf("unknown field: got %v, want a usage error", err)
	}
}
