package jobspec

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// jsonReader decodes the JSON form of a job. Unlike encoding/json it rejects unknown keys, duplicate keys and keys that differ in
// case, reports all errors, and records the position of each value.
type jsonReader struct {
	file        string
	src         []byte
	positions   map[string][2]int // JSON path to the byte range of its value
	failedPaths map[string]bool
	diags       Diagnostics
}

// decodeFile reads a job file in JSON: a job, or a run with its job as `agent job inspect` prints it.
func decodeFile(src Source, drivers map[string]sheaf.ConfigSchema) (*sheaf.Job, Diagnostics) {
	if p, _ := checkJSONSyntax(src.Data); p == nil && valueOffset(src.Data, "task") < 0 {
		if offset := valueOffset(src.Data, "job"); offset >= 0 && src.Data[offset] == '{' {
			return decodeJSONAt(src, offset, drivers)
		}
	}
	return decodeJSON(src, drivers)
}

// decodeJSON reads, completes and checks a job.
func decodeJSON(src Source, drivers map[string]sheaf.ConfigSchema) (*sheaf.Job, Diagnostics) {
	return decodeJSONAt(src, 0, drivers)
}

// decodeJSONAt is like decodeJSON, for a job that begins at an offset of src.
func decodeJSONAt(src Source, start int, drivers map[string]sheaf.ConfigSchema) (*sheaf.Job, Diagnostics) {
	r := &jsonReader{file: src.Name, src: src.Data, positions: map[string][2]int{}, failedPaths: map[string]bool{}}
	if p, offset := checkJSONSyntax(src.Data); p != nil {
		return nil, Diagnostics{diagnosticAt(src.Name, src.Data, offset, offset+1, p)}
	}
	job := &sheaf.Job{}
	r.value(newJSONScanner(src.Data, start), "", reflect.ValueOf(job).Elem())
	d := &decoder{file: src.Name, dir: src.Dir, home: src.Home, schemas: drivers, failedPaths: r.failedPaths}
	for _, p := range explicitZeroErrors(job, r.isSet) {
		if !d.hasError(p.Field) {
			r.report(p.Field, p)
		}
	}
	if !r.isSet("templated") && needsStartValues(job) {
		job.Templated = true
	}
	applyDefaults(job, r.isSet)
	for i := range job.Affinities { // 0 is a valid weight, so [Defaults] cannot do this
		setDefault(r.isSet, fmt.Sprintf("affinities[%d].weight", i), &job.Affinities[i].Weight, defaultWeight)
	}
	d.resolve(job, false)
	for _, x := range d.diags {
		r.report(x.Problem.Field, x.Problem)
	}
	d.failedPaths = maps.Clone(r.failedPaths)
	for _, p := range validate(job, drivers, src.Dir != "" || src.HasFiles) {
		if !d.hasError(p.Field) {
			r.report(p.Field, p)
		}
	}
	slices.SortStableFunc(r.diags, comparePositions)
	if len(r.diags) > 0 {
		return nil, r.diags.truncate()
	}
	return job, nil
}

// needsStartValues reports whether a job waits for the values of a start. The job of a run has them already.
func needsStartValues(j *sheaf.Job) bool {
	return j.Stands() || slices.ContainsFunc(j.Parameters, func(p sheaf.JobParameter) bool { return p.SetBy == "" })
}

func (r *jsonReader) isSet(path string) bool { _, ok := r.positions[path]; return ok }

// report records an error at the value of path, or at the closest value around it.
func (r *jsonReader) report(path string, p *sheaf.Error) {
	p.Field = path
	field := path
	for field != "" {
		if _, ok := r.positions[field]; ok {
			break
		}
		field = parentPath(field)
	}
	span := r.positions[field]
	if field == "" {
		span = [2]int{0, 1}
	}
	r.failedPaths[path] = true
	if r.file == "" {
		r.diags = append(r.diags, Diagnostic{Problem: p})
		return
	}
	r.diags = append(r.diags, diagnosticAt(r.file, r.src, span[0], span[1], p))
}

