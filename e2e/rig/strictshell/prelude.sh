# Each file in $strict_dir that is not empty describes a failure. Files outlast subshells, and no context hides them.
set -Ee -o pipefail
shopt -s inherit_errexit
trap 'strict_fail "$BASH_COMMAND: got exit code $?, want 0"' ERR
trap 'for strict_job in $(jobs -pr); do kill "$strict_job" 2>/dev/null || :; done' EXIT

strict_fail() { printf '%s\n' "$1" >>"$strict_dir/failures"; }

# strict_end follows the script. An exit or an exec skips it.
strict_end() {
	[ -z "$(jobs -pr)" ] || strict_fail "a background job is still running"
	: >"$strict_dir/unfinished"
}

# checked runs a program that must exit with 0, or with the code of the enclosing exits.
checked() {
	local strict_code=0
	command "$@" || strict_code=$?
	[ -z "$strict_unused" ] || : >"$strict_unused"
	[ "$strict_code" != "${strict_want:-0}" ] || return 0
	strict_fail "$*: got exit code $strict_code, want ${strict_want:-0}"
	return 1
}

agent() { checked "$strict_binary" "$@"; }

# exits CODE COMMAND... asserts an exit code. For a function, the code applies to each agent command in it, and the rest must succeed.
exits() {
	local strict_want=$1 strict_unused=$strict_dir/exits-$BASHPID-$((++strict_count))
	shift
	echo "exits $strict_want $*: no agent command has finished" >"$strict_unused"
	if declare -F -- "$1" >/dev/null; then "$@"; else checked "$@"; fi
}
