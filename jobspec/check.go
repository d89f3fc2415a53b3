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

	"github.com/sheaf-run/agent/sheaf"
)

// Check checks a complete job from any source. The error is a [Diagnostics] whose Field is the JSON path. Its class is
// sheaf.Invalid, or sheaf.Unsupported if the job is valid but uses features of later versions. If drivers is nil, the
// driver and its config are not checked.
func Check(job *sheaf.Job, drivers map[string]sheaf.ConfigSchema) error {
	var ds Diagnostics
	for _, p := range problems(job, drivers, false) {
		ds = append(ds, Diagnostic{Problem: p})
	}
	return ds.cut().orNil()
}

// checker collects mistakes. Its methods are the rules, each next to the code for its block of the grammar.
type checker struct {
	drivers map[string]sheaf.ConfigSchema
	splits  *sheaf.Split // of the job
	found   []*sheaf.Error
	unread  bool       // files may have no data yet
	sent    []FileSize // of the tasks so far
}

// problems returns the mistakes of a job, followed by its unsupported features. unread allows files without data, which
// the caller of [Parse] reads.
func problems(job *sheaf.Job, drivers map[string]sheaf.ConfigSchema, unread bool) []*sheaf.Error {
	c := &checker{drivers: drivers, unread: unread}
	sample := c.parameters(job)
	before := len(c.found)
	c.job(sample)
	c.withoutRepeated(before)
	c.refuse(job)
	c.encoding("", reflect.ValueOf(withoutRows(job)))
	if b, err := json.Marshal(withoutTable(job)); err != nil {
		c.bad("", "the job has no JSON form", "", "leave out values that are no text or number")
	} else if len(b) > MaxJob {
		c.bad("", fmt.Sprintf("the job is %s bytes long in its JSON form", grouped(int64(len(b)))), grouped(MaxJob)+" bytes",
			"move long scripts and lists into files and name these as inputs")
	}
	slices.SortStableFunc(c.found, func(a, b *sheaf.Error) int {
		return cmp.Compare(rank(a.Class), rank(b.Class))
	})
	return c.found
}

func rank(c sheaf.Class) int {
	if c == sheaf.Unsupported {
		return 1
	}
	return 0
}

// bad records a mistake at a JSON path.
func (c *checker) bad(path, msg, limit, hint string) {
	c.found = append(c.found, sheaf.Invalid.New(msg).WithField(path).WithLimit(limit).WithHint(hint))
}

// name checks a name in the sense of [sheaf.CheckName].
func (c *checker) name(path, what, s string) {
	if err := sheaf.CheckName(what, s); err != nil {
		c.found = append(c.found, placed(path, err))
	}
}

// unique checks that a list has no duplicate names.
func (c *checker) unique(path, what string, names []string) {
	seen := map[string]bool{}
	for i, n := range names {
		if seen[n] {
			c.bad(fmt.Sprintf("%s[%d].name", path, i), fmt.Sprintf("there are two %ss named %s", what, quoted(n)), "",
				"give one of them another name")
		}
		seen[n] = true
	}
}

// oneOf checks a value of an enumeration.
func (c *checker) oneOf(path, name, value string, allowed ...string) {
	if slices.Contains(allowed, value) {
		return
	}
	hint := `write ` + enumerate(allowed)
	if n := nearest(value, allowed); n != "" {
		hint = "did you mean " + quoted(n) + "? " + hint
	}
	c.bad(path, fmt.Sprintf("%s is %s", name, quoted(value)), "", hint)
}

// enumerate joins words as "a", "b" or "c".
func enumerate(words []string) string {
	var q []string
	for _, w := range words {
		q = append(q, `"`+w+`"`)
	}
	if len(q) == 1 {
		return q[0]
	}
	return strings.Join(q[:len(q)-1], ", ") + " or " + q[len(q)-1]
}

// whole checks that an integer is in its range.
func (c *checker) whole(path, name string, n int) {
	if s := spanOf(path); int64(n) < s.min || int64(n) > s.max {
		c.bad(path, fmt.Sprintf("%s is %d", name, n), s.String(), "write a whole number from "+s.String())
	}
}

// duration checks that d is between min and max.
func (c *checker) duration(path, name string, d sheaf.Duration, min, max time.Duration) {
	if t := time.Duration(d); t < min || t > max {
		limit := hours(min) + " to " + hours(max)
		c.bad(path, fmt.Sprintf("%s is %s", name, hours(t)), limit, "write a duration of "+limit)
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
	if s := sizeSpanOf(path); n < s.min || n > s.max {
		c.bad(path, fmt.Sprintf("%s is %s", name, n), s.String(), "write a size of "+s.String())
	}
}

// template checks the run-time references of a string.
func (c *checker) template(path, s string) {
	if strings.IndexByte(s, 0) >= 0 {
		c.bad(path, "the text holds a NUL character", "", "leave it out: no program can be given one")
		return
	}
	_, err := sheaf.Expand(s, func(name string) (string, bool) {
		if isItemReference(name) {
			c.itemReference(path, name)
			return "", true
		}
		return "", sheaf.IsReference(name)
	})
	if err != nil {
		c.found = append(c.found, placed(path, err))
	}
}

// text checks a string that people or programs read unchanged.
func (c *checker) text(path, name, s string) {
	if strings.IndexByte(s, 0) >= 0 {
		c.bad(path, name+" holds a NUL character", "", "leave it out")
	}
}

// placed adds a path to an error of package sheaf.
func placed(path string, err error) *sheaf.Error {
	var found *sheaf.Error
	if !errors.As(err, &found) {
		return sheaf.Invalid.New(err.Error()).WithField(path)
	}
	p := *found
	p.Field = path
	return &p
}

// withoutTable returns the job as servers log it: they store the rows of a table apart.
func withoutTable(job *sheaf.Job) *sheaf.Job {
	if job.Split == nil || job.Split.Rows == nil {
		return job
	}
	j, s, r := *job, *job.Split, *job.Split.Rows
	r.Values = nil
	j.Split, s.Rows = &s, &r
	return &j
}
