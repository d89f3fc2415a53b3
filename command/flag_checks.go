package command

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/ignored"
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
		if _, means := f.Annotations[ignored.EmptyHasEffect]; last == "" && f.DefValue == "" && !means {
			ignored.EmptyValue.Warn(e.ui, c.Flags(), f.Name)
		}
	})
	if formats, ok := streamFormats[c.CommandPath()]; ok {
		e.ui.FormatUsed = true
		for _, name := range []string{"json", "t", "q"} {
			if !slices.Contains(formats, name) {
				ignored.InCommand.With(c.CommandPath()).Warn(e.ui, c.Flags(), name)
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
		ignored.NoJSON.Warn(e.ui, c.Flags())
	}
	address := e.conn.Config().Address
	switch {
	case !e.conn.Used.Load():
		ignored.NoCluster.Warn(e.ui, c.Flags(), connection.AgentFlags...)
		if !e.namespaceUsed {
			ignored.NoCluster.Warn(e.ui, c.Flags(), "namespace")
		}
	case strings.HasPrefix(address, "http://") && !strings.Contains(address, "https://"):
		ignored.PlainHTTP.Warn(e.ui, c.Flags(), connection.TLSFlags...)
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
