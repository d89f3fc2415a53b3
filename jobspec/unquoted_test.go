package jobspec

import (
	"fmt"
	"strings"
	"testing"
)

// TestUnquotedStringIsKeptOrReported: a date without quotes was subtracted, and reached the task as 2017.
func TestUnquotedStringIsKeptOrReported(t *testing.T) {
	for _, tt := range []struct {
		written, want string
		isRejected    bool
	}{
		{"2024-03-04", "2024-03-04", false}, {"2024-12-31", "2024-12-31", false},
		{"2024-03", "2021", true}, {"1-20", "-19", true}, {"04-03-2024", "-2023", true}, {"8/4/2", "1", true}, {"555-1234", "-679", true},
		{"2024 - 3 - 4", "2017", false}, {"1/2", "0.5", false}, {"2*3", "6", false},
	} {
		for origin, source := range map[string]struct{ variable, expression, file string }{
			"argument": {expression: tt.written},
			"template": {expression: `"${` + tt.written + `}"`},
			"function": {expression: `join("", distinct([` + tt.written + `]))`},
			"default":  {variable: "default = " + tt.written, expression: "var.v"},
			"file":     {variable: "type = string", expression: "var.v", file: "v = " + tt.written},
		} {
			text := fmt.Sprintf("job \"j\" {\ntask \"t\" {\ndriver = \"exec\"\nenv = { X = %s }\n}\n}\n", source.expression)
			if source.variable != "" {
				text += "variable \"v\" { " + source.variable + " }\n"
			}
			job, warnings, err := Eval(Source{Name: "j.hcl", Data: []byte(text)},
				Options{VarFiles: []Source{{Name: "v", Data: []byte(source.file)}}})
			if tt.isRejected {
				if err == nil || !strings.Contains(err.Error(), "passed on as "+tt.want) {
					t.Errorf("%s in %s: got %v, want an error that shows %s", tt.written, origin, err, tt.want)
				}
			} else if err != nil {
				t.Errorf("%s in %s: got %v, want a job", tt.written, origin, err)
			} else if got := job.Task.Env["X"]; got != tt.want || len(warnings) > 0 {
				t.Errorf("%s in %s: got %s and %v, want %s and no warning", tt.written, origin, got, warnings, tt.want)
			}
		}
	}
}
