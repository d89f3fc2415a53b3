package bacalhau

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sheaf-run/agent/sheaf"
)

// maxDepth is the maximum nesting depth of a file.
const maxDepth = 64

// yamlValue is a part of the file, with its position. Reading a key marks it as used. The case of keys does not matter, as
// in Bacalhau.
type yamlValue struct {
	path   string
	line   int
	node   *yaml.Node // nil if the value is missing
	fields map[string]*yamlValue
	order  []string
	used   map[string]bool
}

// parse parses a file with a single document. It rejects aliases, because they can expand to any size.
func parse(src []byte) (*yamlValue, error) {
	d := yaml.NewDecoder(strings.NewReader(string(src)))
	var doc, second yaml.Node
	switch err := d.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil, sheaf.Invalid.New("the file is empty").WithHint("name a Bacalhau job file, YAML or JSON")
	case err != nil:
		return nil, templateError(strings.TrimPrefix(err.Error(), "yaml: "))
	}
	if err := d.Decode(&second); !errors.Is(err, io.EOF) {
		return nil, sheaf.Invalid.New("the file contains more than one document").WithHint("write each job into a file of its own")
	}
	if err := checkTree(&doc, 0); err != nil {
		return nil, err
	}
	return newValue("", doc.Content[0]), nil
}

// templateError returns the error for a file that is probably a template of a YAML file.
func templateError(msg string) error {
	return sheaf.Invalid.New(msg).
		WithHint("fix the YAML; a file with {{…}} in it is a template, which `bacalhau job run --dry-run` fills in")
}

// checkTree rejects aliases, deep nesting and duplicate keys, so that the file contains only what its text shows.
func checkTree(n *yaml.Node, depth int) error {
	if n.Kind == yaml.AliasNode || depth > maxDepth {
		return sheaf.Invalid.Errorf("line %d: an alias, or nesting beyond %d", n.Line, maxDepth).
			WithHint("replace the alias with its value")
	}
	keys := map[string]bool{}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			if child.Kind != yaml.ScalarNode { // {{.name}} is a mapping whose key is a mapping
				return templateError(fmt.Sprintf("line %d: a mapping is the key of another", child.Line))
			}
			lower := strings.ToLower(child.Value)
			if keys[lower] {
				return sheaf.Invalid.Errorf("line %d: the key %q occurs twice", child.Line, child.Value).WithHint("leave one of them out")
			}
			keys[lower] = true
		}
		if err := checkTree(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func newValue(path string, n *yaml.Node) *yamlValue {
	v := &yamlValue{path: path, line: n.Line, node: n, used: map[string]bool{}}
	if n.Kind != yaml.MappingNode {
		return v
	}
	v.fields = map[string]*yamlValue{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		child := newValue(strings.TrimPrefix(path+"."+key.Value, "."), n.Content[i+1])
		child.line = key.Line
		lower := strings.ToLower(key.Value)
		v.fields[lower] = child
		v.order = append(v.order, lower)
	}
	return v
}

func (v *yamlValue) exists() bool { return v.node != nil && v.node.Tag != "!!null" }

func (v *yamlValue) isMapping() bool { return v.exists() && v.node.Kind == yaml.MappingNode }

// get returns the value of a key, or a missing value.
func (v *yamlValue) get(key string) *yamlValue {
	lower := strings.ToLower(key)
	if v.used != nil {
		v.used[lower] = true
	}
	if child := v.fields[lower]; child != nil {
		return child
	}
	return &yamlValue{path: strings.TrimPrefix(v.path+"."+key, "."), line: v.line}
}

// unused returns the keys that were not read, in order, except for those with empty values.
func (v *yamlValue) unused() []*yamlValue {
	var list []*yamlValue
	for _, key := range v.order {
		if child := v.fields[key]; !v.used[key] && !child.isEmpty() {
			list = append(list, child)
		}
	}
	return list
}

// isEmpty reports whether the value is empty: null, "", [] or {}.
func (v *yamlValue) isEmpty() bool {
	return !v.exists() || v.node.Value == "" && len(v.node.Content) == 0
}

// scalar returns a scalar, or def if there is none.
func (v *yamlValue) scalar(def string) string {
	if !v.exists() || v.node.Kind != yaml.ScalarNode {
		return def
	}
	return v.node.Value
}

// list returns the elements of a sequence.
func (v *yamlValue) list() []*yamlValue {
	if !v.exists() || v.node.Kind != yaml.SequenceNode {
		return nil
	}
	var list []*yamlValue
	for i, n := range v.node.Content {
		list = append(list, newValue(fmt.Sprintf("%s[%d]", v.path, i), n))
	}
	return list
}

// stringList returns the strings of a sequence, or a single string.
func (v *yamlValue) stringList() []string {
	if s := v.scalar(""); s != "" {
		return []string{s}
	}
	var list []string
	for _, e := range v.list() {
		list = append(list, e.scalar(""))
	}
	return list
}

// stringMap returns the strings of a mapping.
func (c *converter) stringMap(v *yamlValue) map[string]string {
	if !v.isMapping() {
		return nil
	}
	m := map[string]string{}
	for i := 0; i+1 < len(v.node.Content); i += 2 {
		m[v.node.Content[i].Value] = v.node.Content[i+1].Value
	}
	return m
}

// integer returns an integer, or def if the value is missing.
func (c *converter) integer(v *yamlValue, def int) int {
	s := v.scalar("")
	if s == "" {
		return def
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		c.fail(v, sheaf.Invalid, "write a whole number", "%q is not a whole number", s)
	}
	return n
}

// oneOf reports whether s is one of the words, ignoring case.
func oneOf(s string, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(s, w) })
}
