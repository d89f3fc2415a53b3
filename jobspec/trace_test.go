package jobspec

import (
	"bytes"
	"testing"
)

// TestTraceRoundTrip: only trace = false reaches the job, because older servers do not know the field.
func TestTraceRoundTrip(t *testing.T) {
	for argument, untraced := range map[string]bool{"": false, "trace = true": false, "trace = false": true} {
		src := []byte("job \"j\" {\nshell = \"true\"\ntask \"t\" {\n" + argument + "\n}\n}\n")
		for range 2 {
			job, _, err := Eval(Source{Name: "j.hcl", Data: src}, Options{})
			if err != nil {
				t.Fatal(err)
			}
			if job.Task.IsTraced() == untraced || (job.Task.Trace != nil) != untraced {
				t.Errorf("got traced: %t and the field %v from\n%s\nwant it off: %t", job.Task.IsTraced(), job.Task.Trace, src, untraced)
			}
			if src = Write(job); bytes.Contains(src, []byte("trace")) != untraced {
				t.Errorf("%q: got\n%s\nwant the argument: %t", argument, src, untraced)
			}
		}
	}
}
