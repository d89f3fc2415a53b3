// Package bacalhau converts job files of Bacalhau 1.4 to 1.7 to jobs. It leaves out settings without an equivalent,
// and reports them in notes.
package bacalhau

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// MaxSize is the maximum size of a job file in bytes, the same as for a jobspec.
const MaxSize = 256 << 10

// Note describes a difference between the file and the converted job.
type Note struct {
	Line int    `json:"line"` // in the file, from 1
	Path string `json:"path"` // "Tasks[0].Publisher.Params.Encoding"
	Text string `json:"text"` // one line
}

func (n Note) String() string { return fmt.Sprintf("line %d, %s: %s", n.Line, n.Path, n.Text) }

// Convert converts a job file, YAML or JSON, to a job with its defaults. fallback is the name of the job if the file
// has none. If the file cannot be converted, the error is Invalid or Unsupported and names the line.
func Convert(src []byte, fallback string) (*sheaf.Job, []Note, error) {
	if len(src) > MaxSize {
		return nil, nil, sheaf.TooLarge.New("the job file is too long").WithLimitf("%d bytes", MaxSize)
	}
	root, err := parse(src)
	if err != nil {
		return nil, nil, err
	}
	c := &converter{job: &sheaf.Job{}}
	c.noteTemplates(root)
	c.file(root, fallback)
	if c.err != nil {
		return nil, nil, c.err
	}
	jobspec.Defaults(c.job)
	slices.SortStableFunc(c.notes, func(a, b Note) int { return cmp.Compare(a.Line, b.Line) })
	return c.job, c.notes, nil
}

// converter builds a job. It keeps the first error.
type converter struct {
	job   *sheaf.Job
	notes []Note
	err   error

	partitioning *yamlValue // the partitioning of an input
	glob         string     // the glob that replaced a wildcard in an input's key
	namePrefix   string     // the prefix of the file names before the wildcard
}

func (c *converter) note(v *yamlValue, format string, args ...any) {
	c.notes = append(c.notes, Note{Line: v.line, Path: oneLine(v.path), Text: oneLine(fmt.Sprintf(format, args...))})
}

// oneLine returns s on a single line: strings in a file may contain any character.
func oneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}

func (c *converter) fail(v *yamlValue, class sheaf.Class, hint, format string, args ...any) {
	if c.err == nil {
		c.err = class.New(fmt.Sprintf("line %d: ", v.line) + fmt.Sprintf(format, args...)).WithField(v.path).WithHint(hint)
	}
}

// noteUnused notes every unused key of a mapping.
func (c *converter) noteUnused(v *yamlValue) {
	for _, key := range v.unused() {
		c.note(key, "has no equivalent here and was left out")
	}
}

// template matches what `bacalhau job run` fills in before it reads a file.
var template = lazy.Regexp(`(?s)\{\{.*?\}\}`)

// noteTemplates notes every value with a template.
func (c *converter) noteTemplates(v *yamlValue) {
	if found := template.FindString(v.scalar("")); found != "" {
		c.note(v, "the template %s is not filled in here, and stays text: declare a variable, write ${var.NAME}, and set it with -var",
			found)
	}
	for _, key := range v.order {
		c.noteTemplates(v.fields[key])
	}
	for _, item := range v.list() {
		c.noteTemplates(item)
	}
}

