package jobspec

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// undecided is the failure message for a new field.
const undecided = `%s has no row in fieldDecisions (jobspec/fields_table_test.go). Decide each column, implement it, and add the row:
level:     level.OfJob; otherwise older agents ignore the field
reuse:     sheaf.TaskFacts; otherwise outputs are reused although the field has changed
templates: the walk in sheaf/start_template.go; otherwise ${param.…} stays in the field
pool key:  sandbox.PoolKey, Start.PoolKey; otherwise a kept container has the old setting
regions:   Job.ShareOf; otherwise the home and the other regions both apply the field
-print:    the reader and the writer of its block in jobspec; otherwise -print drops the field`

// TestEveryFieldHasADecision guards against a new field that one of the hand-written walks over a job silently ignores. It sets
// each field, observes what every walk does with it, and compares that with the field's row.
func TestEveryFieldHasADecision(t *testing.T) {
	unused := map[string]bool{}
	for name := range fieldDecisions {
		unused[name] = true
	}
	check := func(path string, got decision) {
		want, ok := wantDecision(path)
		delete(unused, path)
		if !ok {
			if !strings.HasPrefix(path, "Reduce.Task.") && !strings.HasPrefix(path, "Reduce.Outputs.") { // reported for the job's own
				t.Errorf(undecided, path)
			}
			return
		}
		want.reuse = want.reuse.observable()
		if got != want {
			t.Errorf("%s:\ngot  %+v\nwant %+v", path, got, want)
		}
	}
	for _, path := range leafFields(reflect.TypeFor[sheaf.Job](), "", nil) {
		check(path, observeJobField(t, path))
	}
	for _, path := range leafFields(reflect.TypeFor[driverpb.Start](), "", nil) {
		var before, after driverpb.Start
		fieldAt(&before, path)
		setSample(fieldAt(&after, path))
		check("Start."+path, decision{poolKey: before.PoolKey() != after.PoolKey()})
	}
	for name := range unused {
		t.Errorf("fieldDecisions has a row for %s, which is not a field", name)
	}
}

// wantDecision returns the row of a field. The task and the outputs of a reduce have the rows of the job's own, except that they
// apply at the home, after the partitions.
func wantDecision(path string) (decision, bool) {
	want, ok := fieldDecisions[path]
	if own, inReduce := strings.CutPrefix(path, "Reduce."); !ok && inReduce {
		want, ok = fieldDecisions[own]
		want.reuse, want.poolKey, want.regions = afterRun, false, homeOnly
	}
	return want, ok
}

// jobPair returns two jobs that differ only in one field, and the value of the field in the second.
func jobPair(path string) (before, after *sheaf.Job, value any) {
	jobs := [2]*sheaf.Job{}
	for i := range jobs {
		jobs[i] = &sheaf.Job{Name: "job", Isolation: sheaf.IsolationRun}
		for prefix, setup := range fieldSetups {
			if strings.HasPrefix(path+".", prefix+".") {
				setup(jobs[i])
			}
		}
		fieldAt(jobs[i], path) // both have the blocks around the field
	}
	field := fieldAt(jobs[1], path)
	if sample, ok := fieldSamples[strings.TrimPrefix(path, "Reduce.")]; ok {
		field.Set(reflect.ValueOf(sample))
	} else {
		setSample(field)
	}
	return jobs[0], jobs[1], field.Interface()
}

// observeJobField returns how the code treats a field of a job.
func observeJobField(t *testing.T, path string) (got decision) {
	before, after, value := jobPair(path)
	got.level, _ = level.ForJob(after)
	if sheaf.TaskKey(sheaf.TaskFacts(before, "", 1)) != sheaf.TaskKey(sheaf.TaskFacts(after, "", 1)) {
		got.reuse = inTaskKey
	}
	got.templates = isFilledIn(path)
	got.poolKey = sandbox.PoolKey(before) != sandbox.PoolKey(after)
	switch share := after.ShareOf("us", 3); {
	case reflect.DeepEqual(share, before.ShareOf("us", 3)):
		got.regions = homeOnly
	case reflect.DeepEqual(fieldAt(share, path).Interface(), value):
		got.regions = copied
	default:
		got.regions = filtered
	}

	// The jobs are not valid, so the diagnostics do not matter.
	before, after, value = jobPair(path)
	src := Write(after)
	parsed, _, _ := evaluate(Source{Name: "job.hcl", Data: src}, Options{}, 1)
	if parsed == nil {
		t.Fatalf("%s: the printed jobspec cannot be parsed:\n%s", path, src)
	}
	got.print = !slices.Equal(src, Write(before)) && reflect.DeepEqual(fieldAt(parsed[0], path).Interface(), value)
	return got
}

// isFilledIn reports whether a start replaces a reference in a field.
func isFilledIn(path string) bool {
	_, job, _ := jobPair(path)
	job.Templated = true
	reference, value := "${schedule.year}", "2001"
	field := fieldAt(job, path)
	if !setString(field, reference) {
		return false
	}
	filled := fieldAt(job.Sample(sheaf.StartTime{At: time.Date(2001, 2, 3, 0, 0, 0, 0, time.UTC)}), path).Interface()
	setString(field, value)
	return reflect.DeepEqual(filled, field.Interface())
}

// leafFields returns the paths of the exported fields below a type, such as "Task.Resources.CPU". parents has the enclosing types:
// a field of a recursive type is a leaf.
func leafFields(typ reflect.Type, path string, parents []reflect.Type) (paths []string) {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	if typ.Kind() == reflect.Struct && !slices.Contains(parents, typ) {
		for field := range typ.Fields() {
			if field.IsExported() {
				paths = append(paths, leafFields(field.Type, strings.TrimPrefix(path+"."+field.Name, "."), append(parents, typ))...)
			}
		}
	}
	if paths == nil {
		return []string{path}
	}
	return paths
}

// fieldAt returns the field at a path. It allocates the pointers on the way, and gives empty slices one element.
func fieldAt(root any, path string) reflect.Value {
	v := reflect.ValueOf(root)
	path = strings.Replace(path, "Combine.Over", "Combine.Of.Over", 1) // the outermost combination is never a leaf
	for name := range strings.SplitSeq(path, ".") {
		for v.Kind() != reflect.Struct {
			switch {
			case v.Kind() == reflect.Pointer && v.IsNil():
				v.Set(reflect.New(v.Type().Elem()))
			case v.Kind() == reflect.Pointer:
				v = v.Elem()
			case v.Len() == 0:
				v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			default:
				v = v.Index(0)
			}
		}
		v = v.FieldByName(name)
	}
	return v
}

// setString stores s in a field that holds strings, and reports whether it does.
func setString(v reflect.Value, s string) bool {
	switch v.Kind() {
	case reflect.String, reflect.Interface:
		v.Set(reflect.ValueOf(s).Convert(v.Type()))
		return true
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return setString(v.Elem(), s)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(s))
			return true
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return setString(v.Index(0), s)
	case reflect.Map:
		elem := reflect.New(v.Type().Elem()).Elem()
		ok := setString(elem, s)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("key"), elem)
		return ok
	}
	return false
}

// setSample gives a field a value that is neither zero nor a default.
func setSample(v reflect.Value) {
	switch {
	case setString(v, "sample"):
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.Pointer:
		setSample(v.Elem())
	case v.Kind() == reflect.Slice:
		setSample(v.Index(0))
	default:
		v.Set(reflect.ValueOf(7).Convert(v.Type())) // panics for a type that needs an entry in fieldSamples
	}
}
