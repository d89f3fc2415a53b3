package cmdline

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/internal/envvar"
)

// providedVariable matches variables that the shell sets, besides those that envvar knows.
var providedVariable = regexp.MustCompile(`^(IFS|PIPESTATUS|REPLY|MAPFILE|OPT(ARG|IND)|E?UID|GROUPS|(OS|HOST|MACH)TYPE|FUNCNAME|` +
	`SHELL(OPTS)?|COPROC|PS4)$`)

// UnsetVariables returns the variables that the command's script reads without a default, although nothing seems to set them.
func (c *Command) UnsetVariables() []string { return c.unset }

func (c *Command) findUnset(file *syntax.File, text string) {
	var names []string
	handled := map[string]bool{}
	for n := range syntax.Preorder(file) {
		switch n := n.(type) {
		case *syntax.CallExpr:
			if len(n.Args) > 0 && (slices.Contains([]string{".", "source", "eval"}, n.Args[0].Lit()) ||
				os.Getenv("BASH_FUNC_"+n.Args[0].Lit()+"%%") != "") {
				return // it may set any
			}
		case *syntax.ParamExp:
			if n.Param != nil {
				names = append(names, envvar.Compared("$"+n.Param.Value)...)
				handled[n.Param.Value] = handled[n.Param.Value] || n.Exp != nil && n.Exp.Op <= syntax.AssignUnsetOrNull
			}
		}
	}
	slices.Sort(names)
	c.unset = slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		_, exported := os.LookupEnv(name)
		_, given := c.env[name]
		if exported || given || handled[name] || providedVariable.MatchString(name) {
			return true
		}
		// Without a $ before it, the name is probably assigned: by =, for, read and so on.
		bare := regexp.MustCompile(`(^|[^\w$/.-])` + name + `\b`)
		return bare.MatchString(strings.NewReplacer("${#", "$", "${!", "$", "${", "$").Replace(text))
	})
}
