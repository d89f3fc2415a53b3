package cmdline

import (
	"os"
	"os/exec"
	"slices"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/jobspec/shellscript"
)

// stopsEarly reports whether the script of a one-argument command ends at its first failed step. It does not if it reads their status, or
// if it only calls a function of the caller, who has written that for an ordinary shell.
func (c *Command) stopsEarly(script word) bool {
	if script.isItem() {
		return true
	}
	file, err := shellscript.Parse(script.marked())
	if err == nil && len(file.Stmts) == 1 {
		if call, ok := file.Stmts[0].Cmd.(*syntax.CallExpr); ok && len(call.Args) > 0 && isFunction(call.Args[0].Lit()) {
			return false
		}
	}
	c.hasSteps = !shellscript.ReadsStatus(script.marked()) && err == nil && len(file.Stmts) > 1
	return !shellscript.ReadsStatus(script.marked())
}

func isFunction(name string) bool { return os.Getenv("BASH_FUNC_"+name+"%%") != "" }

// HasSteps reports whether the command is a script of several steps that ends at the first failed one.
func (c *Command) HasSteps() bool { return c.hasSteps }

// defaultShell returns the arguments before a script.
func defaultShell(stopsEarly bool) (words []word) {
	shell := []string{"bash", "-o", "pipefail", "-c"}
	if _, err := exec.LookPath("bash"); err != nil {
		shell = []string{"sh", "-c"}
	}
	if stopsEarly {
		shell[len(shell)-1] = "-ec"
	}
	for _, arg := range shell {
		words = append(words, literalWord(arg))
	}
	return words
}

// checkSubstitutions makes a failure within $(…) end a script that stops early. It follows rewriteScript.
func (c *Command) checkSubstitutions() error {
	if c.strictScript == 0 {
		return nil
	}
	c.args = slices.Clone(c.args)
	switch script := &c.args[c.strictScript]; {
	case !script.hasPlaceholder():
		*script = literalWord(shellscript.WithChecks(script.String()))
	case script.isItem() && c.anyReadsStatus((*script)[0]):
		*script = append(literalWord(shellscript.LenientIfReadsStatus), *script...)
	}
	return nil
}

// anyReadsStatus reports whether some command of a list handles failures itself.
func (c *Command) anyReadsStatus(command part) bool {
	for item := range c.list.Len() {
		if member, _ := c.list.Members(item); shellscript.ReadsStatus(c.value(command, position{item: item, member: member})) {
			return true
		}
	}
	return false
}

// Identity returns the words that identify the command in the history of returned files, which lasts across releases.
func (c *Command) Identity() []string {
	words := c.Typed()
	if c.strictScript > 0 {
		words[c.strictScript-1] = "-c"
	}
	return words
}
