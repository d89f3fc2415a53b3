package cmdline

import (
	"os"
	"os/exec"
	"slices"

	"mvdan.cc/sh/v3/syntax"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/jobspec/shellscript"
)

// stopsEarly reports whether the script of a one-argument command ends at its first failed step. It does not if it only calls a function
// of the caller, who has written that for an ordinary shell.
func stopsEarly(script word) bool {
	file, err := shellscript.Parse(script.marked())
	if err != nil || len(file.Stmts) != 1 {
		return true
	}
	call, ok := file.Stmts[0].Cmd.(*syntax.CallExpr)
	return !ok || len(call.Args) == 0 || !isFunction(call.Args[0].Lit())
}

func isFunction(name string) bool { return os.Getenv("BASH_FUNC_"+name+"%%") != "" }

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

// newLaunch adds the checks to a script that stops early.
func (c *Command) newLaunch(script string, placeholders map[string]string) *shellscript.Launch {
	return shellscript.NewCommand(script, shellscript.Place{MayLackBash: c.lacksBash(), NeedsSignals: true, Placeholders: placeholders})
}

func (c *Command) lacksBash() bool { return c.typed[0].String() != "bash" }

// withChecks returns the text that the shell gets for the only script of a command.
func (c *Command) withChecks(script string, placeholders map[string]string) string {
	if c.strictScript == 0 {
		return script
	}
	c.launch = c.newLaunch(script, placeholders)
	return c.launch.Definitions() + c.launch.Command()
}

func (c *Command) setScript(index int, script word) {
	c.args = slices.Clone(c.args)
	c.args[index] = script
}

// checkListedScripts gives the checks to commands that are the items. They change only the values that the job gets, and not the items.
func (c *Command) checkListedScripts() {
	if c.strictScript == 0 {
		return
	}
	script := c.typed[c.strictScript][0]
	for item := range c.list.Len() {
		if shellscript.MayNeedChecks(c.listedScript(item)) {
			script.isChecked = true
			c.setScript(c.strictScript, append(literalWord(shellscript.Definitions(!c.lacksBash())), script))
			return
		}
	}
}

func (c *Command) listedScript(item int) string {
	member, _ := c.list.Members(item)
	return c.value(c.typed[c.strictScript][0], position{item: item, member: member})
}

// checkedValue returns the value of a part with isChecked.
func (c *Command) checkedValue(item int) string {
	script := c.listedScript(item)
	if !shellscript.MayNeedChecks(script) {
		return script
	}
	return c.newLaunch(script, nil).Command()
}

// HasChecks reports whether the command's stderr may have reports for [Command.Explain].
func (c *Command) HasChecks() bool { return c.strictScript > 0 }

// Explain is [shellscript.Launch.Explain] for any command. plan may be nil.
func (c *Command) Explain(plan *items.Plan, partition int, cause string, code int, stderr string) shellscript.Failure {
	launch := c.launch
	if launch == nil && c.strictScript > 0 && plan != nil {
		launch = c.newLaunch(c.listedScript(int(plan.Items(partition)[0])), nil)
	}
	if launch == nil {
		return shellscript.Failure{Cause: cause, Stderr: stderr}
	}
	return launch.Explain(cause, code, stderr)
}

// Identity returns the words that identify the command in the history of returned files, which lasts across releases.
func (c *Command) Identity() []string {
	words := c.Typed()
	if c.strictScript > 0 {
		words[c.strictScript-1] = "-c"
	}
	return words
}
