package via

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// argument is a flag with its value, or a word before "--".
type argument struct {
	flag   string   // "" for a word
	prefix []string // what was typed before the value, the last without a space after it
	value  string
	isItem bool
	isPath bool
}

// line is a command line as it was typed. The host gets that, so that its messages quote what the user knows.
type line struct {
	args []argument
	tail []string // from "--" on
}

// parseLine splits the arguments of a command, which has accepted them.
func parseLine(c *cobra.Command, args []string) (l line) {
	if dash := slices.Index(args, "--"); dash >= 0 {
		args, l.tail = args[:dash], args[dash:]
	}
	names := strings.Count(c.CommandPath(), " ")
	for i := 0; i < len(args); i++ {
		typed, value, hasValue := strings.Cut(args[i], "=")
		f := c.Flag(strings.TrimLeft(typed, "-"))
		a := argument{prefix: []string{""}, value: args[i]}
		switch {
		case !strings.HasPrefix(typed, "-") || typed == "-":
			a.isItem, a.isPath = names == 0, names == 0
			names = max(names-1, 0)
		case f == nil: // such as -j4
		case hasValue:
			a = argument{flag: f.Name, prefix: []string{typed + "="}, value: value, isPath: takesPath(f)}
		case f.NoOptDefVal == "" && i+1 < len(args):
			i++
			a = argument{flag: f.Name, prefix: []string{typed, ""}, value: args[i], isPath: takesPath(f)}
		default:
			a.flag = f.Name
		}
		l.args = append(l.args, a)
	}
	return l
}

func takesPath(f *pflag.Flag) bool {
	kind, _ := pflag.UnquoteUsage(f)
	return kind == "FILE" || kind == "DIR" || kind == "PATH" || kind == "GLOB"
}

// words returns the arguments of a program.
func (l line) words() (words []string) {
	for _, a := range l.args {
		words = append(words, a.prefix...)
		words[len(words)-1] += a.value
	}
	return append(words, l.tail...)
}

// without returns the line without some flags.
func (l line) without(flags ...string) line {
	l.args = slices.DeleteFunc(slices.Clone(l.args), func(a argument) bool { return slices.Contains(flags, a.flag) })
	return l
}

// values returns the values of a flag.
func (l line) values(flag string) (values []string) {
	for _, a := range l.args {
		if a.flag == flag {
			values = append(values, a.value)
		}
	}
	return values
}

// last returns the value of a flag that counts, or "".
func (l line) last(flag string) (value string) {
	for _, value = range l.values(flag) {
	}
	return value
}

// items returns the words before "--", without the names of the command.
func (l line) items() (items []string) {
	for _, a := range l.args {
		if a.isItem {
			items = append(items, a.value)
		}
	}
	return items
}
