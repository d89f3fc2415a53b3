package cmdline

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// providedVariable matches variables that the shell sets, besides those that envvar knows.
var providedVariable = lazy.Regexp(`^(IFS|PIPESTATUS|REPLY|MAPFILE|OPT(ARG|IND)|E?UID|GROUPS|(OS|HOST|MACH)TYPE|FUNCNAME|` +
	`SHELL(OPTS)?|COPROC|PS4)$`)

// UnsetVariables returns the variables that the command's script reads without a default, although nothing seems to set them.
func (c *Command) UnsetVariables() []string { return c.unset }

func (c *Command) findUnset(file *syntax.File, text string) {
	var names []string
	handled := map[string]bool{}
	for n := range syntax.Preorder(file) {
		switch n := n.(type) {
		case *syntax.CallExpr:
			if len(n.Args) > 0 && runsOtherCode(n.Args[0].Lit()) {
				return // it may set any
			}
		case *syntax.ParamExp:
			if n.Param != nil {
				names = append(names, envvar.Compared("$"+n.Param.Value)...)
				if n.Exp != nil && n.Exp.Op <= syntax.AssignUnsetOrNull { // it has a default
					handled[n.Param.Value] = true
				}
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

// runsOtherCode reports whether a command of a script runs code that the script does not show.
func runsOtherCode(command string) bool {
	return command == "." || command == "source" || command == "eval" || isFunction(command)
}
