package scriptscan

import (
	"path"
	"strings"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	shellProgram = lazy.Regexp(`^(a|ba|da|z|k|mk|c|tc|fi)?sh$`)
	// interpreters are the other programs that take code as an argument, after an option. Without one, it is the first operand.
	interpreters = []struct{ program, option lazy.Pattern }{
		{lazy.Regexp(`^(su|runuser|flock|script)$`), lazy.Regexp(`^(-[a-z]*c|--command)$`)},
		{lazy.Regexp(`^(python|pypy)[0-9.]*$`), lazy.Regexp(`^-\w*c$`)},
		{lazy.Regexp(`^(perl|ruby|Rscript|R|julia|lua)[0-9.]*$`), lazy.Regexp(`^(-([^-MI].*)?[eE]|--eval)$`)},
		{lazy.Regexp(`^node[0-9.]*$`), lazy.Regexp(`^(-[a-z]*[ep]|--eval)$`)},
		{lazy.Regexp(`^php[0-9.]*$`), lazy.Regexp(`^-[a-z]*r$`)},
		{lazy.Regexp(`^([gmn]?awk|(go)?jq)[0-9.]*$`), nil},
	}
	// optionValues counts the arguments after the options of awk and jq.
	optionValues = map[string]int{"-F": 1, "-v": 1, "-L": 1, "--indent": 1, "--arg": 2, "--argjson": 2, "--slurpfile": 2, "--rawfile": 2}
	// programFile matches the options with which those read their program from a file.
	programFile = lazy.Regexp(`^(-[a-z]*f$|-f|--(from-)?file)`)
)

// Inline is an argument that a program runs as code.
type Inline struct {
	Program string // without its directory
	Index   int    // of the argument
	Shell   bool
	// AfterOperand says that an operand precedes the option. That may be a script with its own options, as in: python a.py -c x.
	AfterOperand bool
}

// FindInline finds the code in a command line, also behind wrappers such as env and timeout.
func FindInline(argv []string) (found []Inline) {
	for i, arg := range argv {
		name, index, afterOperand := path.Base(arg), -1, false
		shell := shellProgram.MatchString(name)
		if shell {
			index = shellscript.ScriptIndex(argv[i+1:])
		}
		for _, interpreter := range interpreters {
			if interpreter.program.MatchString(name) {
				index, afterOperand = codeIndex(argv[i+1:], interpreter.option)
			}
		}
		if index >= 0 {
			found = append(found, Inline{name, i + 1 + index, shell, afterOperand})
		}
	}
	return found
}

// codeIndex returns the index of the code in the arguments of one of interpreters, or -1.
func codeIndex(args []string, option lazy.Pattern) (index int, afterOperand bool) {
	afterOption := false
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case len(arg) < 2 || arg[0] != '-' || afterOption && strings.ContainsAny(arg, " {"): // code may begin with a minus
			if afterOption || option == nil {
				return i, afterOperand
			}
			afterOperand = true
		case option != nil:
			afterOption = afterOption || option.MatchString(arg)
		case programFile.MatchString(arg):
			return -1, false
		default:
			i += optionValues[arg]
		}
	}
	return -1, false
}
