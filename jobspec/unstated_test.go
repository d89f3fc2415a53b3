package jobspec

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestUnstatedSurvivesPrinting(t *testing.T) {
	parse := func(hcl string) *sheaf.Job {
		t.Helper()
		job, _, err := Eval(Source{Name: "job.hcl", Data: []byte(hcl)}, Options{})
		if err != nil {
			t.Fatal(err)
		}
		return job
	}
	for settings, want := range map[string]string{
		``:                                   "cpu memory disk pids",
		`resources { memory = 128 }`:         "cpu disk pids",
		`resources { cpu = 100 }`:            "memory disk pids",
		`resources { cores = 1 }`:            "memory disk pids",
		`resources { unlimited = ["disk"] }`: "cpu memory pids",
		`parallelism { constant = 3 }`:       "memory disk pids",
		`retry { max_memory = "1GiB" }`:      "cpu disk pids",
	} {
		job := parse("job \"j\" {\nshell = \"true\"\n" + settings + "\n}")
		encoded, _ := json.Marshal(job)
		decoded, err := ParseJSON(encoded, nil)
		if err != nil {
			t.Fatal(err)
		}
		for form, j := range map[string]*sheaf.Job{"HCL": job, "printed": parse(string(Write(job))), "JSON": decoded} {
			if got := strings.Join(j.Task.Resources.Unstated, " "); got != want {
				t.Errorf("%s, %s: got %q unstated, want %q", settings, form, got, want)
			}
		}
		if got := parse(string(Write(job.Stated()))).Task.Resources.Unstated; got != nil {
			t.Errorf("%s: got %q unstated after printing a job of 0.7.0, want nothing", settings, got)
		}
	}
}

func TestUnstatedInJSON(t *testing.T) {
	for resources, want := range map[string]string{
		`{}`:                                "cpu memory disk pids",
		`{"cpu": 100, "memory": "128MiB"}`:  "disk pids",
		`{"cpu": 100, "unstated": ["cpu"]}`: "cpu memory disk pids",
		`{"cpu": 200, "unstated": ["cpu"]}`: "memory disk pids",
	} {
		job, err := ParseJSON([]byte(`{"name": "j", "task": {"name": "t", "driver": "exec", "config": {"command": "true"}, "resources": `+
			resources+`}}`), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(job.Task.Resources.Unstated, " "); got != want {
			t.Errorf("%s: got %q unstated, want %q", resources, got, want)
		}
	}
}

// TestStatedNetwork: a pool of pods must tell a task that needs isolation from one that has the default.
func TestStatedNetwork(t *testing.T) {
	for line, want := range map[string]bool{"": false, `network = "host"`: false, `network = "none"`: true} {
		source := []byte("job \"j\" {\ntask \"t\" {\ndriver = \"containerd\"\nconfig { image = \"i\" }\n" + line + "\n}\n}")
		for range 2 { // as written, and as printed
			job, _, err := Eval(Source{Name: "j.hcl", Data: source}, Options{})
			if err != nil || job.Task.NetworkStated != want || job.Stated().StatesNetwork() {
				t.Fatalf("%s: got %+v and %v, want NetworkStated %t", source, job, err, want)
			}
			source = Write(job)
		}
	}
}
