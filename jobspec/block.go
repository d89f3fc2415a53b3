package jobspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// block reads a block of the grammar. The caller reads each possible argument and inner block once, whether it is present or not;
// reportUnknown then reports the unknown ones.
type block struct {
	*decoder
	kind        string // as written: "task"
	label       string
	path        string // JSON path, "" for the job
	header      hcl.Range
	body        *hclsyntax.Body
	knownArgs   map[string]bool // read so far
	knownBlocks map[string]bool
}

func (d *decoder) block(b *hclsyntax.Block, path string) *block {
	header := hcl.RangeBetween(b.TypeRange, b.DefRange())
	if _, ok := d.positions[path]; !ok {
		d.positions[path] = header
	}
	return &block{decoder: d, kind: b.Type, path: path, header: header, body: b.Body, knownArgs: map[string]bool{},
		knownBlocks: map[string]bool{}}
}

// field returns the JSON path of an argument.
func (b *block) field(name string) string {
	if b.path == "" {
		return name
	}
	return b.path + "." + name
}

// expr returns the expression of an argument, or nil if it is missing.
func (b *block) expr(name string) hclsyntax.Expression {
	b.knownArgs[name] = true
	a := b.body.Attributes[name]
	if a == nil {
		return nil
	}
	b.positions[b.field(name)] = a.Expr.Range()
	return a.Expr
}

// value returns the value of an argument. ok is false if it is missing, null (which means the same) or invalid.
func (b *block) value(name string) (v cty.Value, ok bool) { return b.evalArg(name, b.eval) }

// stringValue is like value, for string arguments.
func (b *block) stringValue(name string) (v cty.Value, ok bool) { return b.evalArg(name, b.evalString) }

func (b *block) evalArg(name string, eval func(string, hclsyntax.Expression) (cty.Value, bool)) (v cty.Value, ok bool) {
	e := b.expr(name)
	if e == nil {
		return cty.NilVal, false
	}
	v, ok = eval(b.field(name), e)
	if ok && v.IsNull() {
		delete(b.positions, b.field(name))
		return cty.NilVal, false
	}
	return v, ok
}

// reportArg reports an error in the value of an argument.
func (b *block) reportArg(name, msg, limit, hint string) {
	field := b.field(name)
	b.report(b.positions[field], sheaf.Invalid.New(msg).WithField(field).WithLimit(limit).WithHint(hint))
}

// eachBlock calls read for every inner block of a kind, in order. Blocks of a list have the path field[i]. labels is 0 or
// 1.
func (b *block) eachBlock(kind, field string, labels int, read func(in *block)) {
	b.knownBlocks[kind] = true
	n := 0
	for _, x := range b.body.Blocks {
		if x.Type != kind {
			continue
		}
		in := b.decoder.block(x, fmt.Sprintf("%s[%d]", b.field(field), n))
		n++
		if in.checkLabels(x, labels) {
			read(in)
		}
	}
}

// singleBlock calls read for an inner block that may occur only once.
func (b *block) singleBlock(kind string, labels int, read func(in *block)) (found bool) {
	b.knownBlocks[kind] = true
	for _, x := range b.body.Blocks {
		if x.Type != kind {
			continue
		}
		if found {
			b.report(x.DefRange(), sheaf.Invalid.Errorf("there is a second %s block", kind).WithField(b.field(kind)+"[1]").WithLimit("1").
				WithHint("keep one of them"))
			continue
		}
		found = true
		in := b.decoder.block(x, b.field(kind))
		if in.checkLabels(x, labels) {
			read(in)
		}
	}
	return found
}

// checkLabels checks the number of labels and stores the label.
func (b *block) checkLabels(x *hclsyntax.Block, labels int) bool {
	switch {
	case len(x.Labels) == labels:
		if labels == 1 {
			b.label = x.Labels[0]
			b.positions[b.field("name")] = x.LabelRanges[0]
		}
		return true
	case labels == 0:
		b.report(x.LabelRanges[0], sheaf.Invalid.Errorf("a %s block has no name", b.kind).WithField(b.path).
			WithHintf("write %s { … }", b.kind))
		return false
	case len(x.Labels) == 0:
		b.report(x.TypeRange, sheaf.Invalid.Errorf("the %s block needs a name", b.kind).WithField(b.field("name")).
			WithHintf(`write %s "NAME" { … }`, b.kind))
	default:
		b.report(x.LabelRanges[1], sheaf.Invalid.Errorf("the %s block has %d names", b.kind, len(x.Labels)).WithField(b.field("name")).
			WithLimit("1").WithHintf(`write %s "NAME" { … }`, b.kind))
	}
	b.label = "unnamed"
	return true
}

// reportUnknown reports unknown arguments and blocks.
func (b *block) reportUnknown() {
	for _, a := range attributesInOrder(b.body.Attributes) {
		if b.knownArgs[a.Name] {
			continue
		}
		p := &sheaf.Error{Class: sheaf.Invalid, Field: b.field(a.Name)}
		if b.knownBlocks[a.Name] {
			p.Msg = fmt.Sprintf("%s is a block, not an argument", a.Name)
			p.Hint = fmt.Sprintf("write %s { … } without the =, one argument a line", a.Name)
			b.failedPaths[b.field(a.Name)] = true
		} else {
			p.Msg = fmt.Sprintf("%s has no argument %s", b.title(), quoted(a.Name))
			p.Hint = b.suggestion(a.Name)
		}
		b.report(a.NameRange, p)
	}
	for _, x := range b.body.Blocks {
		if b.knownBlocks[x.Type] {
			continue
		}
		p := &sheaf.Error{Class: sheaf.Invalid, Field: b.field(x.Type)}
		if b.knownArgs[x.Type] {
			p.Msg = fmt.Sprintf("%s is an argument, not a block", x.Type)
			p.Hint = fmt.Sprintf("write %s = …", x.Type)
			if x.Type == "env" || x.Type == "meta" {
				p.Hint = fmt.Sprintf("write %s = { … }", x.Type)
			}
		} else {
			p.Msg = fmt.Sprintf("%s has no block %s", b.title(), quoted(x.Type))
			p.Hint = b.suggestion(x.Type)
		}
		b.report(x.TypeRange, p)
	}
}

// title returns the name of the block for messages.
func (b *block) title() string {
	if b.label != "" {
		return fmt.Sprintf("%s %s", b.kind, quoted(b.label))
	}
	return b.kind
}

// suggestion returns a hint with the known name most similar to name, or with all names allowed here.
func (b *block) suggestion(name string) string {
	args, blocks := slices.Sorted(maps.Keys(b.knownArgs)), slices.Sorted(maps.Keys(b.knownBlocks))
	if n := Nearest(name, append(slices.Clone(args), blocks...)); n != "" {
		return "did you mean " + quoted(n) + "?"
	}
	s := ""
	if len(args) > 0 {
		s = "arguments here: " + strings.Join(args, ", ")
	}
	if len(blocks) > 0 {
		if s != "" {
			s += "; "
		}
		s += "blocks here: " + strings.Join(blocks, ", ")
	}
	return s
}

// attributesInOrder returns the arguments in the order of the file.
func attributesInOrder(attrs hclsyntax.Attributes) []*hclsyntax.Attribute {
	return slices.SortedFunc(maps.Values(attrs), func(a, b *hclsyntax.Attribute) int {
		return a.NameRange.Start.Byte - b.NameRange.Start.Byte
	})
}
