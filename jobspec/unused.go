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

// warnUnused warns about values that have no effect: a -var that the jobspec never reads, and a repeated key of an object.
func (d *decoder) warnUnused(body *hclsyntax.Body, opts Options) {
	unused := maps.Clone(opts.Vars)
	_ = hclsyntax.VisitAll(body, func(n hclsyntax.Node) hcl.Diagnostics { // the visitor returns no errors
		if object, ok := n.(*hclsyntax.ObjectConsExpr); ok {
			d.warnRepeatedKeys(object)
		}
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

func (d *decoder) warnRepeatedKeys(object *hclsyntax.ObjectConsExpr) {
	seen := map[string]bool{}
	for _, item := range object.Items {
		key := strings.Trim(d.sourceText(item.KeyExpr.Range()), `"`)
		if seen[key] && len(d.warnings) < maxDiagnostics {
			d.warnings = append(d.warnings, d.diagnosticAt(item.KeyExpr.Range(), &sheaf.Error{
				Msg: fmt.Sprintf("key %s is set twice, and only its last value counts", quoted(key)), Hint: "keep one of them",
			}))
		}
		seen[key] = true
	}
}

// warnEmptyEntrypoint warns about entrypoint = [], with which Compose clears an image's entrypoint. Here it has always kept that.
func (d *decoder) warnEmptyEntrypoint(path string, t *sheaf.Task) {
	if list, ok := t.Config[sheaf.EntrypointArgument].([]any); ok && len(list) == 0 && t.IsContainer() {
		rng, _ := d.locate(path + ".config." + sheaf.EntrypointArgument)
		d.warnings = append(d.warnings, d.diagnosticAt(rng, &sheaf.Error{
			Msg: "entrypoint = [] has no effect: the image's entrypoint runs", Hint: `to clear it, write entrypoint = [""]`,
		}))
	}
}
