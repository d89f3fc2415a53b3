package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var (
	tlsFlags = []string{"ca-cert", "client-cert", "client-key", "tls-server-name"}
	// agentFlags select an agent and the credentials for it.
	agentFlags = append([]string{"address", "token", "region", "stale"}, tlsFlags...)
)

// streamFormats has the format flags of the commands that print a stream, which may be empty.
var streamFormats = map[string][]string{
	"agent events": {"json", "t", "q"}, "agent monitor": {"json", "t", "q"},
	"agent input preview": {"json"}, "agent job logs": {"json", "t"},
}

// reportIdleFlags makes every command warn about flags that have no effect for a reason that all commands share.
func (e *env) reportIdleFlags(root *cobra.Command) {
	recordValues(root)
	next := root.PersistentPreRunE
	root.PersistentPreRunE = func(c *cobra.Command, args []string) error {
		c.Flags().Visit(func(f *pflag.Flag) { e.checkValues(c, f) })
		if formats, ok := streamFormats[c.CommandPath()]; ok {
			e.usedFormat = true
			for _, name := range []string{"json", "t", "q"} {
				if !slices.Contains(formats, name) {
					e.idle(c, "with `"+c.CommandPath()+"`", name)
				}
			}
		}
		return next(c, args)
	}
	root.PersistentPostRun = func(c *cobra.Command, _ []string) {
		if !e.usedFormat {
			e.idle(c, "here: the command has no JSON form", "json", "t")
		}
		switch {
		case !e.usedCluster:
			const why = "here: the command contacts no cluster"
			e.idle(c, why, agentFlags...)
			if !e.usedNamespace {
				e.idle(c, why, "namespace")
			}
		case strings.HasPrefix(e.apiConfig().Address, "http://") && !strings.Contains(e.apiConfig().Address, "https://"):
			e.idle(c, "with an http:// address", tlsFlags...)
		}
	}
}

// idle warns about each of these flags that is set, once.
func (e *env) idle(c *cobra.Command, where string, names ...string) {
	for _, name := range names {
		if c.Flags().Changed(name) && !slices.Contains(e.idleFlags, name) {
			e.idleFlags = append(e.idleFlags, name)
			e.warn(fmt.Sprintf("-%s has no effect %s", name, where))
		}
	}
}

// checkValues warns about an empty value, which usually is an unset shell variable, and about values that a later one replaces.
func (e *env) checkValues(c *cobra.Command, f *pflag.Flag) {
	v, ok := f.Value.(*recordedValue)
	if !ok {
		return
	}
	last := v.values[len(v.values)-1]
	if slices.ContainsFunc(v.values, func(s string) bool { return s != last }) {
		e.warn(fmt.Sprintf("-%s is set %d times, and only the last value counts", f.Name, len(v.values)))
	}
	if last == "" && f.DefValue == "" {
		e.idle(c, "with an empty value", f.Name)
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

// warnOverridden warns about values of a repeatable flag that a later value with the same key replaces.
func (e *env) warnOverridden(flag string, values []string, key func(string) string) {
	seen := map[string]string{}
	for _, v := range values {
		k := key(v)
		if earlier, ok := seen[k]; ok && earlier != v {
			e.warn(fmt.Sprintf("-%s sets %s more than once, and only the last value counts", flag, printable(k)))
		}
		seen[k] = v
	}
}

// assignedName returns the NAME of NAME=VALUE.
func assignedName(s string) string {
	name, _, _ := strings.Cut(s, "=")
	return name
}
