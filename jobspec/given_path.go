package jobspec

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/internal/hostpath"
)

// givenPath makes a relative path absolute if the caller has typed its beginning, and only the working directory has it. A user who runs
// a shared jobspec means the files of the study, and its author those beside the jobspec.
func (b *block) givenPath(name string, p *string) {
	a := b.body.Attributes[name]
	if a == nil || b.workDir == "" || b.dir == "" || *p == "" || scheme(*p) != "" || filepath.IsAbs(expandHome(*p, b.home)) ||
		!b.givenVariables[leadingVariable(a.Expr)] {
		return
	}
	known := *p
	if before, _, isTemplate := strings.Cut(known, "${"); isTemplate { // a start fills in the rest
		known, _ = filepath.Split(before)
	}
	atJobspec, atWorkDir := hostpath.Join(b.dir, known), hostpath.Join(b.workDir, known)
	typed, err := os.Stat(atWorkDir)
	if err != nil {
		return
	}
	switch other, err := os.Stat(atJobspec); {
	case err != nil:
		*p = hostpath.Join(b.workDir, *p)
	case !os.SameFile(typed, other):
		b.reportArg(name, fmt.Sprintf("%s may be %s or %s", quoted(*p), atWorkDir, atJobspec), "",
			fmt.Sprintf("give the absolute path in variable %s", quoted(leadingVariable(a.Expr))))
	}
}

// leadingVariable returns the name of the variable with which the value of an expression begins, or "".
func leadingVariable(e hclsyntax.Expression) string {
	switch e := unwrapOperation(e).(type) {
	case *hclsyntax.TemplateWrapExpr:
		return leadingVariable(e.Wrapped)
	case *hclsyntax.TemplateExpr:
		if len(e.Parts) > 0 {
			return leadingVariable(e.Parts[0])
		}
	case *hclsyntax.ScopeTraversalExpr:
		if name, ok := dottedName(e.Traversal[:min(2, len(e.Traversal))]); ok && e.Traversal.RootName() == "var" {
			return strings.TrimPrefix(name, "var.")
		}
	}
	return ""
}
