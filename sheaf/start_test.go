package sheaf

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// templatedJob returns a job whose strings all refer to the parameter x.
func templatedJob() *Job {
	none := ""
	return &Job{
		Name: "j", Templated: true, Meta: map[string]string{"m": "<${param.x}> $${param.x} ${HOME}"},
		Inputs:     []Input{{Name: "in", Source: "s3://bucket/a-${param.x}/b"}},
		Split:      &Split{Glob: "/*/${param.x}.csv"},
		Publish:    &Publish{To: "s3://bucket/out/${param.x}"},
		Parameters: []JobParameter{{Name: "x"}, {Name: "un-used", Default: &none}},
		Task: Task{
			Config: map[string]any{"args": []any{"<${param.x}>${partition.index}$${param.x}", 1.5}},
			Env:    map[string]string{"A": "${schedule.date} ${schedule.previous}"},
			Files: []JobFile{{Path: "t", Data: []byte("'${param.x}' $HOME ${HOME}"), Template: true},
				{Path: "plain", Data: []byte("${param.x}")}},
		},
		Reduce: &Reduce{Task: Task{Env: map[string]string{"B": "${param.x}"}}},
	}
}

var berlin = time.FixedZone("CET", 3600)

func mustFill(t *testing.T, j *Job, x string) *Job {
	t.Helper()
	j, err := j.SetParameters(map[string]string{"x": x})
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 12, 22, 0, 30, 0, 0, berlin)
	run, err := j.Fill(StartTime{At: at, Previous: at.AddDate(0, 0, -1)})
	if err != nil {
		t.Fatal(err)
	}
	return run
}

// TestFill: a value with special characters stays text in each kind of text.
func TestFill(t *testing.T) {
	before, _ := json.Marshal(templatedJob())
	job := templatedJob()
	run := mustFill(t, job, `a*${job.id}%/"`)
	for _, tt := range []struct{ what, got, want string }{
		{"meta", run.Meta["m"], `<a*${job.id}%/"> ${param.x} ${HOME}`},
		{"source", run.Inputs[0].Source, "s3://bucket/a-a%2A%24%7Bjob.id%7D%25/%22/b"},
		{"glob", run.Split.Glob, `/*/a\*\$\{job.id\}\%/\".csv`},
		{"publish", run.Publish.To, "s3://bucket/out/a%2A%24%7Bjob.id%7D%25/%22"},
		{"args", run.Task.Config["args"].([]any)[0].(string), `<a*$${job.id}%/">${partition.index}$${param.x}`},
		{"env", run.Task.Env["A"], "2026-12-22 2026-12-20T23:30:00Z"},
		{"variable", run.Task.Env["SHEAF_PARAM_X"], `a*$${job.id}%/"`},
		{"unused variable", run.Task.Env["SHEAF_PARAM_UN_USED"], ""},
		{"file", string(run.Task.Files[0].Data), `'a*${job.id}%/"' $HOME ${HOME}`},
		{"plain file", string(run.Task.Files[1].Data), "${param.x}"},
		{"reduce", run.Reduce.Task.Env["B"], `a*$${job.id}%/"`},
		{"time", run.ScheduledAt.Format(time.RFC3339), "2026-12-21T23:30:00Z"},
	} {
		if tt.got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.what, tt.got, tt.want)
		}
	}
	if again, err := run.Fill(StartTime{}); err != nil || again.Meta["m"] != run.Meta["m"] || again.Task.Env["A"] != run.Task.Env["A"] {
		t.Errorf("filling in a run's job: got %+v, %v, want no change", again, err)
	}
	if after, _ := json.Marshal(job); string(after) != string(before) {
		t.Errorf("got job %s after Fill, want it unchanged", after)
	}
}

