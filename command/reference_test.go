package command

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
)

var update = flag.Bool("update", false, "regenerate docs/commands.md")

const (
	referencePage = "../docs/commands.md"
	// generatedMarker marks the end of the handwritten part of the page.
	generatedMarker = "<!-- Everything below is made by: go test ./command -run TestReference -update -->\n"
)

// TestReference: docs/commands.md matches the commands' help.
func TestReference(t *testing.T) {
	page, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	intro, _, found := strings.Cut(string(page), generatedMarker)
	if !found {
		t.Fatalf("%s: got no marker, want the line %s", referencePage, generatedMarker)
	}
	t.Setenv("NO_COLOR", "")
	want := intro + generatedMarker + reference(commandTree())
	if *update {
		if err := os.WriteFile(referencePage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if want != string(page) {
		t.Errorf("%s is not up to date: go test ./command -run TestReference -update", referencePage)
	}
}

// reference returns the flags of all commands, then a section for each group of commands.
func reference(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("\n## Flags of every command\n\n")
	b.WriteString(flagTable(root.PersistentFlags()))
	b.WriteString("\n## Single commands\n")
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && !c.HasSubCommands() {
			describe(&b, c)
		}
	}
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && c.HasSubCommands() {
			fmt.Fprintf(&b, "\n## %s\n\n%s.\n", c.CommandPath(), c.Short)
			describeAll(&b, c)
		}
	}
	return b.String()
}

func describeAll(b *strings.Builder, group *cobra.Command) {
	for _, c := range group.Commands() {
		switch {
		case !c.IsAvailableCommand():
		case c.HasSubCommands():
			describeAll(b, c)
		default:
			describe(b, c)
		}
	}
}

// indentedLines matches a table or an example in a help text. It becomes a paragraph of its own, so that its lines are not joined.
var indentedLines = regexp.MustCompile(`(?m)(^  .*\n?)+`)

// describe writes a command's usage, description, flags and examples.
func describe(b *strings.Builder, c *cobra.Command) {
	fmt.Fprintf(b, "\n### %s\n\n`%s %s`\n", c.CommandPath(), c.Parent().CommandPath(), c.Use)
	long := indentedLines.ReplaceAllString(strings.ReplaceAll(c.Long, exit.Help, ""), "\n$0\n")
	for _, paragraph := range strings.Split(long, "\n\n") {
		paragraph = strings.Trim(paragraph, "\n")
		switch {
		case strings.HasPrefix(paragraph, "  ") && strings.Contains(paragraph, "agent "):
			b.WriteString("\n" + commandList(paragraph))
		case strings.HasPrefix(paragraph, "  "):
			fmt.Fprintf(b, "\n```text\n%s\n```\n", paragraph)
		case paragraph != "":
			fmt.Fprintf(b, "\n%s\n", wrapLines(markdown(paragraph)))
		}
	}
	if c.HasAvailableLocalFlags() {
		b.WriteString("\n" + flagTable(c.LocalFlags()))
	}
	if c.Example != "" {
		b.WriteString("\nExamples:\n\n" + commandList(c.Example))
	}
}

func commandList(lines string) string {
	var b strings.Builder
	for line := range strings.Lines(lines) {
		fmt.Fprintf(&b, "- `%s`\n", strings.TrimSpace(line))
	}
	return b.String()
}

func flagTable(flags *pflag.FlagSet) string {
	var b strings.Builder
	b.WriteString("| Flag | Meaning |\n|---|---|\n")
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		usage = strings.ReplaceAll(markdown(usage), "|", `\|`)
		if f.Value.Type() != "bool" && !strings.Contains("|||0|0s|-1|[]|", "|"+f.DefValue+"|") {
			usage += fmt.Sprintf(" (default `%s`)", f.DefValue)
		}
		value = strings.TrimSuffix(value, "Array")
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.TrimSpace("-"+f.Name+" "+value), usage)
	})
	return b.String()
}

// literal matches flags, the "-" for stdin, and environment variables.
var literal = regexp.MustCompile(`(^|[\s(])(-[a-z][a-z0-9-]*|SHEAF_[A-Z_]+|- )`)

// markdown converts text of the help to Markdown, with literals as code.
func markdown(text string) string {
	parts := strings.Split(text, "`")
	for i := 0; i < len(parts); i += 2 {
		marked := strings.ReplaceAll(literal.ReplaceAllString(parts[i], "$1`$2`"), "- `", "-` ")
		parts[i] = strings.NewReplacer("<", `\<`, "*", `\*`).Replace(marked)
	}
	return strings.Join(parts, "`")
}

// wrapLines breaks lines at 120 columns.
func wrapLines(text string) string {
	var b strings.Builder
	column := 0
	for _, word := range strings.Fields(text) {
		n := utf8.RuneCountInString(word)
		switch {
		case column == 0:
		case column+1+n > 120:
			b.WriteByte('\n')
			column = 0
		default:
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += n
	}
	return b.String()
}
