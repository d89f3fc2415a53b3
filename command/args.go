package command

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/userfile"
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
		if rewritten := rewriteArg(c, arg); rewritten != "" {
			normalized = append(normalized, rewritten)
			continue
		}
		name, hasValue := flagName(arg)
		if name == "" {
			c = subcommand(c, arg)
			normalized = append(normalized, arg)
			continue
		}
		normalized = append(normalized, "--"+strings.TrimLeft(arg, "-"))
		f := c.Flag(name)
		takesValue := f != nil && f.NoOptDefVal == ""
		if !takesValue || hasValue || i+1 == len(args) {
			continue
		}
		i++
		next, _ := flagName(args[i])
		_, takesOptions := f.Annotations[target.TakesOptions]
		if c.Flag(next) != nil && !takesOptions {
			// The value was forgotten, as in -o -flat. Without the remaining arguments, pflag reports that.
			return normalized
		}
		normalized = append(normalized, args[i])
	}
	return normalized
}

// takesPaths is the annotation of a command whose arguments are paths and globs, which may begin with a dash.
const takesPaths = "paths"

// attachedNumber matches a flag of one letter with its number, as in -j4.
var attachedNumber = lazy.Regexp(`^-([a-z])([0-9]+)$`)

// rewriteArg returns the long form of -j4 and -0, and ./-x for a path -x that is not a flag. It returns "" for other arguments.
func rewriteArg(c *cobra.Command, arg string) string {
	m := attachedNumber.FindStringSubmatch(arg)
	if m != nil && c.Flag(m[1]) != nil {
		return "--" + m[1] + "=" + m[2]
	}
	if arg == "-0" && c.Flag("0") != nil {
		return "--0"
	}
	if c.Annotations[takesPaths] == "" || !strings.HasPrefix(arg, "-") {
		return ""
	}
	name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
	if c.Flag(name) != nil || slices.Contains([]string{"", "h", "help"}, name) {
		return ""
	}
	_, err := os.Lstat(arg)
	if err == nil || strings.ContainsAny(name, "*?[") {
		return "./" + arg
	}
	return ""
}

var startsWithLetter = lazy.Regexp(`^[A-Za-z]`)

// flagName returns the name in -name, --name or -name=value, or "" for any other argument and for -h.
func flagName(arg string) (name string, hasValue bool) {
	name, dashed := strings.CutPrefix(arg, "-")
	name = strings.TrimPrefix(name, "-")
	if !dashed || arg == "-h" || !startsWithLetter.MatchString(name) {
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

// expandHome replaces ~ in the flags of a command that name a FILE or a DIR, because shells leave it alone after = and in quotes. It
// also resolves link/.., so that the values are safe to join with other paths.
func expandHome(c *cobra.Command) (err error) {
	c.Flags().Visit(func(f *pflag.Flag) {
		kind, _ := pflag.UnquoteUsage(f)
		if kind == "FILE" || kind == "DIR" {
			err = cmp.Or(err, expandPaths(f.Value))
		}
	})
	return err
}

func expandPaths(value pflag.Value) error {
	expand := func(path string) string { return hostpath.Resolve(userfile.ExpandHome(path)) }
	if list, repeated := value.(pflag.SliceValue); repeated {
		paths := list.GetSlice()
		for i := range paths {
			paths[i] = expand(paths[i])
		}
		return list.Replace(paths)
	}
	path := expand(value.String())
	if path == value.String() {
		return nil
	}
	return value.Set(path)
}
