package cmdline

import (
	"os/exec"
	"slices"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	assignment   = lazy.Regexp(`(?s)^([A-Za-z_]\w*)=(.*)$`)
	functionName = lazy.Regexp(`^\w[\w.:-]*$`)
)

// cutAssignments turns NAME=VALUE before the program into variables, as a shell does, and returns the other arguments.
func (c *Command) cutAssignments(s *scanner, args []string) []string {
	for ; len(args) > 1 && args[1] != ""; args = args[1:] {
		m := assignment.FindStringSubmatch(args[0])
		if m == nil {
			break
		}
		if _, err := exec.LookPath(args[0]); err == nil { // such as seed=1/train
			break
		}
		c.env[m[1]] = s.scan(m[2])
	}
	return args
}

// callFunction lets bash run the program if it is a function that the caller has exported.
func (c *Command) callFunction() error {
	if name := c.args[0].String(); functionName.MatchString(name) && isFunction(name) {
		c.args = slices.Concat(defaultShell(false), []word{literalWord(name + ` "$@"`)}, c.args)
	}
	return nil
}
