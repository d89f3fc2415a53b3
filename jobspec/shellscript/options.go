package shellscript

import (
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var option = lazy.Regexp(`^\s*-[-A-Za-z]`)

// OptionArguments returns the range of a command's arguments in which a program may expect options. A script can split its own.
func OptionArguments(args []string) (first, end int) {
	if len(args) == 0 || slices.Contains([]string{"echo", "printf", "test", "["}, path.Base(args[0])) {
		return 0, 0
	}
	if call, ok := FindShell(args); ok {
		return 1, call.Script
	}
	return 1, len(args)
}

// OptionsWarning returns a warning if a placeholder that is a whole argument has values that a shell would have split into several
// options, or into none. Otherwise it returns "".
func OptionsWarning(name string, values iter.Seq[string]) string {
	hasOption, hasEmpty := false, false
	for v := range values {
		isOption := option.MatchString(v)
		if isOption && strings.ContainsAny(v, " \t") {
			return fmt.Sprintf("%s is one argument, also with the value %.60q, so a program may miss options in it", name, v)
		}
		hasOption, hasEmpty = hasOption || isOption, hasEmpty || v == ""
	}
	if hasOption && hasEmpty {
		return name + " has options, and where it is empty, a program gets an empty argument instead of none"
	}
	return ""
}

// SplitHint is the remedy for an [OptionsWarning] in a script.
func SplitHint(name string) string {
	return fmt.Sprintf(`to split it at spaces, write x=%s; PROGRAM $x in the script; to keep it whole without this warning, "%[1]s"`, name)
}

// ValuePrefix begins the names of the variables that have the values of run-time references in a jobspec's shell.
const ValuePrefix = "SHEAF_VALUE_"

// BareUse returns an expansion of a variable that [Rewrite] never writes. A job's script has it for each of [Script.Bare], and stored
// task keys depend on that spelling.
func BareUse(variable string) string { return `"$` + variable + `"` }
