package sheaf

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// MaxParameterValue is the maximum length of a parameter's value in bytes. A value is copied into every string that refers to
	// it, and longer data belongs in an input.
	MaxParameterValue = 4 << 10
	// maxSubstitutedBytes limits how many bytes of values a start fills into a job, which has to fit in a log entry of 1 MiB.
	maxSubstitutedBytes = 1 << 20
)

// ScheduledAtVariable is the variable that holds the time for which its run was started.
const ScheduledAtVariable = "SHEAF_SCHEDULED_AT"

// StartTime is the time of a start, in the time zone of the job.
type StartTime struct {
	At       time.Time
	Previous time.Time // the scheduled time before At; zero for a job without a schedule
	Region   string    // the name of the region that starts the job
}

// scheduleValues has the values of ${schedule.…}.
var scheduleValues = []struct {
	name  string
	value func(s StartTime) time.Time
	form  func(t time.Time) string
}{
	{"schedule.time", StartTime.current, FormatScheduled},
	{"schedule.date", StartTime.current, formatter(time.DateOnly)},
	{"schedule.year", StartTime.current, formatter("2006")},
	{"schedule.month", StartTime.current, formatter("01")},
	{"schedule.day", StartTime.current, formatter("02")},
	{"schedule.hour", StartTime.current, formatter("15")},
	{"schedule.previous", StartTime.previous, FormatScheduled},
	{"schedule.previous_date", StartTime.previous, formatter(time.DateOnly)},
}

func (s StartTime) current() time.Time  { return s.At }
func (s StartTime) previous() time.Time { return s.Previous }

func formatter(l string) func(time.Time) string {
	return func(t time.Time) string { return t.Format(l) }
}

