package ignored

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/output"
)

// Rule is a row of the table.
type Rule struct {
	condition string // it follows "has no effect", and may have a remedy in a second line
	flags     []string
}

func rule(condition string, flags ...string) Rule { return Rule{condition, flags} }

// With fills in the verbs of the condition.
func (r Rule) With(args ...any) Rule { return Rule{fmt.Sprintf(r.condition, args...), r.flags} }

// Warn warns about each flag of the rule, and each of more, that is set and has had no such warning.
func (r Rule) Warn(ui *output.UI, set *pflag.FlagSet, more ...string) {
	for _, name := range slices.Concat(r.flags, more) {
		if set.Changed(name) && ui.MarkIgnored(name) {
			r.WarnOf(ui, "-"+name)
		}
	}
}

// WarnOf warns about a setting or a value.
func (r Rule) WarnOf(ui *output.UI, subject string) {
	separator := " "
	if strings.HasPrefix(r.condition, ":") {
		separator = ""
	}
	ui.Warn(subject + " has no effect" + separator + r.condition)
}
