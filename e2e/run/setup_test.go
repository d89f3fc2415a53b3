package run

import "testing"

func TestPresets(t *testing.T) {
	// This uv installs a program that prints the first requirement.
	const project = `mkdir bin; export XDG_CACHE_HOME=$PWD/../cache; echo a > requirements.txt
		cat > bin/uv <<-'END'
		#!/bin/sh
		[ $1 = pip ] || exit 0
		if grep -q bad requirements.txt; then printf 'no solution\nbecause of bad\n' >&2; exit 1; fi
		mkdir $VIRTUAL_ENV/bin; echo "echo $(head -1 requirements.txt)" > $VIRTUAL_ENV/bin/tool; chmod +x $VIRTUAL_ENV/bin/tool
		END
		chmod +x bin/uv; run() { agent run -python -with bin/uv "$@" 2>>err; }
		`
	runScenarios(t, []scenario{
		{"resume",
			project + `for list in a a b a; do echo $list > requirements.txt; run -resume in/sub/z.txt -o o -- 'tool; : > {out}'; done
			grep -c ^building err; grep -c 'requirements.txt" was modified' err`, "a\na\nb\na\n2\n2\n"},
		{"concurrent commands", project + `for i in 1 2 3; do run -sweep x$i=1 -- tool & done; wait; grep -c ^building err`,
			"a\na\na\n1\n"},
		{"stdin", project + `echo in | run -- 'tool; cat'`, "a\nin\n"},
		{"large list", project + `seq 200000 >> requirements.txt; run -pipe in/sub/z.txt -- tool`, "a\n"},
		{"failure", project + `echo bad > requirements.txt; run 'in/*.txt' -- tool; echo $?; grep -A2 -o 'exit code.*\|^  .*' err`,
			"3\nexit code 1\n  no solution\n  because of bad\n"},
		{"source", project + `touch poetry.lock; run -- tool; echo '# again' >> requirements.txt; run -- tool; grep -c ^building err
			grep -c 'from requirements.txt (not from poetry.lock); the installed versions are kept' err`, "a\na\n2\n2\n"},
		{"absolute find-links", project + `echo "-f $PWD/in" >> requirements.txt; run -- tool; run -on cluster -dry-run -- tool >/dev/null
			grep -c 'does not send ".*/in"' err`, "a\n1\n"},
		{"suggestion", `VIRTUAL_ENV=/v agent run -on cluster -dry-run -- true 2>&1 | grep -c 'add -python'
			VIRTUAL_ENV=/v agent run -- true 2>&1`, "1\n"},
	})
}
