package jobspec

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

var update = flag.Bool("update", false, "write what is found into testdata as expected")

// divider separates a jobspec from the expected result.
const divider = "\n---- expected ----\n"

// TestFiles parses each file of testdata/parse. The jobspec is above the divider, and the job's JSON or the error
// messages are below it.
func TestFiles(t *testing.T) {
	files, err := filepath.Glob("testdata/parse/*.txt")
	if err != nil || len(files) < 30 {
		t.Fatalf("got %d files, %v, want at least 30", len(files), err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			text, want, _ := strings.Cut(string(data), divider)
			job, warnings, err := Eval(source(text+"\n"), optionsFor(text))
			if err != nil && strings.Contains(err.Error(), "hidden-value") {
				t.Errorf("got the sensitive value in\n%s\nwant it hidden", err)
			}
			got := describe(t, job, warnings, err)
			if *update {
				if err := os.WriteFile(file, []byte(text+divider+got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != want {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
			if job != nil {
				checkComplete(t, job)
			}
		})
	}
}

// optionsFor sets the variables of the files that use them.
func optionsFor(text string) Options {
	opts := Options{Drivers: drivers, Env: []string{"SHEAF_VAR_key=hidden-value", "HOME=/root", "SHEAF_VAR_other=x"}}
	if strings.Contains(text, `variable "size"`) {
		opts.Vars = map[string]string{"size": "7"}
	}
	if strings.Contains(text, `variable "names"`) {
		opts.VarFiles = []Source{{Name: "vars.hcl", Data: []byte("names = [\"a\", \"b\"]\n")}}
	}
	return opts
}

func describe(t *testing.T, job *sheaf.Job, warnings Warnings, err error) string {
	t.Helper()
	var b strings.Builder
	for _, w := range warnings {
		b.WriteString("warning " + w.Text())
	}
	if err != nil {
		var ds Diagnostics
		if !errors.As(err, &ds) {
			t.Fatalf("got error %T: %v, want Diagnostics", err, err)
		}
		for _, d := range ds {
			if d.Problem.Hint == "" && !strings.HasPrefix(d.Problem.Msg, "and ") {
				t.Errorf("got no hint for %s, want one", d.Error())
			}
			if d.Problem.Class == sheaf.Unsupported {
				b.WriteString("not supported: ")
			}
			b.WriteString(d.Text())
		}
		return b.String()
	}
	out, err := json.MarshalIndent(job, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	return b.String() + string(out) + "\n"
}

// checkComplete checks properties of every parsed job: it passes Check, setting the defaults again changes nothing,
// and its JSON and HCL forms result in the same job.
func checkComplete(t *testing.T, job *sheaf.Job) {
	t.Helper()
	if err := Check(job, drivers); err != nil {
		t.Errorf("Check of a parsed job: got %v, want no error", err)
	}
	want, _ := json.Marshal(job)
	reparsed := *job
	Defaults(&reparsed)
	if got, _ := json.Marshal(reparsed); !bytes.Equal(got, want) {
		t.Errorf("Defaults of\n%s\ngot %s, want no change", want, got)
	}
	fromJSON, err := ParseJSON(want, drivers)
	if got, _ := json.Marshal(fromJSON); err != nil || !bytes.Equal(got, want) {
		t.Errorf("JSON round trip: got\n%s, %v, want\n%s", got, err, want)
	}
	hcl := Write(job)
	fromHCL, _, err := Eval(source(string(hcl)), Options{Drivers: drivers})
	if got, _ := json.Marshal(fromHCL); err != nil || !bytes.Equal(got, want) {
		t.Errorf("HCL round trip of\n%s\ngot %s, %v, want\n%s", hcl, got, err, want)
	}
}

// TestChild parses in a real child process. The result must be the same as in this process.
func TestChild(t *testing.T) {
	for _, file := range []string{"testdata/parse/full.txt", "testdata/parse/errors.txt"} {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text, want, _ := strings.Cut(string(data), divider)
		job, warnings, err := Parse(context.Background(), source(text+"\n"), optionsFor(text))
		if got := describe(t, job, warnings, err); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", file, got, want)
		}
	}
}

// TestVariableErrors: an error in a variable must not cause an additional "has no value".
func TestVariableErrors(t *testing.T) {
	text := source("variable \"color\" {\n  type = string\n}\n" + jobWithArg("var.color"))
	for file, want := range map[string]string{
		"color = red":       "in quotes",
		"color = \"red":     "string",
		"colour = \"red\"":  "declares no variable \"colour\"",
		"color = [\"red\"]": "variable \"color\": string required",
	} {
		_, _, err := Eval(text, Options{VarFiles: []Source{{Name: "vars.hcl", Data: []byte(file)}}, Drivers: drivers})
		if err == nil || !strings.HasPrefix(err.Error(), "vars.hcl:1:") || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "no value") {
			t.Errorf("%s: got %v, want only %q", file, err, want)
		}
	}
	if _, _, err := Eval(text, Options{Vars: map[string]string{"colr": "red"}}); err == nil || strings.Contains(err.Error(), "no value") {
		t.Errorf("misspelled name: got %v, want only an error about the name", err)
	}
	if _, _, err := Eval(text, Options{}); err == nil || !strings.Contains(err.Error(), "no value") {
		t.Errorf("missing value: got %v, want an error about it", err)
	}
}

// jobWithArg returns a jobspec whose task has this argument.
func jobWithArg(arg string) string {
	return "job \"j\" {\n  task \"t\" {\n    driver = \"exec\"\n    config {\n      command = \"true\"\n      args    = [" + arg +
		"]\n    }\n  }\n}\n"
}

// TestRunAsJobFile: the output of `agent job inspect` is a valid job file, and errors in it have positions.
func TestRunAsJobFile(t *testing.T) {
	job, _, err := Eval(source(jobWithArg(`"a"`)), Options{Drivers: drivers})
	if err != nil {
		t.Fatal(err)
	}
	run, _ := json.MarshalIndent(map[string]any{"id": "j-1", "status": "failed", "job": job, "z": []int{1}}, "", "  ")
	reparsed, _, err := Parse(context.Background(), source(string(run)), Options{Drivers: drivers})
	if err != nil {
		t.Fatal(err)
	}
	want, _ := json.Marshal(job)
	if got, _ := json.Marshal(reparsed); !bytes.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
	_, _, err = Eval(source(strings.Replace(string(run), `"priority": 50`, `"priority": 500`, 1)), Options{Drivers: drivers})
	if err == nil || !strings.Contains(err.Error(), "job.hcl:10:17: priority is 500") {
		t.Errorf("invalid run: got %v, want the position of the priority", err)
	}
	if _, err := ParseJSON(run, drivers); err == nil {
		t.Error("ParseJSON of a run: got no error, want one")
	}
}

// TestWindowsPaths: clients run on Linux, wherever the command line does.
func TestWindowsPaths(t *testing.T) {
	for _, c := range []struct{ dir, path, want string }{
		{`/jobs`, `C:\\data`, `path "C:\data" is on Windows`},
		{`/jobs`, `\\\\host\\share`, `is on Windows`},
		{`C:\jobs`, `C:/data`, `path "C:/data" is on Windows`},
		{`C:\jobs`, `data`, `path "data" is relative to C:\jobs on this machine`},
		{`C:\jobs`, `/srv/data`, ``},
		{`/jobs`, `C:/data`, ``},
	} {
		text := "job \"j\" {\n  input \"i\" {\n    source = \"" + c.path +
			"\"\n    mount = \"/i\"\n  }\n  task \"t\" {\n    driver = \"exec\"\n    config {\n      command = \"true\"\n    }\n  }\n}\n"
		_, _, err := Eval(Source{Name: "job.hcl", Dir: c.dir, Data: []byte(text)}, Options{Drivers: drivers})
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s in %s: got %v, want %q", c.path, c.dir, err, c.want)
		}
	}
}

// TestPipelineOnWindows: its inputs are those of this machine, as on Linux.
func TestPipelineOnWindows(t *testing.T) {
	text := "job \"j\" {\n  input \"i\" { source = \"./data\" }\n  shell = \"true\"\n}\n"
	job, _, err := Eval(Source{Name: "job.hcl", Dir: `C:\jobs`, Data: []byte(text)}, Options{Drivers: drivers, Local: true})
	if err != nil || job.Inputs[0].Source != "file:///C:/jobs/data" {
		t.Errorf("got %+v, %v, want the directory beside the jobspec", job, err)
	}
}

// TestExpansionsOfShell: HCL took ${1} for a number, and ${#x} for a comment, after which it blamed a later line.
func TestExpansionsOfShell(t *testing.T) {
	eval := func(shell string) error {
		_, _, err := Eval(Source{Name: "job.hcl", Data: []byte("job \"j\" {\n  shell = " + shell + "\n}\n")}, Options{Drivers: drivers})
		return err
	}
	for _, text := range []string{"${1}", "${10}", "${1:-a}", "${1%.txt}", "${#x}", "${x}", "${x:-y}", "${x##*/}", "${x%.*}", "${x:0:3}",
		"${x^^}", "${x[@]}", "${@}", "${!x}", "${x/a/b}", "${x:-${y}}", "${item}", "${var}", "${local}", "${var[0]}", "${?}"} {
		for _, form := range []string{`"echo %s"`, "<<END\necho %s\necho more\nEND"} {
			if err := eval(fmt.Sprintf(form, text)); err == nil || !strings.Contains(err.Error(), "$${") {
				t.Errorf("%s in %s: got %v, want the advice to write $${", text, form, err)
			}
			if err := eval(fmt.Sprintf(form, strings.ReplaceAll(text, "${", "$${"))); err != nil {
				t.Errorf("%s in %s, as advised: got %v, want no error", text, form, err)
			}
		}
	}
	if err := eval(`"echo $1 ${60 * 60} ${1.5} ${2026}" # ${1}`); err != nil {
		t.Errorf("numbers: got %v, want no error", err)
	}
}
