package flagjob

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/internal/scriptscan"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

var (
	// braces matches a string in braces, and the $ before it.
	braces = regexp.MustCompile(`(\$?)\{([^{}]*)\}`)
	// columnName matches strings that could name a column, unlike the code and data of other languages.
	columnName = regexp.MustCompile(`^[\pL_][\pL\pN_-]*$`)
	// parallelOnly matches the replacement strings of GNU parallel that Sheaf does not have.
	parallelOnly = regexp.MustCompile(`^(%|##|-[0-9]+|\+/|\+\.+|/?\.\.+|=.*=|[0-9]+=.*=)$`)
	// regexAtom matches a suffix that a regular expression could repeat.
	regexAtom = regexp.MustCompile(`([\])]|\\[A-Za-z.]|(^|[^\pL\pN}])\.)$`)
	wordEnd   = regexp.MustCompile(`[\pL\pN]$`)
	// usesBraces matches a command that gives {} a meaning of its own.
	usesBraces = regexp.MustCompile(`\b(xargs|parallel|jq|fd)\b|\s-(exec|execdir|ok)\s`)
	// runtimeReference matches the names that only jobspecs can refer to.
	runtimeReference = regexp.MustCompile(`^(attempt$|(partition|job|execution|node|item|row|param|schedule|var)[.\[])`)
)

// awkStatements are whole awk programs that look like the name of a column.
var awkStatements = []string{"print", "next", "nextfile", "exit", "getline"}

// warnings returns a warning for each string in braces that is probably unintended. args are the strings in which placeholders are
// replaced.
func (p *placeholders) warnings(args []string) []string {
	var list []string
	for _, name := range p.misspelled {
		list = append(list, fmt.Sprintf("{%s} stays as it is: did you mean {%s}?", name, jobspec.Nearest(name, p.columns)))
	}
	var reported []string
	all := strings.Join(args, " ")
	for _, arg := range args {
		for _, m := range braces.FindAllStringSubmatchIndex(arg, -1) {
			name, warning := arg[m[4]:m[5]], ""
			switch {
			case m[3] > m[2]:
				warning = p.dollarWarning(name, all)
			case !p.active():
				warning = p.inactiveWarning(name, arg, all)
			default:
				warning = p.activeWarning(name, arg[:m[0]], all)
			}
			if warning != "" && !slices.Contains(reported, arg[m[0]:m[1]]) && !slices.Contains(p.misspelled, name) {
				list, reported = append(list, warning), append(reported, arg[m[0]:m[1]])
			}
		}
	}
	return list
}

// dollarWarning explains a ${name}, which is never replaced.
func (p *placeholders) dollarWarning(name, command string) string {
	switch {
	case runtimeReference.MatchString(name) && !strings.Contains(command, name+"="):
		return fmt.Sprintf("${%s} stays as it is: only a jobspec has such references\n"+
			"write a placeholder such as {} or {#}, or use a variable such as $SHEAF_PARTITION_INDEX", name)
	case slices.Contains(p.columns, name) && columnName.MatchString(name) && !strings.Contains(command, name+"="):
		return fmt.Sprintf("${%s} stays as it is, and is not the value of %s\n"+
			"write {%s}, or $%s in a shell's script", name, name, name, sheaf.RowVariable(name))
	}
	return ""
}

// inactiveWarning explains a placeholder in a job whose partitions have no item.
func (p *placeholders) inactiveWarning(name, arg, command string) string {
	word := slices.ContainsFunc(strings.Fields(arg), func(w string) bool {
		w = strings.Trim(w, `"';`)
		return w == "{}" || strings.HasPrefix(w, "{}.") || strings.HasSuffix(w, "/{}") || strings.HasSuffix(w, "={}")
	})
	isKey := name == "key" && p.split != nil && p.split.GroupBy != ""
	isItem := name == "" && word
	intended := isModifier(name) || name == "#" || isItem || isKey
	if !intended || usesBraces.MatchString(command) {
		return ""
	}
	return fmt.Sprintf("{%s} stays as it is: the partitions have no single file or value\n"+
		"add -each, -rows or -sweep; -records needs -batch-size 1", name)
}

