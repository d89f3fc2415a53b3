package target

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
)

// TakesOptions is the annotation of a flag whose value is options of another program, which may look like flags of this one.
const TakesOptions = "options"

// Flags are -on and the flags of all targets.
type Flags struct {
	on    string
	kinds []Kind
}

// Bind adds -on with a default, and calls each function, which adds the flags of a target and describes it.
func Bind(set *pflag.FlagSet, defaultValue string, kinds ...func(*pflag.FlagSet) Kind) *Flags {
	f := new(Flags)
	for _, bind := range kinds {
		f.kinds = append(f.kinds, bind(set))
	}
	set.StringVar(&f.on, "on", defaultValue, "`TARGET` that runs the tasks: "+f.usage())
	return f
}

// usage lists the values of -on.
func (f *Flags) usage() string {
	var values []string
	for _, k := range f.kinds {
		values = append(values, strings.TrimSuffix(k.Traits.Name+":"+k.Argument, ":"))
	}
	last := len(values) - 1
	return strings.Join(values[:last], ", ") + " or " + values[last]
}

// Selected returns the kind that -on names, and what follows its colon.
func (f *Flags) Selected() (kind Kind, argument string, err error) {
	name, argument, hasArgument := strings.Cut(f.on, ":")
	for _, k := range f.kinds {
		if k.Traits.Name == name && hasArgument == (k.Argument != "") {
			return k, argument, nil
		}
	}
	return kind, "", exit.Usagef("-on %q: there is no such target\nwrite %s", f.on, f.usage())
}

// Names returns the names of the targets' flags.
func (f *Flags) Names() (names []string) {
	for _, k := range f.kinds {
		names = append(names, k.Flags...)
	}
	return names
}

// WarnIgnored warns about the flags of the targets that are not selected.
func (f *Flags) WarnIgnored(env Env, selected Kind) {
	for _, k := range f.kinds {
		if k.Traits.Name != selected.Traits.Name {
			others := slices.DeleteFunc(slices.Clone(k.Flags), func(name string) bool { return slices.Contains(selected.Flags, name) })
			ignored.OtherTarget.With(k.Traits.Name).Warn(env.UI, env.Flags, others...)
		}
	}
}
