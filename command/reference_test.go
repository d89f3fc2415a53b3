package command

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/output"
)

var updateReference = flag.Bool("update-reference", false, "write "+referencePage)

const referencePage = "../docs/command-reference.md"

var markdownEscaper = strings.NewReplacer(`\`, `\\`, "|", `\|`, "*", `\*`, "<", `\<`, "\n", " ")

// TestReferencePage keeps the manual's list of commands and flags the same as the help texts.
func TestReferencePage(t *testing.T) {
	t.Setenv("NO_COLOR", "")
	var page strings.Builder
	page.WriteString("# Commands and flags\n\nThis page is generated from the help texts. `agent help COMMAND` adds a description and " +
		"examples, and\n[Command line](commands.md) has the exit codes and variables. These flags apply to all commands:\n")
	root := rootCommand(newEnv("", &output.UI{}))
	writeFlags(&page, root.PersistentFlags())
	writeCommands(&page, root)
	if *updateReference {
		writeFile(t, referencePage, page.String())
	}
	if got, _ := os.ReadFile(referencePage); string(got) != page.String() {
		t.Errorf("got an outdated %s, want that of `make command-reference`", referencePage)
	}
}

func writeCommands(page *strings.Builder, group *cobra.Command) {
	for _, c := range group.Commands() {
		if c.HasSubCommands() {
			writeCommands(page, c)
		} else if c.IsAvailableCommand() {
			fmt.Fprintf(page, "\n## %s\n\n%s:\n`%s %s`\n", c.CommandPath(), c.Short, group.CommandPath(), c.Use)
			writeFlags(page, c.LocalFlags())
		}
	}
}

func writeFlags(page *strings.Builder, flags *pflag.FlagSet) {
	if flags.HasAvailableFlags() {
		page.WriteString("\n| Flag | Meaning |\n|---|---|\n")
	}
	flags.VisitAll(func(f *pflag.Flag) {
		value, meaning := pflag.UnquoteUsage(f)
		if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
			meaning += " (default: " + f.DefValue + ")"
		}
		if !f.Hidden {
			name := strings.TrimSpace(f.Name + " " + strings.ReplaceAll(value, "|", `\|`))
			fmt.Fprintf(page, "| `-%s` | %s |\n", name, markdownEscaper.Replace(meaning))
		}
	})
}
