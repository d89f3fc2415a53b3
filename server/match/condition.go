package match

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// condition is a parsed constraint or affinity. Most nodes share few values of a property, so it caches the outcome for each pair of
// values.
type condition struct {
	sheaf.Constraint
	property string
	test     func(actual, operand string) bool
	literal  bool // the value refers to no property of the node
	cache    map[[2]string]bool
}

func compile(c sheaf.Constraint) condition {
	x := condition{Constraint: c, cache: map[[2]string]bool{}}
	x.property = strings.TrimSuffix(strings.TrimPrefix(c.Attribute, "${"), "}")
	x.literal = !strings.Contains(c.Value, "${")
	versions := strings.HasSuffix(x.property, "version")
	switch c.Operator {
	case "regexp":
		x.test = matches
	case "set_contains":
		x.test = contains
	default:
		test, ok := comparisons[c.Operator]
		if !ok {
			test = func(int) bool { return false } // jobspec rejects it
		}
		x.test = func(actual, operand string) bool { return test(compare(actual, operand, versions)) }
	}
	return x
}

// comparisons maps the ordering operators to their tests.
var comparisons = map[string]func(order int) bool{
	"=":  func(o int) bool { return o == 0 },
	"!=": func(o int) bool { return o != 0 },
	"<":  func(o int) bool { return o < 0 },
	"<=": func(o int) bool { return o <= 0 },
	">":  func(o int) bool { return o > 0 },
	">=": func(o int) bool { return o >= 0 },
}

// matches reports whether a regular expression matches a part of a value. A malformed expression, which jobspec rejects, matches nothing.
func matches(actual, pattern string) bool {
	re, err := regexp.Compile(pattern)
	return err == nil && re.MatchString(actual)
}

// contains reports whether a comma-separated list contains every element of another.
func contains(actual, operand string) bool {
	set := map[string]bool{}
	for x := range strings.SplitSeq(actual, ",") {
		set[strings.TrimSpace(x)] = true
	}
	for x := range strings.SplitSeq(operand, ",") {
		if !set[strings.TrimSpace(x)] {
			return false
		}
	}
	return true
}

// operand returns the value to compare the node's property with.
func (c *condition) operand(n *sheaf.Node) (string, bool) {
	if c.literal {
		return c.Value, true
	}
	v, err := sheaf.Expand(c.Value, n.Property)
	return v, err == nil
}

// met reports whether the node meets the condition. A missing property differs from every value, and meets no other condition.
func (c *condition) met(n *sheaf.Node, logLevel uint32) bool {
	actual, ok := n.Property(c.property)
	if !ok {
		return c.Operator == "!="
	}
	switch alias := c.alias(n, logLevel); {
	case alias == "":
		return c.holds(n, actual)
	case c.Operator == "!=":
		return c.holds(n, actual) && c.holds(n, alias)
	default:
		return c.holds(n, actual) || c.holds(n, alias)
	}
}

// alias returns the second value of the property, or "". A region has its configured name, and that in its federation.
func (c *condition) alias(n *sheaf.Node, logLevel uint32) string {
	if name := n.Attributes[sheaf.FederationAttribute]; c.property == "node.region" && name != n.Region && logLevel >= level.Shares {
		return name
	}
	return ""
}

// holds reports whether one value of the node's property meets the condition.
func (c *condition) holds(n *sheaf.Node, actual string) bool {
	operand, ok := c.operand(n)
	if !ok {
		return false
	}
	k := [2]string{actual, operand}
	met, known := c.cache[k]
	if !known {
		met = c.test(actual, operand)
		c.cache[k] = met
	}
	return met
}

// explain returns why the node does not meet the condition.
func (c *condition) explain(n *sheaf.Node, logLevel uint32) string {
	actual, ok := n.Property(c.property)
	if !ok {
		return fmt.Sprintf("has no %s, and the job asks for %s %s", c.property, c.Operator, quote(c.Value))
	}
	values := quote(actual)
	if alias := c.alias(n, logLevel); alias != "" {
		values = quote(alias) + " or " + values
	}
	return fmt.Sprintf("%s is %s, and the job asks for %s %s", c.property, values, c.Operator, quote(c.Value))
}

// maxQuoted limits how many bytes of a value a reason quotes.
const maxQuoted = 60

func quote(s string) string { return fmt.Sprintf("%q", sheaf.Shorten(s, maxQuoted)) }
