package request

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
)

// maxHintValues limits the values after ::: that a hint repeats. More of them come from a glob.
const maxHintValues = 20

func isParallelSeparator(arg string) bool {
	return slices.Contains([]string{":::", "::::", ":::+", "::::+"}, arg)
}

// checkParallelSyntax rejects the ::: of GNU parallel, and shows the equivalent command.
func checkParallelSyntax(program string, args []string) error {
	start := slices.IndexFunc(args, isParallelSeparator)
	if start < 0 || slices.ContainsFunc(args[:start], func(arg string) bool { return path.Base(arg) == "parallel" }) {
		return nil
	}
	words := slices.Concat(parallelItems(args[start:]), []string{"--"}, args[:start])
	for i, w := range words {
		if w != "{}" {
			words[i] = phrase.ShellQuote(w)
		}
	}
	return exit.Usagef("%s is the syntax of GNU parallel: here the items come before --\n%s %s", args[start], program,
		phrase.Escape(strings.Join(words, " ")))
}

// parallelItems translates the arguments from the first ::: on.
func parallelItems(args []string) []string {
	values := args[1:]
	areFiles := !slices.Contains(values, ":::") && !slices.ContainsFunc(values, isMissing)
	switch {
	case len(args) == 2 && args[0] == "::::":
		return []string{"-rows", args[1]}
	case slices.ContainsFunc(args, func(arg string) bool { return arg != ":::" && isParallelSeparator(arg) }):
		return []string{"-rows", "TABLE.csv"}
	case areFiles && len(values) > maxHintValues:
		return []string{commonGlob(values)}
	case areFiles:
		return values
	}
	return sweepFlags(args)
}

// commonGlob returns a glob for files that have one directory and extension, and a placeholder for any others.
func commonGlob(files []string) string {
	globOf := func(file string) string { return path.Join(path.Dir(file), "*"+path.Ext(file)) }
	glob := globOf(files[0])
	if slices.ContainsFunc(files, func(file string) bool { return globOf(file) != glob }) {
		return "FILES..."
	}
	return glob
}

// sweepFlags returns a -sweep flag for each list that begins with :::.
func sweepFlags(args []string) (words []string) {
	separator := ""
	for _, arg := range args {
		if arg == ":::" {
			words = append(words, "-sweep", fmt.Sprintf("v%d=", len(words)/2+1))
			separator = ""
			continue
		}
		if strings.ContainsAny(arg, ", \"\n") {
			arg = `"` + strings.ReplaceAll(arg, `"`, `""`) + `"`
		}
		words[len(words)-1] += separator + arg
		separator = ","
	}
	return words
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return err != nil
}
