package request

import (
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
)

// Software selects a preset that installs the packages of the tasks.
type Software struct {
	Python bool
	Conda  string
}

func (f *Software) bind(flags *pflag.FlagSet) {
	flags.BoolVar(&f.Python, "python", false, "give tasks the packages of uv.lock, requirements.txt or the script's header; needs uv")
	flags.StringVar(&f.Conda, "conda", "", "give tasks the conda environment that this `FILE` describes; needs micromamba")
}

// IsSet reports whether there is a preset.
func (f *Software) IsSet() bool { return f.Python || f.Conda != "" }

// Flag returns the flag that is set.
func (f *Software) Flag() string {
	if f.Python {
		return "-python"
	}
	return "-conda"
}

func (f *Software) check(flags *pflag.FlagSet) error {
	switch {
	case flags.Changed("conda") && f.Conda == "":
		return exit.Usagef("-conda is empty\nname a file such as environment.yml")
	case f.Python && f.Conda != "":
		return exit.Usagef("-python and -conda cannot be combined\nlist the Python packages under pip: in %s", phrase.Escape(f.Conda))
	}
	return nil
}
