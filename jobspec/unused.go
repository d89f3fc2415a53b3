package jobspec

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// warnUnused warns about a -var for a variable that the jobspec declares but never reads.
func (d *decoder) warnUnused(body *hclsyntax.Body, opts Options) {
	if len(opts.Vars) == 0 {
		return
	}
	unused := maps.Clone(opts.Vars)
	_ = hclsyntax.VisitAll(body, func(n hclsyntax.Node) hcl.Diagnostics { // the visitor returns no errors
		e, ok := n.(*hclsyntax.ScopeTraversalExpr)
		if !ok || e.Traversal.RootName() != "var" {
			return nil
		}
		if len(e.Traversal) == 1 { // as in lookup(var, …)
			clear(unused)
			return nil
		}
		switch step := e.Traversal[1].(type) {
		case hcl.TraverseAttr:
			delete(unused, step.Name)
		case hcl.TraverseIndex:
			if key, _ := step.Key.Unmark(); key.Type() == cty.String {
				delete(unused, key.AsString())
			}
		}
		return nil
	})
	for _, name := range slices.Sorted(maps.Keys(unused)) {
		d.warnings = append(d.warnings, Diagnostic{Problem: &sheaf.Error{
			Msg: fmt.Sprintf("-var %s has no effect: the jobspec never reads var.%s", name, name),
		}})
	}
}
