package shard

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Kinds of expressions, which combine the data of their parts in different ways.
const (
	kindOver  = "over"
	kindCross = "cross"
	kindUnion = "union"
	kindJoin  = "join"
	kindGroup = "group"
)

// combination is a job's compiled cross, union, join or group.
type combination struct {
	root   *expr
	leaves []*selector // in the order written
	// crossKeys gives the tuples of a cross the keys of its joins and groups. Keys are part of fingerprints, so it is set only if
	// the task refers to its key: the outputs of other tasks stay reusable.
	crossKeys bool
}

// expr is a block of a combination.
type expr struct {
	kind      string
	operands  []*expr
	leafIndex int // for a leaf, its index in combination.leaves
	// byKey is set if data are looked up by key: the block is part of a join or group, or the keyed part of such a
	// cross.
	byKey bool
	outer bool // in a join: keep data without a counterpart
}

// selector selects files of one input: it has its own glob, and an expression for the key in the path.
type selector struct {
	rule *Rule
	key  *regexp.Regexp // nil without a key
}

// compileCombination compiles the split's combination.
func (r *Rule) compileCombination(job *sheaf.Job) error {
	s := job.Split
	var errs []error
	for _, x := range []struct{ name, value string }{{"glob", s.Glob}, {"base_path", s.BasePath}, {"match", s.Match}} {
		if x.value != "" {
			errs = append(errs, invalid("split."+x.name, fmt.Sprintf("%s cannot be used together with %s", x.name, s.Combine.Kind),
				"give each over block its own glob and match"))
		}
	}
	if s.GroupBy != "" {
		errs = append(errs, invalid("split.group_by", fmt.Sprintf("group_by sees one path, and %s makes tuples of several", s.Combine.Kind),
			"write key in a join or group"))
	}
	r.combination = &combination{crossKeys: sheaf.RefersTo(&job.Task, "item.key")}
	root, err := r.combination.compile(r, s.Combine, "split.combine", false)
	if err == nil && root.kind == kindOver {
		err = invalid("split.combine.kind", "over combines nothing", "write glob and base_path, or put it into cross, union, join or group")
	}
	r.combination.root = root
	return errors.Join(append(errs, err)...)
}

// compile checks and compiles a block. The block must have a key if byKey is set.
func (c *combination) compile(r *Rule, x *sheaf.Combine, path string, byKey bool) (*expr, error) {
	if x.Kind == kindOver && x.Over != nil && len(x.Of) == 0 {
		return c.compileOver(r, x.Over, path+".over", byKey)
	}
	e := &expr{kind: x.Kind, byKey: byKey}
	if !slices.Contains([]string{kindCross, kindUnion, kindJoin, kindGroup}, x.Kind) || x.Over != nil {
		return nil, invalid(path+".kind", fmt.Sprintf("%q is not a kind of combination", x.Kind), "write cross, union, join or group")
	}
	var errs []error
	if len(x.Of) < 2 {
		errs = append(errs,
			invalid(path+".of", fmt.Sprintf("%s combines %d", x.Kind, len(x.Of)), `give it two or more over "INPUT" { … } blocks`))
	}
	keyed := 0
	for i := range x.Of {
		if HasKey(&x.Of[i]) {
			keyed++
		}
	}
	if x.Kind == kindCross && byKey && keyed != 1 {
		return nil, invalid(path+".kind", fmt.Sprintf("%d parts of a cross within a join or group have a key", keyed),
			"give a key to exactly one of them: it is the tuple's")
	}
	for i := range x.Of {
		needsKey := true // the parts of a join or group need keys
		switch x.Kind {
		case kindUnion:
			needsKey = byKey
		case kindCross:
			needsKey = byKey && HasKey(&x.Of[i])
		}
		part, err := c.compile(r, &x.Of[i], fmt.Sprintf("%s.of[%d]", path, i), needsKey)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if part.outer && x.Kind != kindJoin && (x.Kind != kindUnion || !byKey) {
			errs = append(errs, invalid(fmt.Sprintf("%s.of[%d].over.outer", path, i), "outer only applies in a join", "leave it out"))
		}
		e.operands = append(e.operands, part)
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	if x.Kind == kindUnion {
		e.outer = e.operands[0].outer
		if i := slices.IndexFunc(e.operands, func(p *expr) bool { return p.outer != e.outer }); i >= 0 {
			return nil, invalid(path+".of", "some parts of a union are outer and some are not",
				"write outer = true in all of them or in none")
		}
	}
	return e, nil
}

// HasKey reports whether the data of a block have a key.
func HasKey(x *sheaf.Combine) bool {
	switch x.Kind {
	case kindOver:
		return x.Over != nil && x.Over.Key != ""
	case kindJoin, kindGroup:
		return true
	}
	return slices.ContainsFunc(x.Of, func(part sheaf.Combine) bool { return HasKey(&part) })
}

func (c *combination) compileOver(r *Rule, o *sheaf.Over, path string, byKey bool) (*expr, error) {
	if o == nil {
		return nil, invalid(path, "over names no input", `write over "INPUT" { … }`)
	}
	index := slices.IndexFunc(r.inputs, func(in sheaf.Input) bool { return in.Name == o.Input })
	if index < 0 {
		return nil, invalid(path+".input", fmt.Sprintf("there is no input %q", o.Input), "name an input of the job that is not broadcast")
	}
	leaf := &selector{rule: &Rule{dots: r.dots, confirmsSkipping: r.confirmsSkipping, inputs: r.inputs[index : index+1], field: path,
		onlyInput: int32(index)}}
	err := relocateErrors(path, leaf.rule.setGlob(r.inputs[index].Mount, o.Glob, o.Match))
	leaf.rule.inputs = r.inputs
	switch {
	case byKey && o.Key == "":
		err = errors.Join(err,
			invalid(path+".key", fmt.Sprintf("input %q has no key, which join and group need", o.Input), `write key = "…(…)…"`))
	case !byKey && o.Key != "":
		err = errors.Join(err, invalid(path+".key", "key only applies in join and group", "leave it out, or write join"))
	case byKey:
		var keyErr error
		leaf.key, keyErr = compileKeyPattern(path+".key", "key", o.Key)
		err = errors.Join(err, keyErr)
	}
	if err != nil {
		return nil, err
	}
	c.leaves = append(c.leaves, leaf)
	return &expr{kind: kindOver, leafIndex: len(c.leaves) - 1, byKey: byKey, outer: o.Outer}, nil
}

// relocateErrors changes the field of errors about the split's own arguments to that of a block.
func relocateErrors(path string, err error) error {
	var errs []error
	for _, e := range userErrors(err) {
		index := *e
		index.Field = path + strings.TrimPrefix(e.Field, "split")
		errs = append(errs, &index)
	}
	return errors.Join(errs...)
}
