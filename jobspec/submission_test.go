package jobspec

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// wantError checks that err contains want, or is nil if want is "".
func wantError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err != nil) != (want != "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: got %v, want the error %q", name, err, want)
	}
}

func TestOutsideValuesStayText(t *testing.T) {
	const direct, remedy = `shell = "echo ${var.name}"`, "env = { NAME = var.name }"
	for _, c := range []struct{ value, body, want string }{
		{"a;b", direct, remedy}, {"$(id)", direct, remedy}, {"it's", direct, remedy}, {"a\nb", direct, remedy},
		{"a;b", `shell = "echo ${upper(local.copy)}"`, remedy},
		{"-a -b", direct, ""}, {"data/*.csv", direct, ""},
		{"x | y", direct, ""}, // the default
		{"a;b", `shell = "echo \"$NAME\""` + "\n" + remedy, ""},
	} {
		text := "variable \"name\" { default = \"x | y\" }\nlocals { copy = var.name }\njob \"j\" {\n" + c.body + "\n}\n"
		_, _, err := Eval(source(text), Options{Vars: map[string]string{"name": c.value}})
		wantError(t, c.value+" in "+c.body, err, c.want)
	}
}

func TestStoredJobsHaveNoSensitiveValues(t *testing.T) {
	for _, c := range []struct {
		value    string
		isStored bool
		want     string
	}{{"var.key", true, "agent secret put"}, {"local.copy", true, "agent secret put"}, {"var.key", false, ""}, {`"plain"`, true, ""}} {
		text := "variable \"key\" { sensitive = true }\nlocals { copy = var.key }\n" +
			"job \"j\" {\nshell = \"true\"\nenv = { K = " + c.value + " }\n}\n"
		_, _, err := Eval(source(text), Options{Vars: map[string]string{"key": "hidden-value"}, IsStored: c.isStored})
		wantError(t, fmt.Sprint(c), err, c.want)
		if strings.Contains(fmt.Sprint(err), "hidden-value") {
			t.Errorf("got %v, want the value hidden", err)
		}
	}
}

func TestRecordsRejectGroups(t *testing.T) {
	for setting, want := range map[string]string{`group_by = "(.)"`: "each file is cut by itself", "": ""} {
		_, err := evalBody("shell = \"true\"\ninput \"in\" { source = \"/in\" }\n"+
			"split {\nglob = \"*\"\nrecords = \"lines\"\n"+setting+"\n}", false)
		wantError(t, setting, err, want)
	}
}

// TestSubmissionDefaults: a stated false turns a default off, also after the job has travelled as JSON.
func TestSubmissionDefaults(t *testing.T) {
	for _, c := range []struct {
		split, task             string
		skipsDots, waitsBriefly bool
	}{
		{`glob = "*"`, "", true, true},
		{`glob = "a.csv"`, "await_background = true", false, false},
		{"glob = \"*\"\nskip_hidden = false", "await_background = false", false, false},
	} {
		job, err := evalBody("input \"in\" { source = \"/in\" }\nsplit {\n"+c.split+"\n}\n"+
			"task \"t\" {\ndriver = \"exec\"\nconfig { command = \"true\" }\n"+c.task+"\n}", false)
		if err != nil {
			t.Fatal(err)
		}
		data, err := json.Marshal(job)
		if err == nil {
			job, _, err = Eval(source(string(data)), Options{})
		}
		if err != nil {
			t.Fatal(err)
		}
		SubmissionDefaults(job)
		if job.Split.SkipDotfiles != c.skipsDots || job.Task.AwaitBriefly != c.waitsBriefly {
			t.Errorf("got SkipDotfiles = %t and AwaitBriefly = %t, want %+v", job.Split.SkipDotfiles, job.Task.AwaitBriefly, c)
		}
	}
}
