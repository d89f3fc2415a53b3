package acl

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

// Limits on a policy, because servers parse policies written by users.
const (
	MaxRules   = 48 << 10 // bytes; with its name it fits into a log entry
	maxNesting = 4        // nested brackets: a block, a list in it, and slack for typos
	maxBlocks  = 256      // every request to a namespace may check all of them
)

// Policy is a parsed policy.
type Policy struct {
	global     map[Capability]bool
	denied     map[Capability]bool
	namespaces []rule
}

// levels maps the values of `policy = "…"` to capabilities, by block. Each level includes those below it.
var levels = map[string]map[string][]Capability{
	"namespace": {
		"deny":  nil,
		"read":  {ReadJobs, ReadOutputs},
		"write": Namespaced,
	},
	"node":     {"deny": nil, "read": {ReadNodes}, "write": {ReadNodes, WriteNodes}},
	"agent":    {"deny": nil, "read": {ReadAgent}, "write": {ReadAgent, WriteAgent}},
	"operator": {"deny": nil, "read": {ReadOperator}, "write": {ReadOperator, Operate, ManageNamespaces}},
}

var blockTypes = []string{"namespace", "node", "agent", "operator"}

// Parse parses a policy. name is used in error positions. All values in a policy are literals: Parse checks the tokens
// before they reach HCL's recursive parser.
//
//	namespace "team-*" { policy = "write" }
//	namespace "team-x" { capabilities = ["read-jobs"] }
//	node { policy = "read" }
func Parse(name string, src []byte) (*Policy, error) {
	if len(src) > MaxRules {
		return nil, sheaf.TooLarge.Errorf("policy %q has %d bytes", name, len(src)).WithField("rules").WithLimitf("%d bytes", MaxRules).
			WithHint("split it into several policies; a token can have many")
	}
	src = textfile.Decode(src)
	if i := bytes.IndexByte(src, 0); i >= 0 || !utf8.Valid(src) {
		return nil, sheaf.Invalid.Errorf("policy %q is not valid UTF-8", name).WithField("rules")
	}
	src = bytes.ReplaceAll(src, []byte("\r\n"), []byte("\n"))
	if err := checkLiterals(name, src); err != nil {
		return nil, err
	}
	file, diags := hclsyntax.ParseConfig(src, name, hcl.InitialPos)
	if diags.HasErrors() {
		return nil, errorAt(diags[0].Subject, name, diags[0].Summary+": "+diags[0].Detail, "")
	}
	return decodePolicy(name, file.Body.(*hclsyntax.Body))
}

// literalTokens lists the tokens of literals, in addition to brackets.
var literalTokens = []hclsyntax.TokenType{
	hclsyntax.TokenIdent, hclsyntax.TokenEqual, hclsyntax.TokenComma, hclsyntax.TokenNewline, hclsyntax.TokenComment,
	hclsyntax.TokenOQuote, hclsyntax.TokenCQuote, hclsyntax.TokenQuotedLit, hclsyntax.TokenEOF,
}

// checkLiterals rejects a source that contains anything but names and strings, or is nested too deeply.
func checkLiterals(name string, src []byte) error {
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos) // malformed text results in tokens that are not allowed
	depth := 0
	for _, t := range tokens {
		switch {
		case t.Type == hclsyntax.TokenOBrace || t.Type == hclsyntax.TokenOBrack:
			depth++
			if depth > maxNesting {
				return errorAt(&t.Range, name, "brackets are nested too deeply", "a policy has blocks, and lists in them").
					WithLimit(fmt.Sprint(maxNesting))
			}
		case t.Type == hclsyntax.TokenCBrace || t.Type == hclsyntax.TokenCBrack:
			depth--
		case !slices.Contains(literalTokens, t.Type):
			return errorAt(&t.Range, name, fmt.Sprintf("%.20q is not allowed in a policy", t.Bytes),
				`a policy consists of blocks, names and strings in double quotes, such as: namespace "team-*" { policy = "read" }`)
		}
	}
	return nil
}

// errorAt returns an error with its position.
func errorAt(pos *hcl.Range, name, msg, hint string) *sheaf.Error {
	location := name
	if pos != nil {
		location = fmt.Sprintf("%s:%d:%d", name, pos.Start.Line, pos.Start.Column)
	}
	return sheaf.Invalid.New(location + ": " + msg).WithField("rules").WithHint(hint)
}

