package jobspec

import (
	"encoding/json"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestParametersInJSON: a program that sends a job with values expects them in each text, but the job of a run that is sent
// again has them already, and a value that looks like a reference stays text.
func TestParametersInJSON(t *testing.T) {
	job, err := ParseJSON(
		[]byte(
			`{"name":"j","parameters":[{"name":"x","value":"${param.x}"}],"meta":{"m":"<${param.x}>"},"task":{"name":"t",`+
				`"driver":"exec","config":{"command":"true"}}}`),
		drivers)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		run, err := job.Fill(sheaf.StartTime{At: sampleStart})
		if err != nil || run.Meta["m"] != "<${param.x}>" || run.Task.Env["SHEAF_PARAM_X"] != "$${param.x}" {
			t.Fatalf("got job %+v, %v, want the reference filled in once", run, err)
		}
		b, err := json.Marshal(run)
		if err != nil {
			t.Fatal(err)
		}
		if job, err = ParseJSON(b, drivers); err != nil || job.Templated {
			t.Fatalf("parsing the run's job: got %+v, %v, want a job that is not templated", job, err)
		}
	}
}