var (
	jsonUnmarshaler = reflect.TypeFor[json.Unmarshaler]()
	textUnmarshaler = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// value decodes the value at the scanner's position into v.
func (r *jsonReader) value(s *jsonScanner, path string, v reflect.Value) {
	start, first := s.start(), s.PeekKind()
	r.positions[path] = [2]int{start, start + 1}
	defer func() { r.positions[path] = [2]int{start, s.end()} }()
	if first == 'n' && (v.Kind() == reflect.Pointer || v.Kind() == reflect.Slice || v.Kind() == reflect.Map ||
		v.Kind() == reflect.Interface) {
		s.value()
		return
	}
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	custom := reflect.PointerTo(v.Type()).Implements(jsonUnmarshaler) || reflect.PointerTo(v.Type()).Implements(textUnmarshaler)
	switch v.Addr().Interface().(type) {
	case *sheaf.Input, *sheaf.Output, *sheaf.Split, *sheaf.Task: // their methods only note what [markStatedZeros] does
		custom = false
	}
	switch {
	case custom:
		r.leaf(s, path, v)
	case v.Kind() == reflect.Struct && first == '{':
		fields := jsonFields(v)
		r.object(s, path, func(key, path string) {
			f, ok := fields[key]
			if !ok {
				start := s.start()
				s.value()
				r.positions[path] = [2]int{start, s.end()}
				r.report(path, sheaf.Invalid.New(sheaf.MsgUnknownKey+quoted(key)).
					WithHint(didYouMean(key, slices.Collect(maps.Keys(fields)))))
				return
			}
			r.value(s, path, f)
		})
	case v.Kind() == reflect.Map && first == '{':
		m := reflect.MakeMap(v.Type())
		r.object(s, path, func(key, path string) {
			item := reflect.New(v.Type().Elem()).Elem()
			r.value(s, path, item)
			m.SetMapIndex(reflect.ValueOf(key), item)
		})
		v.Set(m)
	case v.Kind() == reflect.Slice && first == '[':
		list := reflect.MakeSlice(v.Type(), 0, 0)
		r.array(s, path, func(path string) {
			item := reflect.New(v.Type().Elem()).Elem()
			r.value(s, path, item)
			list = reflect.Append(list, item)
		})
		v.Set(list)
	case v.Kind() == reflect.Interface && first == '{':
		m := map[string]any{}
		r.object(s, path, func(key, path string) {
			var item any
			r.value(s, path, reflect.ValueOf(&item).Elem())
			m[key] = item
		})
		v.Set(reflect.ValueOf(m))
	case v.Kind() == reflect.Interface && first == '[':
		list := []any{}
		r.array(s, path, func(path string) {
			var item any
			r.value(s, path, reflect.ValueOf(&item).Elem())
			list = append(list, item)
		})
		v.Set(reflect.ValueOf(list))
	default:
		r.leaf(s, path, v)
	}
}

// object reads an object's keys; read must read or skip each value.
func (r *jsonReader) object(s *jsonScanner, path string, read func(key, path string)) {
	seen := map[string]bool{}
	s.token()
	for s.PeekKind() != '}' {
		start := s.start()
		key := s.token()
		keyRange := [2]int{start, s.end()}
		field := key
		if path != "" {
			field = path + "." + key
		}
		if seen[key] {
			s.value()
			r.positions[field] = keyRange
			r.report(field, sheaf.Invalid.Errorf("key %s is given twice", quoted(key)).WithHint("give it once"))
			continue
		}
		seen[key] = true
		read(key, field)
	}
	s.token()
}

func (r *jsonReader) array(s *jsonScanner, path string, read func(path string)) {
	s.token()
	for n := 0; s.PeekKind() != ']'; n++ {
		read(fmt.Sprintf("%s[%d]", path, n))
	}
	s.token()
}

// jsonFields returns the fields of a struct by JSON key, including those of embedded structs.
func jsonFields(v reflect.Value) map[string]reflect.Value {
	fields := map[string]reflect.Value{}
	for i := range v.NumField() {
		f := v.Type().Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			for k, x := range jsonFields(v.Field(i)) {
				fields[k] = x
			}
		case name != "" && name != "-":
			fields[name] = v.Field(i)
		}
	}
	return fields
}