func decodePolicy(name string, body *hclsyntax.Body) (*Policy, error) {
	for _, a := range body.Attributes {
		return nil, errorAt(&a.NameRange, name, fmt.Sprintf("%q is not a block", a.Name), suggest(a.Name, blockTypes))
	}
	if len(body.Blocks) > maxBlocks {
		return nil, errorAt(&body.Blocks[maxBlocks].TypeRange, name, "too many blocks", "split it into several policies").
			WithLimit(fmt.Sprint(maxBlocks))
	}
	if len(body.Blocks) == 0 {
		return nil, errorAt(nil, name, "the policy is empty", `write blocks, as in: namespace "default" { policy = "read" }`)
	}
	p := &Policy{global: map[Capability]bool{}, denied: map[Capability]bool{}}
	seen := map[string]bool{}
	for _, b := range body.Blocks {
		known, ok := levels[b.Type]
		if !ok {
			return nil, errorAt(&b.TypeRange, name, fmt.Sprintf("unknown block %q", b.Type), suggest(b.Type, blockTypes))
		}
		pattern := ""
		if b.Type == "namespace" {
			if len(b.Labels) != 1 {
				return nil, errorAt(&b.TypeRange, name, fmt.Sprintf("a namespace block has one label, this has %d", len(b.Labels)),
					`name the namespace, or a pattern: namespace "team-*" { … }`)
			}
			pattern = b.Labels[0]
			if err := checkPattern(pattern); err != "" {
				return nil, errorAt(&b.LabelRanges[0], name, err, `names have [a-zA-Z0-9._-], and * stands for any of these`)
			}
		} else if len(b.Labels) > 0 {
			return nil, errorAt(&b.LabelRanges[0], name, fmt.Sprintf("block %s has no label", b.Type),
				fmt.Sprintf(`write %s { policy = "read" }`, b.Type))
		}
		if key := b.Type + " " + pattern; seen[key] {
			return nil, errorAt(&b.TypeRange, name, fmt.Sprintf("duplicate block %s", strings.TrimSpace(key)), "merge the two")
		} else {
			seen[key] = true
		}
		r, err := decodeBlock(name, b, known)
		if err != nil {
			return nil, err
		}
		r.pattern = pattern
		if b.Type == "namespace" {
			p.namespaces = append(p.namespaces, r)
			continue
		}
		maps.Copy(p.global, r.grants)
		if r.deny {
			for _, c := range known["write"] {
				p.denied[c] = true
			}
		}
	}
	return p, nil
}

// decodeBlock reads the permissions that a block grants.
func decodeBlock(name string, b *hclsyntax.Block, known map[string][]Capability) (rule, error) {
	r := rule{grants: map[Capability]bool{}}
	for _, inner := range b.Body.Blocks {
		return r, errorAt(&inner.TypeRange, name, fmt.Sprintf("block %q is not allowed here", inner.Type), "")
	}
	attributes := slices.Collect(maps.Values(b.Body.Attributes))
	slices.SortFunc(attributes, func(x, y *hclsyntax.Attribute) int { return x.NameRange.Start.Byte - y.NameRange.Start.Byte })
	if len(attributes) == 0 {
		return r, errorAt(&b.TypeRange, name, "the block grants nothing", `give policy = "read", "write" or "deny", or capabilities = […]`)
	}
	for _, a := range attributes {
		v, diags := a.Expr.Value(nil)
		if diags.HasErrors() {
			return r, errorAt(diags[0].Subject, name, diags[0].Detail, "write strings in double quotes")
		}
		pos := a.Expr.StartRange()
		switch a.Name {
		case "policy":
			if v.Type() != cty.String {
				return r, errorAt(&pos, name, "policy must be a string", `write policy = "read"`)
			}
			level := v.AsString()
			grants, ok := known[level]
			if !ok {
				return r, errorAt(&pos, name, fmt.Sprintf("unknown policy %q", level), suggest(level, []string{"read", "write", "deny"}))
			}
			r.deny = r.deny || level == "deny"
			for _, c := range grants {
				r.grants[c] = true
			}
		case "capabilities":
			if !v.Type().IsTupleType() {
				return r, errorAt(&pos, name, "capabilities must be a list", `write capabilities = ["read-jobs", …]`)
			}
			for it := v.ElementIterator(); it.Next(); {
				_, e := it.Element()
				if e.Type() != cty.String {
					return r, errorAt(&pos, name, "capabilities must contain only strings", `write capabilities = ["read-jobs", …]`)
				}
				c := Capability(e.AsString())
				switch {
				case c == "deny":
					r.deny = true
				case slices.Contains(known["write"], c):
					r.grants[c] = true
				default:
					return r, errorAt(&pos, name, fmt.Sprintf("block %s has no capability %q", b.Type, c),
						suggest(string(c), append(capabilityNames(known["write"]), "deny")))
				}
			}
		case "exec":
			if b.Type != "namespace" {
				return r, errorAt(&a.NameRange, name, fmt.Sprintf(`block %s has no argument "exec"`, b.Type),
					"move it to a namespace block")
			}
			r.denyExec = v.RawEquals(cty.StringVal("deny"))
			if !r.denyExec {
				return r, errorAt(&pos, name, `exec must be "deny"`, "omit it to allow the drivers exec and apptainer")
			}
		default:
			known := []string{"policy", "capabilities"}
			if b.Type == "namespace" {
				known = append(known, "exec")
			}
			return r, errorAt(&a.NameRange, name, fmt.Sprintf("block %s has no argument %q", b.Type, a.Name), suggest(a.Name, known))
		}
	}
	return r, nil
}