// activeWarning explains braces that are not replaced, or a number that is replaced though it may be a repetition count. before is the
// argument up to the brace.
func (p *placeholders) activeWarning(name, before, command string) string {
	_, replaced := p.reference(name)
	n, err := strconv.Atoi(name)
	number := err == nil && n > 0
	column, _, modified := p.cutModifier(name)
	switch {
	case number && n <= len(p.columns) && p.columns[n-1] != name && slices.Contains(p.columns, name):
		return fmt.Sprintf("{%s} is the column named %q, which is column %d, and not column %d, named %q\n"+
			"add -no-header if the first line has values", name, name, slices.Index(p.columns, name)+1, n, p.columns[n-1])
	case replaced && number:
		named := !slices.Contains(p.columns, name)
		mixed := named && slices.ContainsFunc(p.columns, func(c string) bool { return strings.Contains(command, "{"+c+"}") })
		mayBeCount := regexAtom.MatchString(before) || (named && wordEnd.MatchString(before))
		if !mixed && !mayBeCount {
			return ""
		}
		return fmt.Sprintf("{%s} becomes the value of column %s\n"+
			"for a count in a regular expression, write {%s,%s}", name, p.columns[n-1], name, name)
	case replaced, number && (regexAtom.MatchString(before) || wordEnd.MatchString(before)):
		return ""
	case modified && column != "":
		return fmt.Sprintf("{%s} stays as it is: with several columns, a value has no parts\n"+
			"add a column with that text, or cut it in a script, as in $(basename \"$%s\")", name, sheaf.RowVariable(column))
	case name == "key":
		return "{key} stays as it is: it needs -group-by, or a column of that name"
	case parallelOnly.MatchString(name):
		return fmt.Sprintf("{%s} stays as it is: Sheaf has no such placeholder\n`agent job run -help` lists them", name)
	case p.columns == nil && (number || modified):
		return fmt.Sprintf("{%s} stays as it is: it needs -rows or -sweep\nwrite {}, {/} or {/.} for the partition's file", name)
	case p.columns == nil, slices.Contains(awkStatements, name):
		return ""
	case number, modified, columnName.MatchString(name), slices.Contains(p.columns, strings.TrimSpace(name)):
		if slices.Equal(p.columns, []string{"1"}) {
			return fmt.Sprintf("{%s} stays as it is: the rows have a single column without a name, {}\n"+
				"for columns, save the table as .csv or .tsv, with their names in its first line", name)
		}
		return fmt.Sprintf("{%s} stays as it is: the columns are {%s}", name,
			output.Shorten(output.Escape(strings.Join(p.columns, "}, {")), output.MaxRowBytes))
	}
	return ""
}

// flagWarnings warns about placeholders in the values of a flag that has none.
func (p *placeholders) flagWarnings(flag string, values ...string) (warnings []string) {
	if !p.active() {
		return nil
	}
	for _, v := range values {
		for _, m := range braces.FindAllStringSubmatch(v, -1) {
			if _, ok := p.reference(m[2]); ok {
				warnings = append(warnings, fmt.Sprintf("%s in -%s stays as it is: "+
					"placeholders work only in the command and in -env", m[0], flag))
			}
		}
	}
	return warnings
}

// jobspecWarnings warns about placeholders in the command line of a jobspec, which has references instead.
func (p *placeholders) jobspecWarnings(argv []string) (warnings []string) {
	if !p.active() || usesBraces.MatchString(strings.Join(argv, " ")) {
		return nil
	}
	for _, arg := range argv {
		for _, m := range braces.FindAllStringSubmatch(arg, -1) {
			ref, ok := p.reference(m[2])
			_, err := strconv.Atoi(m[2])
			isAmbiguous := (err == nil || m[2] == "") && arg != m[0] // {} and {2} within an argument may be code
			if m[1] != "" || !ok || isAmbiguous {
				continue
			}
			if warning := fmt.Sprintf("%s stays as it is in a jobspec\nwrite %s", m[0], ref); !slices.Contains(warnings, warning) {
				warnings = append(warnings, warning)
			}
		}
	}
	return warnings
}

// stdinWarning warns about a command without a placeholder that may expect its files on standard input.
func (p *placeholders) stdinWarning(job *sheaf.Job) []string {
	argv := taskArgv(&job.Task)
	if p.split == nil || p.columns != nil || len(argv) == 0 {
		return nil
	}
	if p.found || len(jobspec.NamedMounts(job)) > 0 || readsItem.MatchString(strings.Join(argv, " ")) {
		return nil
	}
	if p.split.Records == "" {
		// A script or a program with a path may read the task's variables.
		if p.active() || job.Task.Driver != "exec" || strings.ContainsAny(strings.Join(argv, " "), "/.") {
			return nil
		}
		return []string{"the command does not name the files of -glob, and standard input is empty\n" +
			"add -each for one file at a time, or read them below $SHEAF_INPUT_" + sheaf.VariableName(job.Inputs[0].Name)}
	}
	if job.Task.Driver != "exec" || !p.active() {
		return []string{"the pieces of -records are files, and standard input is empty\nname the piece in the command with {}"}
	}
	if slices.ContainsFunc(scriptscan.FindInline(argv), func(s scriptscan.Inline) bool { return s.Shell && s.Index+2 == len(argv) }) {
		return nil // scriptWarnings reports it
	}
	return []string{fmt.Sprintf("%s gets each piece of -records as its last argument, and standard input is empty\n"+
		`write {} where the piece belongs; for a filter: sh -c 'COMMAND < "$1"' sh {}`, path.Base(argv[0]))}
}
