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

func TestRegionWarnings(t *testing.T) {
	files := sheaf.Split{Glob: "/*/*"}
	union := sheaf.Output{Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictError}
	local := []sheaf.Input{{Name: "model", Source: "file:///model", Mount: "/model"}}
	for i, tt := range []struct {
		job  *sheaf.Job
		want string
	}{
		{&sheaf.Job{Count: 2, Inputs: local, Multiregion: &sheaf.Multiregion{}}, "copies are not compared"},
		{&sheaf.Job{Split: &files, Inputs: local, Multiregion: &sheaf.Multiregion{}}, "only by size and time"},
		{&sheaf.Job{Count: 2, Inputs: local}, ""},
		{regionalJob(files, "/a=eu /b=us"), ""},
		{regionalJob(files, "/b=eu /a=eu /c=us"), ""},
		{regionalJob(sheaf.Split{Glob: "/*/*", GroupBy: "(.)$", Partitions: 1}, "/b=us /a=us"), ""},
		{regionalJob(sheaf.Split{Glob: "/*/*", GroupBy: "(.)$"}, "/a=eu /b=us"), "group_by"},
		{regionalJob(sheaf.Split{Glob: "/*/*", Partitions: 2}, "/a= /b=us"), "up to 4 partitions"},
		{regionalJob(sheaf.Split{Glob: "/*"}, "/a=eu /b=us"), ""},
		{regionalJob(sheaf.Split{Glob: "/*"}, "/in/a=eu /in/b=us"), `directory "/in"`},
		{regionalJob(sheaf.Split{Glob: "/"}, "/a=eu /b=us"), `directory "/"`},
		{regionalJob(files, "/b=eu /a=us"), "ordered by region"},
		{regionalJob(files, "/a=eu /a-b=us"), "ordered by region"},
		{regionalJob(files, "/a=eu /b=us /c=eu"), "ordered by region"},
		{regionalJob(files, "/b=eu /a=us", union), ""},
		{regionalJob(files, "/b=eu /a=us", union, sheaf.Output{Merge: sheaf.MergeConcat}), "ordered by region"},
		{regionalJob(files, "/b=eu /a=us", sheaf.Output{Merge: sheaf.MergeUnion, OnConflict: sheaf.ConflictLast}), "ordered by region"},
	} {
		got := RegionWarnings(tt.job)
		if tt.want == "" && got != nil || tt.want != "" && (len(got) != 1 || !strings.Contains(got[0], tt.want)) {
			t.Errorf("row %d: got warnings %q, want %q", i, got, tt.want)
		}
	}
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
		"Glob GroupBy Partitions",   // RegionWarnings
		"Combine Rows Sweep",        // rejected at submission
		"BasePath AllowEmpty",       // ListingJob, CheckRegions
		"BatchSize MaxBytes Stable", // limits, which still hold
		"Match GroupRest Each Records Header Separator Quotes Stdin", // apply to each file separately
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