func (c *converter) file(root *yamlValue, fallback string) {
	if wrapped := root.get("Job"); wrapped.exists() { // the format of the API
		c.noteUnused(root)
		root = wrapped
	}
	if !root.isMapping() {
		c.fail(root, sheaf.Invalid, "write Name, Type, Count and Tasks at the top", "a job is a mapping")
		return
	}
	if root.get("APIVersion").exists() || root.get("Spec").exists() {
		c.fail(root, sheaf.Unsupported, "convert it with `bacalhau` 1.4 or later",
			"this is a job file of the old format, with APIVersion and Spec")
		return
	}
	c.name(root.get("Name"), root, fallback)
	c.jobType(root.get("Type"))
	c.job.Namespace = c.validName(root.get("Namespace"))
	c.priority(root.get("Priority"))
	c.meta(root.get("Meta"))
	c.meta(root.get("Labels"))
	c.constraints(root.get("Constraints"))
	count := c.integer(root.get("Count"), 1)
	for _, ignored := range []string{"ID", "State", "Version", "Revision", "CreateTime", "ModifyTime"} {
		root.get(ignored) // written by the orchestrator
	}
	tasks := root.get("Tasks").list()
	if len(tasks) != 1 {
		c.fail(root.get("Tasks"), sheaf.Invalid, "write a job for each", "there are %d tasks, and a job has one", len(tasks))
		return
	}
	c.noteUnused(root)
	c.task(tasks[0])
	c.split(root.get("Count"), count)
	c.job.Compat = []string{"bacalhau"}
}

// meta converts a job's labels and metadata.
func (c *converter) meta(v *yamlValue) {
	for key, s := range c.stringMap(v) {
		if c.job.Meta == nil {
			c.job.Meta = map[string]string{}
		}
		c.job.Meta[key] = s
	}
}

// jobType converts the type of a job.
func (c *converter) jobType(v *yamlValue) {
	switch kind := strings.ToLower(v.scalar("batch")); kind {
	case sheaf.JobBatch, sheaf.JobOps:
		c.job.Type = kind
	default:
		c.fail(v, sheaf.Unsupported, "batch and ops jobs can be converted", "a job of type %q runs without end, which is not supported",
			kind)
	}
}

var invalidNameChars = lazy.Regexp(`[^a-zA-Z0-9._-]+`)

// sanitizeName returns s as a valid name, with as few changes as possible.
func sanitizeName(s string) string {
	s = strings.TrimLeft(invalidNameChars.ReplaceAllString(s, "-"), "._-")
	return s[:min(len(s), 64)]
}

func (c *converter) name(v, root *yamlValue, fallback string) {
	name := v.scalar("")
	c.job.Name = sanitizeName(name)
	if c.job.Name == "" {
		c.job.Name = sanitizeName(fallback)
	}
	switch {
	case name == "":
		c.note(root, "has no Name: it was called %q", c.job.Name)
	case c.job.Name != name:
		c.note(v, "%q is not a valid name here: it became %q", name, c.job.Name)
	}
}

// validName returns v as a valid name.
func (c *converter) validName(v *yamlValue) string {
	name := v.scalar("")
	p := sanitizeName(name)
	if p != name {
		c.note(v, "%q is not a valid name here: it became %q", name, p)
	}
	return p
}

func (c *converter) priority(v *yamlValue) {
	if !v.exists() {
		return
	}
	p := c.integer(v, 0)
	c.job.Priority = min(max(p+50, 1), 100)
	if p != 0 {
		c.note(v, "priorities are 1 to 100 here, 50 the usual one: %d became %d", p, c.job.Priority)
	}
}

// split converts the way in which partitions are formed.
func (c *converter) split(v *yamlValue, count int) {
	j := c.job
	if j.Type == sheaf.JobOps {
		if count > 1 {
			c.note(v, "an ops job runs once on every node that matches: left out")
		}
		return
	}
	for i := range j.Outputs {
		if count > 1 || c.partitioning != nil {
			j.Outputs[i].Merge = sheaf.MergeNone // a directory for each partition, as in Bacalhau's results
		}
	}
	if c.partitioning == nil && c.glob == "" {
		j.Count = count
		return
	}
	if len(j.Inputs) > 1 {
		c.fail(v, sheaf.Unsupported, "remove the Partition or the wildcard, and write the split block yourself afterwards",
			"several inputs cannot be partitioned automatically")
		return
	}
	j.Split = &sheaf.Split{Glob: "/**", Partitions: count}
	if c.glob != "" {
		j.Split.Glob = c.glob
	}
	if c.partitioning == nil {
		if count > 1 {
			c.note(v, "every execution got all objects there; here each gets its share of them")
		}
		return
	}
	c.group(c.partitioning)
}
