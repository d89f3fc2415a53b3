package jobspec_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// inShare says what becomes of a job's field in the regions that run shares of it.
type inShare int

const (
	copied   inShare = iota + 1 // the share has the same value
	atHome                      // the home applies it, and a share must not
	byParts                     // its fields have decisions of their own
	filtered                    // the share gets some of its elements; see TestShareFilters
)

// shareDecisions has a decision for every field of a job.
var shareDecisions = map[string]inShare{
	"Name": copied, "Type": copied, "Region": copied, "Namespace": copied, "Datacenters": copied, "Priority": copied, "Count": copied,
	"Isolation": copied, "Backups": copied, "Meta": copied, "Compat": copied, "Split": copied, "Task": copied, "Outputs": copied,
	"Constraints": copied, "Affinities": copied, "Parameters": copied, "Templated": copied, "ScheduledAt": copied,

	"Timeout": atHome, "Reuse": atHome, "After": atHome, "Parallelism": atHome, "Publish": atHome, "Reduce": atHome,
	"Multiregion": atHome, "Periodic": atHome, "Trigger": atHome, "Keep": atHome, "Notify": atHome,

	"Inputs": filtered,

	"Retry": byParts, "Retry.Attempts": atHome, "Retry.Delay": copied, "Retry.Backoff": copied, "Retry.MaxDelay": copied,
	"Retry.OtherNode": copied,

	"Failure": byParts, "Failure.Tolerate": atHome, "Failure.StopAfter": atHome, "Failure.OnExit": filtered, "Failure.KeepOutput": copied,
}

// setAll gives v, and everything in it down to a depth, a value that is not zero.
func setAll(v reflect.Value, depth int) {
	if depth == 0 {
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setAll(v.Elem(), depth-1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setAll(v.Index(0), depth-1)
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				setAll(v.Field(i), depth-1)
			}
		}
	default:
		if v.CanInt() {
			v.SetInt(7)
		}
	}
}

// A share dropped failure.keep_output, so failed outputs in other regions were silently not kept.
func TestEveryFieldHasADecisionForShares(t *testing.T) {
	var job sheaf.Job
	setAll(reflect.ValueOf(&job).Elem(), 6)
	var compare func(prefix string, home, share reflect.Value)
	compare = func(prefix string, home, share reflect.Value) {
		for i := range home.NumField() {
			name := prefix + home.Type().Field(i).Name
			want, got := home.Field(i).Interface(), share.Field(i).Interface()
			switch shareDecisions[name] {
			case copied:
				if !reflect.DeepEqual(got, want) {
					t.Errorf("%s: got %+v in the share, want %+v", name, got, want)
				}
			case atHome:
				if reflect.DeepEqual(got, want) {
					t.Errorf("%s: got %+v in the share, want only the home to apply it", name, got)
				}
			case byParts:
				compare(name+".", home.Field(i), share.Field(i))
			case filtered:
			default:
				t.Errorf("%s: got no decision, want one in Job.ShareOf and in shareDecisions", name)
			}
		}
	}
	compare("", reflect.ValueOf(job), reflect.ValueOf(*job.ShareOf("us", 3)))
}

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
		"reuse does not work":       func(j *sheaf.Job) { j.Reuse = true },
		"cannot read the result":    func(j *sheaf.Job) { j.Inputs = []sheaf.Input{input("a", "job://x/out", "")} },
		"runs in one region":        func(j *sheaf.Job) { j.Type, j.Count = sheaf.JobOps, 0 },
		"of a job with count reads": func(j *sheaf.Job) { j.Inputs = []sheaf.Input{input("a", "s3://b/a", "eu")} },
		"and the job has a split":   func(j *sheaf.Job) { j.Split, j.Multiregion.Regions[0].Count = &sheaf.Split{Glob: "/*"}, 1 },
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
