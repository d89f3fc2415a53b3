package jobspec_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

func TestShareFilters(t *testing.T) {
	ignore := sheaf.ExitPolicy{Codes: []int{1}, Action: sheaf.ActionIgnore}
	job := sheaf.Job{
		Inputs:  []sheaf.Input{{Name: "all"}, {Name: "eu", Region: "eu"}, {Name: "us", Region: "us"}},
		Failure: sheaf.Failure{OnExit: []sheaf.ExitPolicy{ignore, {Codes: []int{2}, Action: sheaf.ActionFailJob}}},
	}
	share := job.ShareOf("us", 3)
	if want := []sheaf.Input{{Name: "all"}, {Name: "us"}}; !reflect.DeepEqual(share.Inputs, want) {
		t.Errorf("got inputs %+v, want %+v", share.Inputs, want)
	}
	if want := []sheaf.ExitPolicy{ignore}; !reflect.DeepEqual(share.Failure.OnExit, want) {
		t.Errorf("got on_exit %+v, want %+v", share.Failure.OnExit, want)
	}
	if share.Count != 3 {
		t.Errorf("got count %d, want 3", share.Count)
	}
}

// TestRejectedOverRegions has the settings that docs/regions.md lists as rejected.
func TestRejectedOverRegions(t *testing.T) {
	input := func(name, source, region string) sheaf.Input {
		return sheaf.Input{Name: name, Source: source, Mount: "/" + name, Region: region}
	}
	for want, change := range map[string]func(*sheaf.Job){
		"runs in one region":        func(j *sheaf.Job) { j.Type, j.Count = sheaf.JobOps, 0 },
		"of a job with count reads": func(j *sheaf.Job) { j.Inputs = []sheaf.Input{input("a", "s3://b/a", "eu")} },
		"and the job has a split":   func(j *sheaf.Job) { j.Split, j.Multiregion.Regions[0].Count = &sheaf.Split{Glob: "/*"}, 1 },
		"belong to the home": func(j *sheaf.Job) {
			j.Split, j.Inputs = &sheaf.Split{Glob: "/*"}, []sheaf.Input{input("a", "job://x/out", "us")}
		},
		"broadcast": func(j *sheaf.Job) {
			j.Split, j.Inputs = &sheaf.Split{Glob: "/*"}, []sheaf.Input{input("a", "s3://b/a", ""), input("b", "s3://b/b", "us")}
			j.Inputs[1].Broadcast = true
		},
		"inputs of different regions": func(j *sheaf.Job) {
			j.Split, j.Inputs = &sheaf.Split{Combine: &sheaf.Combine{}},
				[]sheaf.Input{input("a", "s3://b/a", "eu"), input("b", "s3://b/b", "us")}
		},
	} {
		job := &sheaf.Job{
			Name: "j", Task: sheaf.Task{Name: "t", Driver: "mock"},
			Multiregion: &sheaf.Multiregion{Regions: []sheaf.RegionCount{{Name: "eu"}, {Name: "us"}}},
		}
		jobspec.Defaults(job)
		change(job)
		if err := jobspec.Check(job, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