// TestFillKeepsValues: no value becomes a reference when the task runs, whatever surrounds it.
func TestFillKeepsValues(t *testing.T) {
	piece := rapid.SampledFrom([]string{"$", "{", "}", "${", "$${", "node.name", "param.x", "é", " "})
	text := rapid.Map(rapid.SliceOfN(piece, 0, 6), func(s []string) string { return strings.Join(s, "") })
	rapid.Check(t, func(r *rapid.T) {
		before, value, after := text.Draw(r, "before"), text.Draw(r, "value"), text.Draw(r, "after")
		if strings.HasSuffix(before, "$") {
			before += " " // a template cannot express it
		}
		job := &Job{Task: Task{Env: map[string]string{"A": EscapeTemplate(before) + "${param.x}" + EscapeTemplate(after)}},
			Parameters: []JobParameter{{Name: "x", Value: &value}}}
		run, err := job.Fill(StartTime{})
		if err != nil {
			r.Fatal(err)
		}
		got, err := Expand(run.Task.Env["A"], func(string) (string, bool) { return "", false })
		if err != nil || got != before+value+after {
			r.Errorf("%q: got %q, %v, want it unchanged", before+value+after, got, err)
		}
		plain := EscapeStart(before) + "${param.x}" + EscapeStart(after)
		f := &substituter{values: map[string]string{"param.x": value}}
		if got := f.expand("", plainString, plain); got != before+value+after || f.err != nil {
			r.Errorf("%q outside a task: got %q, %v, want it unchanged", before+value+after, got, f.err)
		}
	})
}

func TestFillRejects(t *testing.T) {
	for _, tt := range []struct{ x, want string }{
		{"..", "leads out"},
		{"a/../../b", "leads out"},
		{"", "is empty"},
		{"/etc", "not a relative path"},
		{"a\x00", "NUL"},
		{"\xff", "UTF-8"},
		{strings.Repeat("x", MaxParameterValue+1), "4097 bytes"},
		{"a$", "ends in $ directly before ${partition.index}"},
	} {
		job := templatedJob()
		job.Task.Config["args"] = []any{"${param.x}${partition.index}"}
		job, err := job.SetParameters(map[string]string{"x": tt.x})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := job.Fill(StartTime{At: time.Now(), Previous: time.Now()}); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.20q: got %v, want %s", tt.x, err, tt.want)
		}
	}
	if _, err := templatedJob().SetParameters(map[string]string{"y": "1"}); err == nil ||
		!strings.Contains(err.(*Error).Hint, "x, un-used") { //nolint:errorlint // it is one
		t.Errorf("an unknown parameter: got %v, want a hint with the known ones", err)
	}
	if _, err := templatedJob().Fill(StartTime{}); err == nil || !strings.Contains(err.Error(), "needs values for its parameters: x") {
		t.Errorf("a missing value: got %v, want an error that names it", err)
	}
	value := strings.Repeat("x", MaxParameterValue)
	large := &Job{Meta: map[string]string{"m": strings.Repeat("${param.x}", 1000)}, Templated: true,
		Parameters: []JobParameter{{Name: "x", Value: &value}}}
	if _, err := large.Fill(StartTime{}); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("4 MiB of values: got %v, want an error about the size", err)
	}
}

// TestReuseNamesVariables: with reuse, a parameter that a task does not name would run its partitions again for each value.
func TestReuseNamesVariables(t *testing.T) {
	for _, tt := range []struct {
		reuse bool
		text  string
		want  bool
	}{{false, "", true}, {true, "", false}, {true, "echo $SHEAF_PARAM_X", true}, {true, "${param.x}", false}} {
		job := templatedJob()
		job.Reuse = tt.reuse
		job.Task.Files = []JobFile{{Path: "run.sh", Data: []byte(tt.text)}}
		if _, got := mustFill(t, job, "1").Task.Env["SHEAF_PARAM_X"]; got != tt.want {
			t.Errorf("reuse %v, %q: the task has the variable: got %v, want %v", tt.reuse, tt.text, got, tt.want)
		}
	}
}

// TestReusePassesUnusedParameter: with reuse, a parameter that only a program on the nodes reads reached nothing.
func TestReusePassesUnusedParameter(t *testing.T) {
	job := &Job{Reuse: true, Parameters: []JobParameter{{Name: "x"}}, Task: Task{Config: map[string]any{"command": "/opt/tool"}}}
	if got := mustFill(t, job, "friday").Task.Env["SHEAF_PARAM_X"]; got != "friday" {
		t.Errorf("got SHEAF_PARAM_X=%q, want friday", got)
	}
	job.Reduce = &Reduce{Task: Task{Config: map[string]any{"command": "echo $SHEAF_PARAM_X"}}}
	if got, set := mustFill(t, job, "friday").Task.Env["SHEAF_PARAM_X"]; set {
		t.Errorf("got SHEAF_PARAM_X=%q in the partitions, want it only in the reduce", got)
	}
}