// FormatScheduled returns a scheduled time as tasks get it.
func FormatScheduled(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// ScheduleReferences returns the names of all ${schedule.…}.
func ScheduleReferences() []string {
	var names []string
	for _, v := range scheduleValues {
		names = append(names, v.name)
	}
	return names
}

// SetParameters returns the job with the values of a start.
func (j *Job) SetParameters(values map[string]string) (*Job, error) {
	out := *j
	out.Parameters = slices.Clone(j.Parameters)
	for name, value := range values {
		i := slices.IndexFunc(out.Parameters, func(p JobParameter) bool { return p.Name == name })
		if i < 0 {
			return nil, Invalid.Errorf("job %q has no parameter %q", j.Name, name).WithField("params").WithHint(j.parameterHint())
		}
		out.Parameters[i].Value = &value
	}
	return &out, nil
}

// SetParametersOfAll is [Job.SetParameters] for the jobs of a file. Each gets the values that it declares, and one must declare each.
func SetParametersOfAll(jobs []*Job, values map[string]string) (filled []*Job, err error) {
	unused := maps.Clone(values)
	for i, j := range jobs {
		own := map[string]string{}
		for _, p := range j.Parameters {
			if value, isSet := values[p.Name]; isSet {
				own[p.Name] = value
				delete(unused, p.Name)
			}
		}
		if i == len(jobs)-1 {
			maps.Copy(own, unused)
		}
		if j, err = j.SetParameters(own); err != nil {
			return nil, err
		}
		filled = append(filled, j)
	}
	return filled, nil
}

// MissingParameters returns an error that lists the parameters that a start must still set, or nil.
func (j *Job) MissingParameters() error {
	var missing, sets []string
	for _, p := range j.Parameters {
		if p.Value == nil && p.Default == nil && p.From == "" {
			missing, sets = append(missing, p.Name), append(sets, "-param "+p.Name+"=VALUE")
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return Invalid.Errorf("job %q needs values for its parameters: %s", j.Name, strings.Join(missing, ", ")).WithField("parameters").
		WithHint("add " + strings.Join(sets, " "))
}

// parameterHint lists the parameters for a hint.
func (j *Job) parameterHint() string {
	if len(j.Parameters) == 0 {
		return "it has no parameters"
	}
	var names []string
	for _, p := range j.Parameters {
		names = append(names, p.Name)
	}
	return "its parameters: " + strings.Join(names, ", ")
}

// Fill returns the job of a run that starts at a time: each ${param.…} and ${schedule.…} is replaced by its value, which is
// always a literal. Tasks also get the parameters as variables. With reuse, the task of the partitions does not get those that
// only other parts of the job use, because partitions would otherwise run again for each new value.
func (j *Job) Fill(start StartTime) (*Job, error) {
	if !j.Templated && len(j.Parameters) == 0 {
		return j, nil
	}
	f := &substituter{job: j, start: start, values: map[string]string{}}
	return f.run()
}

// Sample is like [Job.Fill], but uses sample values where a parameter has none, and ignores errors. The rules for jobs
// check it.
func (j *Job) Sample(start StartTime) *Job {
	f := &substituter{job: j, start: start, values: map[string]string{}, sample: true}
	out, _ := f.run()
	return out
}

func (f *substituter) run() (*Job, error) {
	j, start := f.job, f.start
	parameters, err := f.parameters()
	if err != nil {
		return nil, err
	}
	out := j.mapStrings(f.substitute)
	if f.err != nil {
		return nil, f.err
	}
	out.Parameters, out.Templated = parameters, false
	if f.usedSchedule {
		t := start.At.UTC()
		out.ScheduledAt = &t
	}
	for _, p := range parameters {
		out.AddVariable(j, ParameterVariable(p.Name), *p.Value)
		if j.Reuse && !j.usesParameter(p.Name) { // no string refers to it, so a program must read it
			out.Task.addVariable(ParameterVariable(p.Name), *p.Value)
		}
	}
	clearTemplateFlags(&out.Task)
	if out.Reduce != nil {
		clearTemplateFlags(&out.Reduce.Task)
	}
	return out, nil
}

func clearTemplateFlags(t *Task) {
	for i := range t.Files { // a copy of mapStrings
		t.Files[i].Template = false
	}
}

// AddVariable adds a variable to the tasks of a run's job, unless they set it themselves. With reuse, the task of the
// partitions gets it only if it names the variable. unfilled is the job without the values of the start.
func (j *Job) AddVariable(unfilled *Job, name, value string) {
	if !j.Reuse || unfilled.Task.Mentions(name) {
		j.Task.addVariable(name, value)
	}
	if j.Reduce != nil {
		r := *j.Reduce
		r.Task.addVariable(name, value)
		j.Reduce = &r
	}
}

// addVariable sets a variable in a copy of the task's env, unless the task sets it itself.
func (t *Task) addVariable(name, value string) {
	if _, set := t.Env[name]; set {
		return
	}
	env := map[string]string{name: EscapeTemplate(value)}
	for k, v := range t.Env {
		env[k] = v
	}
	t.Env = env
}

// WithheldParameters returns the variables of the parameters that [Job.Fill] does not give to the task of the partitions.
func (j *Job) WithheldParameters() (variables []string) {
	for _, p := range j.Parameters {
		if v := ParameterVariable(p.Name); j.Reuse && !j.Task.Mentions(v) && j.usesParameter(p.Name) {
			variables = append(variables, v)
		}
	}
	return variables
}

// usesParameter reports whether a text of the job refers to a parameter, or its reduce mentions the parameter's variable.
func (j *Job) usesParameter(name string) bool {
	return slices.ContainsFunc(j.StartReferences(), func(r StartReference) bool { return r.Name == ParameterReference(name) }) ||
		j.Reduce != nil && j.Reduce.Task.Mentions(ParameterVariable(name))
}

// Mentions reports whether the task's config, variables or files contain a word.
func (t *Task) Mentions(word string) (found bool) {
	t.EachText(func(s string) { found = found || strings.Contains(s, word) })
	return found
}

// EachText calls visit for the strings of a task, and for the content of its files.
func (t *Task) EachText(visit func(string)) {
	task := *t
	task.Files = slices.Clone(t.Files)
	for i := range task.Files {
		task.Files[i].Template = true // mapStrings skips other files
	}
	task.mapStrings("", func(_ string, _ stringKind, s string) string {
		visit(s)
		return s
	})
}

// sampleValue is a value that is valid in every text.
const sampleValue = "value"

// substituter fills in the values of a start.
type substituter struct {
	job          *Job
	start        StartTime
	values       map[string]string // of the parameters, by reference
	usedSchedule bool              // a value of the schedule was used
	size         int
	sample       bool  // use sampleValue for unknown values
	err          error // the first one
}

func (f *substituter) fail(path, msg, hint string) {
	if f.err == nil && !f.sample {
		f.err = Invalid.New(msg).WithField(path).WithHint(hint)
	}
}

// parameters returns the parameters with their values, and remembers them.
func (f *substituter) parameters() ([]JobParameter, error) {
	list := slices.Clone(f.job.Parameters)
	if err := f.job.MissingParameters(); err != nil && !f.sample {
		return nil, err
	}
	for i := range list {
		p := &list[i]
		if p.SetBy == "" {
			p.SetBy = SetByStart
		}
		switch {
		case p.Value != nil:
		case p.Default == nil:
			value := sampleValue
			p.Value = &value
		default:
			value := f.expand(fmt.Sprintf("parameters[%d].default", i), plainString, *p.Default)
			p.Value, p.SetBy = &value, SetByDefault
		}
		if reason := WrongParameterValue(*p.Value); reason != "" {
			f.fail(fmt.Sprintf("parameters[%d].value", i), fmt.Sprintf("the value of parameter %q %s", p.Name, reason), "")
		}
		f.values[ParameterReference(p.Name)] = *p.Value
	}
	return list, f.err
}

// WrongParameterValue explains why a string cannot be the value of a parameter, or returns "".
func WrongParameterValue(value string) string {
	switch {
	case len(value) > MaxParameterValue:
		return fmt.Sprintf("has %d bytes, and at most %d are allowed", len(value), MaxParameterValue)
	case strings.IndexByte(value, 0) >= 0:
		return "contains a NUL character"
	case !utf8.ValidString(value):
		return "is not valid UTF-8"
	}
	return ""
}

// lookup returns the value for a reference in the text at a path.
func (f *substituter) lookup(path, name string) string {
	value, ok := f.values[name]
	if name == RegionReference {
		value, ok = cmp.Or(f.start.Region, sampleValue), true
	}
	for _, v := range scheduleValues {
		if v.name != name {
			continue
		}
		t := v.value(f.start)
		if t.IsZero() {
			f.fail(path, fmt.Sprintf("${%s} needs a schedule, and the job has none", name), "add a periodic block, or use ${schedule.time}")
			return ""
		}
		value, ok, f.usedSchedule = v.form(t), true, true
	}
	if !ok {
		known := ScheduleReferences()
		for _, p := range f.job.Parameters {
			known = append(known, ParameterReference(p.Name))
		}
		f.fail(path, fmt.Sprintf("unknown reference ${%s}", name), "known: "+strings.Join(known, ", "))
	}
	if !ok && f.sample {
		value = sampleValue
	}
	f.size += len(value)
	if f.size > maxSubstitutedBytes {
		f.fail(path, "the values of the parameters make the job too large", "name long values once, in a variable of the task")
		return ""
	}
	return value
}

// substitute is a [stringMapper].
func (f *substituter) substitute(path string, kind stringKind, s string) string {
	if indexStartReference(s) < 0 || f.err != nil {
		return s
	}
	if kind == taskString {
		return f.expandTaskTemplate(path, s)
	}
	return f.expand(path, kind, s)
}

// expand fills in a string outside the tasks, or a file.
func (f *substituter) expand(path string, kind stringKind, s string) string {
	var b strings.Builder
	for {
		literal, name, rest := CutStartReference(s)
		b.WriteString(literal)
		if name == "" {
			break
		}
		value := f.lookup(path, name)
		if kind == urlString || kind == globString {
			switch {
			case value == "":
				f.fail(path, fmt.Sprintf("the value of ${%s} is empty, so that other files would be meant", name), "set a value")
			case value[0] == '/' || strings.Contains(value, "//"):
				f.fail(path, fmt.Sprintf("the value %q of ${%s} is not a relative path", value, name),
					"set a name, or names with single slashes between them")
			}
			value = escapeValue(kind, value)
		}
		b.WriteString(value)
		s = rest
	}
	if (kind == urlString || kind == globString) && hasDotSegment(b.String()) {
		f.fail(path, fmt.Sprintf("%q leads out of the folder that the job names", b.String()), "set a value without . and .. as names")
	}
	return b.String()
}

// hasDotSegment reports whether a name in a path or URL is "." or "..".
func hasDotSegment(s string) bool {
	return slices.ContainsFunc(strings.Split(s, "/"), func(name string) bool { return name == "." || name == ".." })
}

// escapeValue escapes a value for a URL or glob. A slash still separates names.
func escapeValue(kind stringKind, value string) string {
	var b strings.Builder
	for i := range len(value) {
		c := value[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '/', c == '_', c == '.', c == '-' && kind == urlString,
			c >= utf8.RuneSelf && kind == globString:
			b.WriteByte(c)
		case kind == urlString:
			fmt.Fprintf(&b, "%%%02X", c)
		default:
			b.WriteByte('\\')
			b.WriteByte(c)
		}
	}
	return b.String()
}

// expandTaskTemplate fills in a string of a task. It keeps the other references, which are expanded when the task runs.
func (f *substituter) expandTaskTemplate(path, s string) string {
	var out, pending strings.Builder // pending is escaped as a whole, because a "$" and a "{" of adjacent parts would form a "${"
	for {
		literal, name, rest, found := CutReference(s)
		pending.WriteString(literal)
		switch {
		case !found && rest != "":
			err := unclosedReference(rest)
			f.fail(path, err.Msg, err.Hint)
			return s
		case !found:
			return out.String() + EscapeTemplate(pending.String())
		case IsStartReference(name):
			pending.WriteString(f.lookup(path, name))
		default:
			if strings.HasSuffix(pending.String(), "$") {
				f.fail(path, fmt.Sprintf("a value ends in $ directly before ${%s}", name), "put something between them")
			}
			out.WriteString(EscapeTemplate(pending.String()) + "${" + name + "}")
			pending.Reset()
		}
		s = rest
	}
}
