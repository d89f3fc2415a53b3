package jobspec

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/sheaf"
)

// maxParameters limits the parameters of a job: each is a variable of every task.
const maxParameters = 100

// parameter reads a parameter block.
func (b *block) parameter() sheaf.JobParameter {
	p := sheaf.JobParameter{Name: b.label}
	b.parameters = append(b.parameters, sheaf.ParameterReference(b.label))
	if a := b.body.Attributes["default"]; a != nil && refersToStart(a.Expr) {
		if s, ok := b.decodeStartTemplate(b.field("default"), b.expr("default")); ok {
			p.Default = &s
		}
	} else if s, ok := b.rawStringArg("default"); ok {
		s = sheaf.EscapeStart(s)
		p.Default = &s
	}
	b.stringArg("from", &p.From)
	b.stringArg("description", &p.Description)
	b.reportUnknown()
	return p
}

// sampleStart is a start with which the rules check a job before anything is filled in.
var sampleStart = time.Date(2026, 12, 22, 2, 30, 0, 0, time.UTC)

// parameters checks the parameters of a job and its references to values of a start. It returns the job of a sample run,
// for the other rules.
func (c *checker) parameters(j *sheaf.Job) *sheaf.Job {
	if len(j.Parameters) == 0 && !j.Templated {
		return j
	}
	if len(j.Parameters) > maxParameters {
		c.fail("parameters", fmt.Sprintf("there are %d parameters", len(j.Parameters)), fmt.Sprint(maxParameters),
			"put values that belong together into one of them")
	}
	known := sheaf.ScheduleReferences()
	seen := map[string]string{}
	values := map[string]string{}
	for i, p := range j.Parameters {
		path := fmt.Sprintf("parameters[%d]", i)
		c.parameter(path, p, j)
		variable := sheaf.ParameterVariable(p.Name)
		if other, duplicate := seen[variable]; duplicate {
			c.fail(path+".name", fmt.Sprintf("parameters %s and %s use the same variable %s", quoted(other), quoted(p.Name), variable), "",
				"rename one of them")
		}
		seen[variable] = p.Name
		known = append(known, sheaf.ParameterReference(p.Name))
		if p.Default == nil && p.Value == nil {
			values[p.Name] = "value"
		}
	}
	for _, r := range j.StartReferences() {
		if !slices.Contains(known, r.Name) && r.Name != sheaf.RegionReference {
			c.fail(r.Path, fmt.Sprintf("unknown reference ${%s}", r.Name), "", didYouMean(r.Name, known))
		}
	}
	for i, in := range j.Inputs {
		if _, name, _ := sheaf.CutStartReference(in.Source); j.Templated && name != "" && scheme(in.Source) == "job" {
			c.fail(fmt.Sprintf("inputs[%d].source", i), fmt.Sprintf("the job that source names depends on ${%s}", hclReference(name)), "",
				"write the name of the job and its output")
		}
	}
	start := sheaf.StartTime{At: sampleStart}
	if j.Periodic != nil {
		start.Previous = sampleStart.AddDate(0, 0, -1)
	}
	if len(c.errs) == 0 {
		var invalid *sheaf.Error
		present, err := j.SetParameters(values)
		if err == nil {
			_, err = present.Fill(start)
		}
		if errors.As(err, &invalid) {
			c.errs = append(c.errs, invalid)
		}
	}
	sample := j.Sample(start)
	for i, in := range j.Inputs {
		c.wholeURL(fmt.Sprintf("inputs[%d].source", i), "source", in.Source, sample.Inputs[i].Source)
	}
	if j.Publish != nil {
		c.wholeURL("publish.to", "to", j.Publish.To, sample.Publish.To)
	}
	return sample
}

// wholeURL explains why a value of the start does not make a URL: it is escaped, so that it stays in the job's folder.
func (c *checker) wholeURL(field, name, url, sample string) {
	if literal, reference, _ := sheaf.CutStartReference(url); reference != "" && literal == "" && scheme(sample) == "" {
		reference = hclReference(reference)
		c.fail(field, fmt.Sprintf("%s begins with ${%s}, which can be only a name within a URL", name, reference), "",
			fmt.Sprintf(`write %s = "s3://BUCKET/${%s}", or use a variable for the whole URL`, name, reference))
	}
}

func (c *checker) parameter(path string, p sheaf.JobParameter, j *sheaf.Job) {
	switch {
	case !hclsyntax.ValidIdentifier(p.Name) || len(p.Name) > sheaf.MaxNameLen:
		c.fail(path+".name", fmt.Sprintf("%s cannot be the name of a parameter", quoted(p.Name)),
			fmt.Sprintf("%d characters", sheaf.MaxNameLen), "begin with a letter and continue with letters, digits, - and _")
	case p.From != "":
		c.parameterSource(path+".from", p.From, j.Inputs)
	case j.Stands() && !j.OnRequest && p.Default == nil:
		c.fail(path, fmt.Sprintf("parameter %s has no default, and a start on schedule sets no values", quoted(p.Name)), "",
			`write default = "VALUE", or from = "INPUT" for the value of the run that an input reads`)
	}
	c.noNUL(path+".description", "description", p.Description)
}

// parameterSource checks the input that a parameter takes its value from.
func (c *checker) parameterSource(path, from string, inputs []sheaf.Input) {
	var names []string
	for _, in := range inputs {
		if _, _, isResult := sheaf.CutResult(in.Source); isResult {
			names = append(names, in.Name)
		}
	}
	if slices.Contains(names, from) {
		return
	}
	hint := `add an input with source = "job://JOB/OUTPUT"`
	if len(names) > 0 {
		hint = didYouMean(from, names)
	}
	c.fail(path, fmt.Sprintf("no input %s reads the result of a job", quoted(from)), "", hint)
}

// dropDuplicates removes the errors at or after index from whose field already has an error before that index.
func (c *checker) dropDuplicates(from int) {
	fields := map[string]bool{}
	for _, p := range c.errs[:from] {
		fields[p.Field] = true
	}
	c.errs = append(c.errs[:from:from], slices.DeleteFunc(c.errs[from:], func(p *sheaf.Error) bool { return fields[p.Field] })...)
}

func (w *writer) parameters(list []sheaf.JobParameter) {
	for _, p := range list {
		w.open("parameter", p.Name)
		if p.Value != nil { // of a run: its other strings are filled in
			w.arg("default", quote(*p.Value))
		} else if p.Default != nil {
			w.arg("default", quoteStartTemplate(*p.Default))
		}
		w.stringArg("from", p.From, "")
		w.stringArg("description", p.Description, "")
		w.close()
	}
}
