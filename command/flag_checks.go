package command

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/connection"
)

// streamFormats has the format flags of the commands that print a stream, which may be empty.
var streamFormats = map[string][]string{
	"agent events":        {"json", "t", "q"},
	"agent monitor":       {"json", "t", "q"},
	"agent input preview": {"json"},
	"agent job logs":      {"json", "t"},
}

// prepareFlags runs before every command. It warns about values that a later one replaces and about empty ones, which usually are
// unset shell variables, and it expands ~.
func (e *env) prepareFlags(c *cobra.Command, _ []string) error {
	if e.via.Forwards(c) {
		return nil
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		v, ok := f.Value.(*recordedValue)
		if !ok {
			return
		}
		last := v.values[len(v.values)-1]
		if slices.ContainsFunc(v.values, func(s string) bool { return s != last }) {
			e.ui.Warnf("-%s is set %d times, and only the last value counts", f.Name, len(v.values))
		}
		if last == "" && f.DefValue == "" {
			e.ui.WarnIgnored(c, "with an empty value", f.Name)
		}
	})
	if formats, ok := streamFormats[c.CommandPath()]; ok {
		e.ui.FormatUsed = true
		for _, name := range []string{"json", "t", "q"} {
			if !slices.Contains(formats, name) {
				e.ui.WarnIgnored(c, "with `"+c.CommandPath()+"`", name)
			}
		}
	}
	return expandHome(c)
}

// warnUnusedFlags runs after every command that succeeded, and warns about global flags that had no effect.
func (e *env) warnUnusedFlags(c *cobra.Command, _ []string) {
	if e.via.Forwards(c) {
		return
	}
	if !e.ui.FormatUsed {
		e.ui.WarnIgnored(c, "here: the command has no JSON form", "json", "t")
	}
	address := e.conn.Config().Address
	switch {
	case !e.conn.Used.Load():
		const condition = "here: the command contacts no cluster"
		e.ui.WarnIgnored(c, condition, connection.AgentFlags...)
		if !e.namespaceUsed {
			e.ui.WarnIgnored(c, condition, "namespace")
		}
	case strings.HasPrefix(address, "http://") && !strings.Contains(address, "https://"):
		e.ui.WarnIgnored(c, "with an http:// address", connection.TLSFlags...)
	}
}

// recordedValue is a flag with a single value that records each value it was set to.
type recordedValue struct {
	pflag.Value
	values []string
}

func (v *recordedValue) Set(s string) error {
	v.values = append(v.values, s)
	return v.Value.Set(s)
}

// recordValues wraps the single-valued flags of a command and its subcommands.
func recordValues(c *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		switch f.Value.(type) {
		case pflag.SliceValue, *recordedValue:
			return
		}
		if f.NoOptDefVal != "" {
			return
		}
		if f.DefValue == "0s" { // pflag hides this default only for its own type
			f.DefValue = "0"
		}
		f.Value = &recordedValue{Value: f.Value}
	}
	c.Flags().VisitAll(wrap)
	c.PersistentFlags().VisitAll(wrap)
	for _, sub := range c.Commands() {
		recordValues(sub)
	}
}
