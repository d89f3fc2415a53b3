package shard

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// regionalJob returns a job with an input for each "MOUNT=REGION".
func regionalJob(split sheaf.Split, inputs string, outputs ...sheaf.Output) *sheaf.Job {
	job := &sheaf.Job{Split: &split, Outputs: outputs}
	for in := range strings.FieldsSeq(inputs) {
		mount, region, _ := strings.Cut(in, "=")
		job.Inputs = append(job.Inputs, sheaf.Input{Name: mount, Mount: mount, Region: region})
	}
	return job
}

func TestCheckRegions(t *testing.T) {
	top, below := sheaf.Split{Glob: "/*"}, sheaf.Split{Glob: "/*", BasePath: "/u"}
	for i, tt := range []struct {
		job  *sheaf.Job
		want string
	}{
		{regionalJob(top, "/in/a=eu /in/s="), `directory "/in"`},
		{regionalJob(top, "/in/s= /in/a=eu /in/b=us"), `directory "/in"`},
		{regionalJob(sheaf.Split{Glob: "/"}, "/a=eu /s="), `directory "/"`},
		{regionalJob(top, "/a=eu /s="), ""},
		{regionalJob(top, "/in/a= /in/s="), ""},
		{regionalJob(top, "/in/a=eu /in/b=us /s="), ""},
		{regionalJob(sheaf.Split{Glob: "/*/*"}, "/in/a=eu /in/s="), ""},
		{regionalJob(sheaf.Split{Glob: "/**"}, "/in/a=eu /in/s="), ""},
		{regionalJob(below, "/e=eu /u=us"), "none of the inputs of region eu"},
		{regionalJob(below, "/e= /u=us"), "none of the inputs without a region"},
		{regionalJob(below, "/e=us /u=us"), ""},
		{regionalJob(below, "/e=eu /u/a=eu /u/b=us"), ""},
	} {
		got := CheckRegions(tt.job)
		if (got == nil) != (tt.want == "") || got != nil && !strings.Contains(got.Msg, tt.want) {
			t.Errorf("row %d: got %v, want %q", i, got, tt.want)
		}
	}
}

// A new setting of a split needs a decision about inputs in several regions.
func TestSplitSettingsOverRegions(t *testing.T) {
	decided := map[string]bool{}
	for _, fields := range []string{
		"Glob GroupBy Partitions",              // RegionWarnings
		"Combine Rows Sweep Listed From Sheet", // rejected at submission
		"GroupAlso Comments Ties NamedBy",      // apply only to rows
		"Limit",                                // cuts the listing of each region
		"BasePath AllowEmpty",                  // ListingJob, CheckRegions
		"BatchSize MaxBytes Stable",            // limits, which still hold
		"TakesHidden NoHeader",                 // as SkipHidden and Header
		"Match GroupRest Each Records Header Separator Quotes Stdin SkipHidden SkipDotfiles", // apply to each file separately
	} {
		for name := range strings.FieldsSeq(fields) {
			decided[name] = true
		}
	}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[sheaf.Split]()) {
		if !decided[f.Name] {
			t.Errorf("got no decision about Split.%s, want it to work as in one region, or a warning or an error", f.Name)
		}
	}
}
