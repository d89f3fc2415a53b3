package command

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

func init() { cobra.AddTemplateFunc("flagSections", flagSections) }

// flagLine matches a line of flag usages, with the text behind the dashes and the description. It skips the values of a switch.
var flagLine = lazy.Regexp(`^ {2}(-h, | {4})--(.*?)(?:\[=true\|false\])? {3,}(.*)$`)

// oneDash rewrites flag usages with a single dash, as this program documents them.
func oneDash(usages string) string {
	lines := strings.Split(usages, "\n")
	names := make([]string, len(lines))
	width := 0
	for i, line := range lines {
		if m := flagLine.FindStringSubmatch(line); m != nil {
			names[i] = strings.TrimSpace(m[1] + "-" + m[2])
			width = max(width, len(names[i]))
		}
	}
	for i, line := range lines {
		if names[i] != "" {
			lines[i] = fmt.Sprintf("  %-*s   %s", width, names[i], flagLine.FindStringSubmatch(line)[3])
		}
	}
	return strings.Join(lines, "\n")
}

// oneDashUsage rewrites cobra's usage template to show flags by topic, and with a single dash.
func oneDashUsage(usage string) string {
	return strings.NewReplacer(
		"Global Flags:\n{{.InheritedFlags.FlagUsages", `{{flagSections "`+globalFlags+`" .InheritedFlags`,
		"Flags:\n{{.LocalFlags.FlagUsages", `{{flagSections "Flags" .LocalFlags`,
		"--help", "-help",
	).Replace(usage)
}

// showCommonFlags makes -help list only the named flags of a command, in that order. `agent help COMMAND` lists all.
func showCommonFlags(c *cobra.Command, names string) {
	c.SetHelpFunc(func(c *cobra.Command, args []string) {
		if !c.Flags().Changed("help") {
			c.Root().HelpFunc()(c, args)
			return
		}
		common := pflag.NewFlagSet("common", pflag.ContinueOnError)
		common.SortFlags = false
		for name := range strings.FieldsSeq(names) {
			common.AddFlag(c.Flags().Lookup(name))
		}
		_, _ = fmt.Fprintf(c.OutOrStdout(), "%s\n\nUsage:\n  %s\n\nExamples:\n%s\n\nCommon flags:\n%s\n`%s help %s` lists all flags.\n",
			c.Long, c.UseLine(), c.Example, oneDash(common.FlagUsages()), c.Root().Name(), c.Name())
	})
}

func helpCommand() *cobra.Command {
	c := newCommand("help [COMMAND]", "Explain a command", "Shows a command's description and flags.",
		func(c *cobra.Command, args []string) error {
			found, rest, err := c.Root().Find(args)
			if err != nil || len(rest) > 0 {
				return exit.Usagef("unknown command %q: see `%s -help`", strings.Join(args, " "), c.Root().Name())
			}
			return found.Help()
		})
	c.Args = nil
	c.GroupID = commandGroups[1].title
	return c
}
