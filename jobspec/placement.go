package jobspec

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// parallelism reads the parallelism block.
func (b *block) parallelism(p *sheaf.Parallelism) {
	b.intArg("constant", &p.Constant)
	b.floatArg("coefficient", &p.Coefficient)
	b.reportUnknown()
}

func (c *checker) parallelism(p *sheaf.Parallelism) {
	switch {
	case (p.Constant != 0) == (p.Coefficient != 0):
		c.fail("parallelism", "parallelism takes exactly one of constant and coefficient", "",
			"write constant = 10, or coefficient = 0.5 (above 0)")
	case p.Constant != 0:
		c.intValue("parallelism.constant", "constant", p.Constant)
	case !(p.Coefficient > 0 && p.Coefficient <= maxCoefficient):
		c.fail("parallelism.coefficient", fmt.Sprintf("coefficient is %g", p.Coefficient), fmt.Sprintf("above 0, to %g", maxCoefficient),
			"write how many partitions there may be for each node")
	}
}

// maxCoefficient is far above the number of partitions that a node can run concurrently.
const maxCoefficient = 1e6

// constraint reads a constraint block.
func (b *block) constraint() sheaf.Constraint {
	var x sheaf.Constraint
	b.condition(&x)
	b.reportUnknown()
	return x
}

// affinity reads an affinity block.
func (b *block) affinity() sheaf.Affinity {
	x := sheaf.Affinity{Weight: defaultWeight}
	b.condition(&x.Constraint)
	b.intArg("weight", &x.Weight)
	b.reportUnknown()
	return x
}

func (b *block) condition(x *sheaf.Constraint) {
	b.templateArg("attribute", &x.Attribute)
	b.stringArg("operator", &x.Operator)
	b.templateArg("value", &x.Value)
}

var operators = []string{"=", "!=", "<", "<=", ">", ">=", "regexp", "set_contains"}

func (c *checker) placement(j *sheaf.Job) {
	for i := range j.Constraints {
		c.condition(fmt.Sprintf("constraints[%d]", i), &j.Constraints[i])
	}
	for i := range j.Affinities {
		path := fmt.Sprintf("affinities[%d]", i)
		c.condition(path, &j.Affinities[i].Constraint)
		c.intValue(path+".weight", "weight", j.Affinities[i].Weight)
	}
}

func (c *checker) condition(path string, x *sheaf.Constraint) {
	name, closed := strings.CutSuffix(strings.TrimPrefix(x.Attribute, "${"), "}")
	if !closed || !strings.HasPrefix(x.Attribute, "${") || !sheaf.IsNodeProperty(name) {
		c.fail(path+".attribute", fmt.Sprintf("attribute %s is not an attribute of a node", quoted(x.Attribute)), "",
			`write attribute = "${node.class}", or id, name, datacenter, region, attr.… or driver.… of a node`)
	}
	c.oneOf(path+".operator", "operator", x.Operator, operators...)
	c.noNUL(path+".value", "value", x.Value)
	if _, err := sheaf.Expand(x.Value, func(name string) (string, bool) { return "", sheaf.IsNodeProperty(name) }); err != nil {
		c.fail(path+".value", fmt.Sprintf("value %s refers to more than the node", quoted(x.Value)), "",
			"only ${node.…} is known before a partition is placed")
	}
	if x.Operator == "regexp" {
		c.pattern(path+".value", "value", x.Value)
	}
}

// ops rejects settings that make no sense for a job that runs once on every node.
func (c *checker) ops(j *sheaf.Job) {
	if j.Split != nil {
		c.fail("split", `a job of type "ops" has no split: it runs once on every node that matches`, "",
			"leave split out, or write type = \"batch\"")
	}
	if j.Reuse {
		c.fail("reuse", `a job of type "ops" cannot reuse results of earlier runs: its tasks depend on the nodes`, "", "leave reuse out")
	}
	if j.Count > 1 {
		c.fail("count", fmt.Sprintf(`count is %d in a job of type "ops", which runs once on every node that matches`, j.Count), "",
			"leave count out")
	}
}

// maxPattern limits the length of regular expressions, which are many times larger when compiled.
const maxPattern = 1024

// pattern compiles an RE2 expression. It returns nil if the expression is invalid.
func (c *checker) pattern(path, name, s string) *regexp.Regexp {
	if len(s) > maxPattern {
		c.fail(path, fmt.Sprintf("%s is %d bytes long", name, len(s)), fmt.Sprintf("%d bytes", maxPattern), "shorten it")
		return nil
	}
	re, err := regexp.Compile(s)
	if err != nil {
		c.fail(path, fmt.Sprintf("%s %s is not a valid regular expression: %s", name, quoted(s), err), "",
			"write it in RE2's syntax, without look-around and back references")
		return nil
	}
	return re
}

func (w *writer) parallelism(p *sheaf.Parallelism) {
	w.open("parallelism", "")
	w.intArg("constant", p.Constant, 0)
	if p.Coefficient != 0 {
		w.arg("coefficient", formatFloat(p.Coefficient))
	}
	w.close()
}

func (w *writer) placement(j *sheaf.Job) {
	for _, x := range j.Constraints {
		w.open("constraint", "")
		w.condition(x)
		w.close()
	}
	for _, x := range j.Affinities {
		w.open("affinity", "")
		w.condition(x.Constraint)
		w.arg("weight", fmt.Sprint(x.Weight))
		w.close()
	}
}

func (w *writer) condition(x sheaf.Constraint) {
	w.arg("attribute", quoteTemplate(x.Attribute))
	w.stringArg("operator", x.Operator, "=")
	w.arg("value", quoteTemplate(x.Value))
}
