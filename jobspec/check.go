package jobspec

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// Check checks a complete job from any source. The error is a [Diagnostics] whose Field is the JSON path. Its class is
// sheaf.Invalid, or sheaf.Unsupported if the job is valid but uses features of later versions. If drivers is nil, the
// driver and its config are not checked.
func Check(job *sheaf.Job, drivers map[string]sheaf.ConfigSchema) error {
	var ds Diagnostics
	for _, p := range validate(job, drivers, false) {
		ds = append(ds, Diagnostic{Problem: p})
	}
	return ds.truncate().orNil()
}

// checker collects errors. Its methods are the rules, each next to the code for its block of the grammar.
type checker struct {
	drivers          map[string]sheaf.ConfigSchema
	jobSplit         *sheaf.Split // of the job
	hasWorkspace     bool         // the job's task has one
	errs             []*sheaf.Error
	allowUnreadFiles bool       // files may have no data yet
	fileSizes        []FileSize // of the tasks so far
}

// validate returns the errors of a job, followed by its unsupported features. allowUnread permits files without data, which the
// caller of [Parse] reads.
func validate(job *sheaf.Job, drivers map[string]sheaf.ConfigSchema, allowUnread bool) []*sheaf.Error {
	c := &checker{drivers: drivers, allowUnreadFiles: allowUnread}
	sample := c.parameters(job)
	before := len(c.errs)
	c.job(sample)
	c.dropDuplicates(before)
	c.unsupportedFeatures("task", &job.Task)
	if job.Reduce != nil {
		c.unsupportedFeatures("reduce.task", &job.Reduce.Task)
	}
	c.encoding("", reflect.ValueOf(withoutRows(job)))
	if b, err := json.Marshal(withoutRowValues(job)); err != nil {
		c.fail("", "the job has no JSON form", "", "remove values that are neither strings nor numbers")
	} else if len(b) > MaxJob {
		c.fail("", fmt.Sprintf("the job is %s bytes long in its JSON form", humanize.Comma(int64(len(b)))),
			humanize.Comma(MaxJob)+" bytes",
			"move long scripts and lists into files and name these as inputs")
	}
	slices.SortStableFunc(c.errs, func(a, b *sheaf.Error) int {
		return cmp.Compare(classOrder(a.Class), classOrder(b.Class))
	})
	return c.errs
}

func classOrder(c sheaf.Class) int {
	if c == sheaf.Unsupported {
		return 1
	}
	return 0
}

// fail records an error at a JSON path.
func (c *checker) fail(path, msg, limit, hint string) {
	c.errs = append(c.errs, sheaf.Invalid.New(msg).WithField(path).WithLimit(limit).WithHint(hint))
}

// name checks a name in the sense of [sheaf.CheckName].
func (c *checker) name(path, kind, s string) {
	if err := sheaf.CheckName(kind, s); err != nil {
		c.errs = append(c.errs, withField(path, err))
	}
}

// unique checks that a list has no duplicate names.
func (c *checker) unique(path, kind string, names []string) {
	seen := map[string]bool{}
	for i, n := range names {
		if seen[n] {
			c.fail(fmt.Sprintf("%s[%d].name", path, i), fmt.Sprintf("there are two %ss named %s", kind, quoted(n)), "",
				"rename one of them")
		}
		seen[n] = true
	}
}

// oneOf checks a value of an enumeration.
func (c *checker) oneOf(path, name, value string, allowed ...string) {
	if slices.Contains(allowed, value) {
		return
	}
	hint := `write ` + formatChoices(allowed)
	if n := Nearest(value, allowed); n != "" {
		hint = "did you mean " + quoted(n) + "? " + hint
	}
	c.fail(path, fmt.Sprintf("%s is %s", name, quoted(value)), "", hint)
}

// formatChoices joins words as "a", "b" or "c".
func formatChoices(words []string) string {
	var q []string
	for _, w := range words {
		q = append(q, `"`+w+`"`)
	}
	if len(q) == 1 {
		return q[0]
	}
	return strings.Join(q[:len(q)-1], ", ") + " or " + q[len(q)-1]
}

// intValue checks that an integer is in its range.
func (c *checker) intValue(path, name string, n int) {
	if s := intRangeFor(path); int64(n) < s.min || int64(n) > s.max {
		c.fail(path, fmt.Sprintf("%s is %d", name, n), s.String(), "write a whole number from "+s.String())
	}
}

// duration checks that d is between min and max.
func (c *checker) duration(path, name string, d sheaf.Duration, min, max time.Duration) {
	if t := time.Duration(d); t < min || t > max {
		limit := formatDuration(min) + " to " + formatDuration(max)
		c.fail(path, fmt.Sprintf("%s is %s", name, formatDuration(t)), limit, "write a duration of "+limit)
	}
}

// timeout checks a timeout, if one is set.
func (c *checker) timeout(path string, d sheaf.Duration) {
	if d != 0 {
		c.duration(path, "timeout", d, time.Millisecond, MaxTimeout)
	}
}

// size checks that a size is in its range.
func (c *checker) size(path, name string, n sheaf.Size) {
	if s := sizeRangeFor(path); n < s.min || n > s.max {
		c.fail(path, fmt.Sprintf("%s is %s", name, n), s.String(), "write a size of "+s.String())
	}
}

// template checks the run-time references of a string.
func (c *checker) template(path, s string) {
	if strings.IndexByte(s, 0) >= 0 {
		c.fail(path, "the string contains a NUL character", "", "remove it: it cannot be passed to a program")
		return
	}
	_, err := sheaf.Expand(s, func(name string) (string, bool) {
		if isItemReference(name) {
			c.itemReference(path, name)
			return "", true
		}
		if name == workdir.Reference && (!c.hasWorkspace || strings.HasPrefix(path, "reduce.")) {
			c.fail(path, "${"+name+"} needs a task with a workspace", "", "use $PWD in a shell")
		}
		return "", sheaf.IsReference(name) || name == workdir.Reference || name == workdir.SlotReference
	})
	if err != nil {
		c.errs = append(c.errs, withField(path, err))
	}
}

// noNUL checks that a string has no NUL character.
func (c *checker) noNUL(path, name, s string) {
	if strings.IndexByte(s, 0) >= 0 {
		c.fail(path, name+" contains a NUL character", "", "leave it out")
	}
}

// withField adds a path to an error of package sheaf.
func withField(path string, err error) *sheaf.Error {
	var found *sheaf.Error
	if !errors.As(err, &found) {
		return sheaf.Invalid.New(err.Error()).WithField(path)
	}
	p := *found
	p.Field = path
	return &p
}

// withoutRowValues returns the job as it is stored in the log: servers store the rows of a table separately.
func withoutRowValues(job *sheaf.Job) *sheaf.Job {
	if job.Split == nil || job.Split.Rows == nil {
		return job
	}
	j, s, r := *job, *job.Split, *job.Split.Rows
	r.Values = nil
	j.Split, s.Rows = &s, &r
	return &j
}
