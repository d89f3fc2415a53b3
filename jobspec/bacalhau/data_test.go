package bacalhau_test

import (
	"testing"

	"github.com/sheaf-run/agent/jobspec/bacalhau"
)

// TestSourcesAreEscaped: a directory or key with %, ? or # in its name must not turn into the URL of another one.
func TestSourcesAreEscaped(t *testing.T) {
	for source, want := range map[string]string{
		"{Type: local, Params: {SourcePath: '/a%20b/c?#1'}}":                     "file:///a%2520b/c%3F%231",
		"{Type: s3, Params: {Bucket: b, Key: 'a%20b/c?#1/'}}":                    "s3://b/a%2520b/c%3F%231/",
		"{Type: s3, Params: {Bucket: b, Key: 'a%20b/c?', VersionID: some.V-1_}}": "s3://b/a%2520b/c%3F?versionId=some.V-1_",
	} {
		job, _, err := bacalhau.Convert([]byte(task+", InputSources: [{Target: /a, Source: "+source+"}]}]"), "j")
		if err != nil {
			t.Errorf("%s: %v", source, err)
			continue
		}
		if got := job.Inputs[0].Source; got != want {
			t.Errorf("%s: got %q, want %q", source, got, want)
		}
	}
}