func capabilityNames(caps []Capability) []string {
	out := make([]string, len(caps))
	for i, c := range caps {
		out[i] = string(c)
	}
	return out
}

// checkPattern returns the problem with a pattern for namespace names, or "".
func checkPattern(p string) string {
	if p == "" || len(p) > sheaf.MaxNameLen {
		return fmt.Sprintf("the namespace pattern has %d bytes", len(p))
	}
	if strings.Count(p, "*") > 4 {
		return fmt.Sprintf("pattern %q has more than 4 *", p)
	}
	if strings.Contains(p, "**") {
		return fmt.Sprintf("pattern %q has ** in it", p)
	}
	if name := strings.ReplaceAll(p, "*", "x"); sheaf.CheckName("namespace", name) != nil {
		return fmt.Sprintf("%q is neither a name nor a pattern", p)
	}
	return ""
}

// suggest returns a hint with the most similar known name, and with all of them.
func suggest(name string, known []string) string {
	for _, k := range known {
		if len(name) > 1 && (strings.HasPrefix(k, name) || strings.HasPrefix(name, k) || strings.EqualFold(k, name) || isTypo(name, k)) {
			return fmt.Sprintf("did you mean %q? Known: %s", k, strings.Join(known, ", "))
		}
	}
	return "known: " + strings.Join(known, ", ")
}

// isTypo reports whether a and b differ only in one letter, or in the order of two adjacent letters.
func isTypo(a, b string) bool {
	i := 0
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	a, b = a[i:], b[i:]
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return len(a) <= 1 && len(b) <= 1 || len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
}

// Join returns the ACL of a caller with these policies. For each namespace, the blocks with the most specific matching
// pattern decide: the one with the most characters besides *. If several policies have this pattern, their permissions add
// up, but a deny overrides them.
func Join(policies ...*Policy) *ACL {
	a := &ACL{global: map[Capability]bool{}}
	byPattern := map[string]*rule{}
	denied := map[Capability]bool{}
	for _, p := range policies {
		maps.Copy(a.global, p.global)
		maps.Copy(denied, p.denied)
		for _, r := range p.namespaces {
			m := byPattern[r.pattern]
			if m == nil {
				m = &rule{pattern: r.pattern, grants: map[Capability]bool{}}
				byPattern[r.pattern] = m
			}
			m.deny, m.denyExec = m.deny || r.deny, m.denyExec || r.denyExec
			maps.Copy(m.grants, r.grants)
		}
	}
	for c := range denied {
		delete(a.global, c)
	}
	for _, r := range byPattern {
		a.rules = append(a.rules, *r)
	}
	slices.SortFunc(a.rules, func(x, y rule) int {
		if d := specificity(y.pattern) - specificity(x.pattern); d != 0 {
			return d
		}
		if x.deny != y.deny { // with equal patterns, deny comes first
			if x.deny {
				return -1
			}
			return 1
		}
		return strings.Compare(x.pattern, y.pattern)
	})
	return a
}

// specificity orders patterns by specificity: exact names first, then by number of characters.
func specificity(pattern string) int {
	stars := strings.Count(pattern, "*")
	n := len(pattern) - stars
	if stars == 0 {
		n += 2 * sheaf.MaxNameLen
	}
	return n
}
