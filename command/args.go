package command

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/userfile"
)

// normalizeArgs rewrites -flag as --flag, because both mean the same here, while pflag would read -output=x as -o with the
// value "utput=x". It leaves -h, the values of flags, and everything after "--" unchanged.
func normalizeArgs(c *cobra.Command, args []string) []string {
	normalized := make([]string, 0, len(args))
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			return append(normalized, args[i:]...)
		}
		name, hasValue := flagName(arg)
		if name == "" {
			c = subcommand(c, arg)
			normalized = append(normalized, arg)
			continue
		}
		normalized = append(normalized, "--"+strings.TrimLeft(arg, "-"))
		if f := c.Flag(name); hasValue || f == nil || f.NoOptDefVal != "" || i+1 == len(args) {
			continue
		}
		i++
		if next, _ := flagName(args[i]); c.Flag(next) != nil {
			return normalized // the value was forgotten, as in -o -flat: pflag reports that
		}
		normalized = append(normalized, args[i])
	}
	return normalized
}

// flagName returns the name in -name, --name or -name=value, or "" for any other argument and for -h.
func flagName(arg string) (name string, hasValue bool) {
	name, dashed := strings.CutPrefix(arg, "-")
	name = strings.TrimPrefix(name, "-")
	if !dashed || name == "" || arg == "-h" || !(name[0] >= 'a' && name[0] <= 'z' || name[0] >= 'A' && name[0] <= 'Z') {
		return "", false
	}
	name, _, hasValue = strings.Cut(name, "=")
	return name, hasValue
}

// subcommand returns the command below c with a name, or else c.
func subcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return c
}

// expandHome replaces ~ in the flags of a command that name a FILE or a DIR. Shells do not, after a = or in quotes.
func expandHome(c *cobra.Command) (err error) {
	c.Flags().Visit(func(f *pflag.Flag) {
		if kind, _ := pflag.UnquoteUsage(f); kind != "FILE" && kind != "DIR" || err != nil {
			return
		}
		list, repeated := f.Value.(pflag.SliceValue)
		if !repeated {
			if path := userfile.ExpandHome(f.Value.String()); path != f.Value.String() {
				err = f.Value.Set(path)
			}
			return
		}
		paths := list.GetSlice()
		for i := range paths {
			paths[i] = userfile.ExpandHome(paths[i])
		}
		err = list.Replace(paths)
	})
	return err
}
