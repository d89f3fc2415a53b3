package command

import (
	"flag"
	"fmt"
	"maps"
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

const referenceIntroduction = "# Commands and flags\n\nThis page is generated from the help texts. `agent help COMMAND` adds a " +
	"description and examples, and\n[Command line](commands.md) has the exit codes and variables. These flags apply to all commands:\n\n"

var markdownEscaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "<", `\<`)

// TestReferencePage keeps the manual's list of commands and flags the same as the help texts.
func TestReferencePage(t *testing.T) {
	t.Setenv("NO_COLOR", "")
	page, root := reference{firstUse: map[string]string{}}, rootCommand(newEnv("", &output.UI{}))
	page.WriteString(referenceIntroduction)
	page.writeFlags("", root.CommandPath(), root.PersistentFlags())
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() {
			fmt.Fprintf(&page, "\n## %s\n\n", c.CommandPath())
			page.writeCommand(c)
		}
	}
	if *updateReference {
		writeFile(t, referencePage, page.String())
	}
	if got, _ := os.ReadFile(referencePage); string(got) != page.String() {
		t.Errorf("got an outdated %s, want that of `make command-reference`", referencePage)
	}
}

// reference is a page that describes each flag once.
type reference struct {
	strings.Builder
	firstUse map[string]string // the command under which a description stands
}

func (r *reference) writeCommand(c *cobra.Command) {
	for _, sub := range c.Commands() {
		r.writeCommand(sub)
	}
	if !c.HasSubCommands() && c.IsAvailableCommand() {
		r.writeItem("", fmt.Sprintf("**`%s %s`**: %s", c.Parent().CommandPath(), c.Use, c.Short))
		r.writeFlags("  ", c.CommandPath(), c.LocalFlags())
	}
}

func (r *reference) writeFlags(indent, command string, flags *pflag.FlagSet) {
	repeated := map[string][]string{} // by the command that has described them
	flags.VisitAll(func(f *pflag.Flag) {
		value, meaning := pflag.UnquoteUsage(f)
		if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
			meaning += " (default: " + f.DefValue + ")"
		}
		description := fmt.Sprintf("`-%s`: %s", strings.TrimSpace(f.Name+" "+value), markdownEscaper.Replace(meaning))
		switch first := r.firstUse[description]; {
		case f.Hidden:
		case first != "" && command != "agent run" && command != "agent job run": // most readers come for these two
			repeated[first] = append(repeated[first], "`-"+f.Name+"`")
		default:
			r.firstUse[description] = command
			r.writeItem(indent, description)
		}
	})
	for _, first := range slices.Sorted(maps.Keys(repeated)) {
		r.writeItem(indent, fmt.Sprintf("%s: see `%s`", strings.Join(repeated[first], ", "), strings.TrimPrefix(first, "agent ")))
	}
}

// writeItem writes an item of a list, in lines that fit the screen.
func (r *reference) writeItem(indent, text string) {
	const columns = 118 // a lone dash stays on its line, where it begins no item
	line := indent + "-"
	for word := range strings.FieldsSeq(text) {
		if len(line)+1+len(word) > columns && word != "-" {
			r.WriteString(line + "\n")
			line = indent + " "
		}
		line += " " + word
	}
	r.WriteString(line + "\n")
}
