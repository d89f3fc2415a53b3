package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
)

func manualCommand(version string) *cobra.Command {
	c := newCommand("manual DIR", "Write the manual pages into a folder",
		"Writes a manual page for each command, generated from its help. Packages contain these pages.",
		func(c *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return exit.Usagef("create folder %q: %v", args[0], err)
			}
			return writeManual(c.Root(), args[0], version)
		})
	c.Example = "  agent manual ~/.local/share/man/man1 && man agent-job-run"
	return c
}

func writeManual(c *cobra.Command, dir, version string) error {
	name := manualName(c) + ".1"
	if err := os.WriteFile(filepath.Join(dir, name), []byte(manualPage(c, version)), 0o644); err != nil {
		return fmt.Errorf("write manual page: %w", err)
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			if err := writeManual(sub, dir, version); err != nil {
				return err
			}
		}
	}
	return nil
}

// manualName returns the name of a command's page: agent-job-run for `agent job run`, as `man agent job run` finds it.
func manualName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// manualPage describes a command in the format of man(7).
func manualPage(c *cobra.Command, version string) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"Sheaf %s\" \"Sheaf\"\n", strings.ToUpper(manualName(c)), roff(version))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff(manualName(c)), roff(strings.ToLower(c.Short[:1])+c.Short[1:]))
	synopsis := c.CommandPath() + strings.TrimPrefix(c.Use, c.Name())
	if c.HasSubCommands() {
		synopsis = c.CommandPath() + " COMMAND"
	}
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n", roff(synopsis))
	text, codes, hasCodes := strings.Cut(c.Long, exitCodesTitle)
	if text != "" {
		b.WriteString(".SH DESCRIPTION\n" + roffParagraphs(text))
	}
	if c.HasAvailableSubCommands() {
		b.WriteString(".SH COMMANDS\n")
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", roff(manualName(sub)), roff(sub.Short))
			}
		}
	}
	if c.HasAvailableLocalFlags() {
		b.WriteString(".SH OPTIONS\n" + roffFlags(c.LocalFlags()))
	}
	if c.Example != "" {
		b.WriteString(".SH EXAMPLES\n" + roffParagraphs(strings.TrimRight(c.Example, "\n")))
	}
	if hasCodes {
		b.WriteString(".SH EXIT STATUS\n" + roffParagraphs(codes))
	}
	if c.HasParent() {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", roff(manualName(c.Parent())))
	}
	return b.String()
}

func roffFlags(flags *pflag.FlagSet) string {
	var b strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, description := pflag.UnquoteUsage(f)
		if value != "" {
			value = " \\fI" + roff(strings.TrimSuffix(value, "Array")) + "\\fR"
		}
		fmt.Fprintf(&b, ".TP\n\\fB%s\\fR%s\n%s\n", roff("-"+f.Name), value, roff(description))
	})
	return b.String()
}

// roffParagraphs converts paragraphs. Indented ones keep their lines, as in the help.
func roffParagraphs(text string) string {
	var b strings.Builder
	for i, paragraph := range strings.Split(text, "\n\n") {
		if i > 0 {
			b.WriteString(".PP\n")
		}
		if strings.HasPrefix(paragraph, "  ") {
			b.WriteString(".nf\n" + roff(paragraph) + "\n.fi\n")
		} else {
			b.WriteString(roff(paragraph) + "\n")
		}
	}
	return b.String()
}

// roff escapes text. A line that begins with a dot or quote would be a request.
func roff(text string) string {
	lines := strings.Split(strings.NewReplacer(`\`, `\e`, "-", `\-`, "`", "").Replace(text), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}
