package sheaf

import (
	"reflect"
	"strings"
	"testing"
)

// How reuse treats a field of a job.
const (
	inFacts   = "compared in TaskFacts"
	inShards  = "decides the shards, whose fingerprints and stamps are compared"
	inTask    = "reaches the task's config, env or files when the run starts"
	inScope   = "only runs with the same value are compared"
	afterRun  = "applies after the partitions, in every run"
	placement = "decides where, when or how often a partition runs, and not its output"
)

// reuseDecisions has a decision for each field of a job. That of a struct holds for all its fields.
var reuseDecisions = map[string]string{
	"Name": inScope, "Namespace": inScope, "Region": inScope, "Type": inScope, "Reuse": inScope,
	"Count": inShards, "Split": inShards, "Inputs.Source": inShards, "Inputs.Region": placement,
	"Inputs.Name": inFacts, "Inputs.Mount": inFacts,
	"Parameters": inTask, "Templated": inTask, "ScheduledAt": inTask, "Task.Files.Template": inTask,
	"Compat": inFacts, "Outputs.Name": inFacts, "Outputs.Path": inFacts, "Failure.OnExit": inFacts,
	"Task.Driver": inFacts, "Task.Config": inFacts, "Task.Env": inFacts, "Task.Secrets": inFacts, "Task.Network": inFacts,
	"Task.Files.Path": inFacts, "Task.Files.Data": inFacts, "Task.Files.Executable": inFacts,
	"Outputs.Merge": afterRun, "Outputs.OnConflict": afterRun, "Outputs.Header": afterRun,
	"Reduce": afterRun, "Publish": afterRun, "Keep": afterRun,
	"Notify": afterRun, "Meta": afterRun, "Task.Name": afterRun, "Failure.Tolerate": afterRun, "Failure.KeepOutput": afterRun,
	"Datacenters": placement, "Priority": placement, "Timeout": placement, "Isolation": placement,
	"Backups": placement, "After": placement,
	"Parallelism": placement, "Retry": placement, "Failure.StopAfter": placement, "Constraints": placement, "Affinities": placement,
	"Multiregion": placement, "Periodic": placement, "Trigger": placement,
	"Task.Timeout": placement, "Task.KillSignal": placement, "Task.KillTimeout": placement, "Task.Resources": placement,
}

// TestEveryFieldHasReuseDecision: a change of a field changes the task's key if, and only if, its decision says so.
func TestEveryFieldHasReuseDecision(t *testing.T) {
	key := func(changed string) (key [32]byte, fields []string) {
		var job Job
		populate(reflect.ValueOf(&job).Elem(), "", changed, &fields)
		return TaskKey(TaskFacts(&job, "", 1)), fields
	}
	base, fields := key("")
	for _, field := range fields {
		decision := ""
		for name, d := range reuseDecisions {
			if field == name || strings.HasPrefix(field, name+".") {
				decision = d
			}
		}
		changed, _ := key(field)
		switch got, want := changed != base, decision == inFacts; {
		case decision == "":
			t.Errorf("%s has no decision: if it can change a partition's output, add it to TaskFacts", field)
		case got != want:
			t.Errorf("%s (%s) changes the key: got %v, want %v", field, decision, got, want)
		}
	}
}

// populate sets every field below v, with another value for the one named changed, and lists their names.
func populate(v reflect.Value, name, changed string, fields *[]string) {
	text, number := ActionIgnore, 1 // only this action is a fact
	if name == changed {
		text, number = "other", 2
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem(), name, changed, fields)
		return
	case reflect.Slice:
		if strings.Count(name, ".") < 4 { // combinations nest
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			populate(v.Index(0), name, changed, fields)
		}
		return
	case reflect.Struct:
		before := len(*fields)
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				populate(v.Field(i), strings.TrimPrefix(name+"."+f.Name, "."), changed, fields)
			}
		}
		if len(*fields) > before {
			return
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf(text), reflect.Zero(v.Type().Elem()))
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		v.SetBool(name == changed)
	default:
		v.Set(reflect.ValueOf(number).Convert(v.Type()))
	}
	*fields = append(*fields, name)
}
