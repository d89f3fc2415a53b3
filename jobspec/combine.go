package jobspec

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// The kinds of combinations, except for leaves, which name an input.
var combinators = []string{"cross", "union", "join", "group"}

const leafKind = "over"

// combinations reads the cross, union, join and group blocks in order, each with its inner blocks.
func (b *block) combinations(path string) []sheaf.Combine {
	for _, kind := range combinators {
		b.knownBlocks[kind] = true
	}
	var list []sheaf.Combine
	for _, x := range b.body.Blocks {
		switch {
		case slices.Contains(combinators, x.Type):
			field := path
			if b.kind != "split" {
				field = fmt.Sprintf("%s[%d]", path, len(list))
			}
			in := b.decoder.block(x, field)
			if !in.checkLabels(x, 0) {
				continue
			}
			in.knownBlocks[leafKind] = true
			c := sheaf.Combine{Kind: x.Type, Of: in.combinations(in.field("of"))}
			in.reportUnknown()
			list = append(list, c)
		case x.Type == leafKind && b.kind != "split":
			in := b.decoder.block(x, fmt.Sprintf("%s[%d]", path, len(list)))
			if !in.checkLabels(x, 1) {
				continue
			}
			in.path += "." + leafKind
			o := &sheaf.Over{Input: in.label}
			b.positions[in.field("input")] = in.header
			in.startTemplateArg("glob", &o.Glob)
			in.stringArg("match", &o.Match)
			in.stringArg("key", &o.Key)
			in.boolArg("outer", &o.Outer)
			in.reportUnknown()
			list = append(list, sheaf.Combine{Kind: leafKind, Over: o})
		}
	}
	return list
}

func (w *writer) combine(x *sheaf.Combine) {
	if x.Kind == leafKind && x.Over != nil {
		w.open(leafKind, x.Over.Input)
		w.startTemplateArg("glob", x.Over.Glob)
		w.stringArg("match", x.Over.Match, "")
		w.stringArg("key", x.Over.Key, "")
		w.boolArg("outer", x.Over.Outer, false)
		w.close()
		return
	}
	w.open(x.Kind, "")
	for i := range x.Of {
		w.combine(&x.Of[i])
	}
	w.close()
}
