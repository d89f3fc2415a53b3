package shellscript

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// The shell functions that the checks call, and the variable with the trap that reports where a script stops.
const (
	// moreHelper follows a reader. It turns a success into 215 if the writer has more output. Hardly a program has that exit code: it is
	// minus an unused errno. It gives 214 if the writer neither writes nor exits for two seconds, so that `tail -f` hangs nothing.
	moreHelper = "_sheaf_more"
	// earlyHelper follows a pipeline of two parts. It succeeds if the reader has left early. After 214, the writer's failure counts
	// unless it is that of a closed pipe, or the argument is true.
	earlyHelper = "_sheaf_early"
	// conditionHelper follows the pipeline of a condition. Its arguments are its location, and whether it ends in grep.
	conditionHelper = "_sheaf_condition"
	// failedHelper follows a step in a substitution. Its arguments are its location, and whether it writes to the substitution.
	failedHelper = "_sheaf_failed"
	// recordHelper makes the task fail from any subshell. Its arguments are a location and a text.
	recordHelper = "_sheaf_record"
	trapVariable = "_sheaf_trap"
)

// FailureFile is where the script of a jobspec records its first failure that a check has found. It is in the directory in which the
// script starts.
const FailureFile = ".sheaf-failed"

// signalled is the exit code of a command that a check has ended.
const signalled = 154

const (
	// recordInFile suits a script that has a directory of its own.
	recordInFile = `export _sheaf_file=$PWD/` + FailureFile + `; _sheaf_record() { echo "sheaf-shell: $1: $2" >&2 || :; ` +
		`[ -e "$_sheaf_file" ] || echo "sheaf-shell: $1: $2" >>"$_sheaf_file"; }; `
	// recordBySignal suits a command, which starts in the user's directory. A signal that nobody else uses ends the shell before it runs
	// the command with the missing value. A trap would wait for that, but the first process of a container needs one.
	recordBySignal = `[ $$ != 1 ] || trap 'exit 154' VTALRM; ` +
		`_sheaf_record() { echo "sheaf-shell: $1: $2" >&2 || :; kill -s VTALRM $$ 2>/dev/null; }; `
)

// helper has the definitions of a name for bash and for other shells.
type helper struct{ name, bash, posix string }

// failedDefinition excuses a closed pipe: its exit code, or any other if the substitution has lost its reader, which makes it readable.
const failedDefinition = `_sheaf_failed() { set -- $? "$@"; [ $1 = 141 ] || ` +
	`{ $3 && [ -p /dev/stdout ] && read -t 0 <&1; } 2>/dev/null || ` +
	`_sheaf_record $2 "exit code $1 in a substitution"; return $1; }; `

// posixEarly lacks PIPESTATUS, so in a condition it gives the answer of a shell without pipefail.
const posixEarly = `() { set -- $?; [ $1 = 215 ] || return $1; }; `

var helpers = []helper{
	{moreHelper,
		`_sheaf_more() { local s=$? b; [ $s = 0 ] || return $((s == 214 || s == 215 ? 216 : s)); ` +
			`read -r -d '' -n 1 -t 2 b || return $(($? > 128 ? 214 : 0)); return 215; }; `,
		`_sheaf_more() { set -- $?; [ $1 = 0 ] || return $(($1 == 215 ? 216 : $1)); ` +
			`[ $({ timeout 2 dd bs=1 count=1; case $? in (124|143) echo; esac; } 2>/dev/null | wc -c) = 0 ] || return 215; }; `},
	{earlyHelper, `_sheaf_early() { set -- $? "${PIPESTATUS[@]}" $1; case $3/$2/$4 in (215/*|214/141/*|214/*/true) ;; ` +
		`(214/*) [[ ! -o pipefail ]] || return $2;; (*) return $1;; esac; }; `, earlyHelper + posixEarly},
	{conditionHelper,
		`_sheaf_condition() { local all=("${PIPESTATUS[@]}") s last worst cut=0; last=${all[0]} worst=${all[0]}; ` +
			`for s in "${all[@]:1}"; do ` +
			`[ $s != 214 ] || s=215; case $s in 215) [ $last = 0 ] || cut=$last; last=0;; 0) last=0;; *) last=$s worst=$s;; esac; done; ` +
			`[[ -o pipefail && $s$2 != 215true && $last = 0 ]] || return $last; [ $cut != 0 ] || return $worst; ` +
			`_sheaf_record $1 "exit code $cut in a condition"; exit $cut; }; `,
		conditionHelper + posixEarly},
	{failedHelper, failedDefinition, failedDefinition},
	// A failure in a subshell, or after set +e, does not end the script. The redirections keep the trap out of the trace of set -x.
	{trapVariable, `_sheaf_trap='{ case ${BASH_SUBSHELL:-}$- in 0*e*) _sheaf_all="${PIPESTATUS[@]}" _sheaf_step=${BASH_COMMAND:0:200}; ` +
		`echo "sheaf-shell: line $LINENO: the script stops here, after $_sheaf_all from ${_sheaf_step%%[[:cntrl:]]*}" >&3; esac; ` +
		`} 3>&2 2>/dev/null || :'; `, ""},
}

var (
	exportsFunctions = lazy.Regexp(`\b((export|declare|typeset)(\s+-\w+)*\s+-\w*f|set\s+-\w*a|allexport)`)
	printsFunctions  = lazy.Regexp(`\b(declare|typeset)\s+-p?fp?\b`)
)

// needsRecord reports whether a checked script may call [recordHelper].
func needsRecord(checked string) bool {
	return strings.Contains(checked, failedHelper) || strings.Contains(checked, conditionHelper)
}

// define returns the definitions that a checked script needs. record is that of [recordHelper].
func define(checked, record string, isBash bool) (definitions string) {
	if needsRecord(checked) {
		definitions = record
	}
	for _, h := range helpers {
		switch {
		case !strings.Contains(checked, h.name):
		case isBash:
			definitions += h.bash
		default:
			definitions += h.posix
		}
	}
	return definitions
}

// exportHelpers returns the command that passes the helpers of a checked script on to other shells, if it may pass its own functions on.
func exportHelpers(checked string) string {
	names := slices.DeleteFunc([]string{moreHelper, earlyHelper, conditionHelper, failedHelper},
		func(name string) bool { return !strings.Contains(checked, name) })
	if needsRecord(checked) {
		names = append(names, recordHelper)
	}
	if len(names) == 0 || !exportsFunctions.MatchString(checked) {
		return ""
	}
	return "export -f " + strings.Join(names, " ") + "; "
}

// Definitions returns what must precede the [Launch.Command] of any script.
func Definitions(isBash bool) string {
	var all string
	for _, h := range helpers {
		all += h.name
	}
	return define(all, recordBySignal, isBash)
}
