package remote

import "testing"

// testNotices checks what a run says about the files that tasks lack, and what a worker keeps.
func (s *site) testNotices(t *testing.T) {
	const view = `r() { remote "$@" -- true {} 2>&1 | grep -o 'nothing .*outside.*\|ignored files: [^;]*'; }; `
	for _, c := range []struct{ name, script, want string }{
		{"repository", view + `git init -q --template=; mkdir -p a/b; cd a/b; touch i; r i; r i -project ../..`,
			"nothing outside this directory (-project ../.. sends the repository); programs, ~ and absolute paths are the node's\n" +
				"nothing outside this directory; programs, ~ and absolute paths are the node's\n"},
		{"items elsewhere", view + `touch ../i; r ../i; ln -s ../i l; r l`,
			"nothing else outside this directory, even beside the items; programs, ~ and absolute paths are the node's\n" +
				"nothing outside this directory; links such as \"l\" arrive as copies; programs, ~ and absolute paths are the node's\n"},
		{"reused", `echo local.ini > .gitignore; touch a b local.ini; export MODE=1
			r() { remote "$@" -resume -- 'echo $MODE; rm {}' 2>&1 | grep -o 'items ran: [a-z]* [a-z]* [a-z]*' | cut -c12- | xargs -d'\n'; }
			r a; r a; r a b`,
			"\ndeletions do not tasks do not tasks do not tasks see  tasks inherit only\ndeletions do not\n"},
		{"killed", `set -m; touch a b; args=(a b -j 1 -resume -env SIGNALS --)
			args+=('if [ {} = a ]; then realpath {} > path; rm {}; echo a; else ` + gate + `; fi')
			agent run -on cluster "${args[@]}" > out & await '[ -s out ]'; kill -KILL %1; wait; touch $SIGNALS/go
			remote "${args[@]}" 2>&1 | grep -o 'items ran: [^ ]*'`, "items ran: \"path\"\nitems ran: deletions\n"},
		{"read-only, failed, table", `truncate -s 17M big; echo o > .gitignore; remote -sweep x=1 -o o -- false big 2>&1 |
			grep -o '"big", are read-only\|failed tasks wrote'; remote -- true 2>&1 | grep -c ignored`,
			"\"big\", are read-only\nfailed tasks wrote\n0\n"},
		{"new hard link", `touch a; remote -- ln a b 2>&1 | grep -o 'separate files.*'`, "separate files: \"b\"\n"},
		{"stdin", `echo 1 | remote -- true 2>&1 | grep -c 'in a loop'; remote -- true 2>&1 | grep -c 'in a loop'`, "1\n0\n"},
		{"pipe of the shell", `touch a b; remote a -- cat {} <(echo) 2>&1 | grep -c 'cannot open there'
			for i in a 'a b'; do agent run $i -- cat {} <(echo) 2>&1 | grep -c 'others do not get'; done
			agent run a b -- cp {} >(cat) 2>&1 | grep -c 'pipe of your'`, "1\n0\n1\n0\n"},
		{"copied links", `touch a b c; r() { remote a b -- true {} 2>&1 | grep -o 'links such as [^ ]*'; }
			ln -s c l; r; ln -s a m; r; ln c h; r`, "links such as \"m\"\nlinks such as \"c\"\n"},
		{"large file", `yes $(seq -s, 999) | head -c 17M > big; remote -- gzip -1k big; remote -sweep x=1 -- sed -i {x}d big
			stat -c %A big big.gz | cut -c3`, "w\nw\n"},
		{"named link", `touch ../far; ln -s ../far l; remote -- cat l 2>&1 | grep -c 'stay on this'`, "0\n"},
		{"local package after cd", worker + `mkdir src ../lib; echo 'import l' > src/p.py; echo 'print(1)' > ../lib/l.py
			printf '[project]\nname = "p"\n' > pyproject.toml
			printf '[[package]]\nname = "p"\nversion = "1"\nsource = { editable = "." }\n' > uv.lock
			sed 's/"p"/"l"/; s,"\.","../lib",' uv.lock > l; cat l >> uv.lock; echo '#!/bin/sh
			case $1 in sync) python3 -m venv --without-pip $VIRTUAL_ENV;; export) echo "-e ."; echo "-e ../lib";;
			pip) for w in $(cat .sheaf-local.txt); do python3 -m zipfile -e $w $VIRTUAL_ENV/lib/*/site-packages; done; esac' > uv
			chmod +x uv
			remote -python -with uv -- 'cd /; python -c "import p"'; sed -i '1i python -c "import p"' w
			remote -python -with uv a -o o -worker -- sh w 2>&1 | grep -c 'imported from src/\|ModuleNotFound'`, "1\n1\n"},
		{"linked directory", `mkdir d; ln -s d l; cd l; remote -- 'basename $PWD' 2>&1 | grep -o '^d$\|ctimes\|ends with "d"'`,
			"ctimes\nends with \"d\"\nd\n"},
		{"results of a sweep", `remote -sweep a=1 -sweep b=2 -o o -- 'echo 7 > {out}/m'
			r() { "$@" -sweep a=1 -sweep b=2 -o o -resume -- 'ls o/a={a},b={b}/m | xargs cat > {out}/e' 2>&1 | grep -c 'to read them'
			cat o/*/e; }; r remote; echo 8 > o/a=1,b=2/m; r remote`, "0\n7\n0\n8\n"},
		{"tagged", view + `mkdir c .mypy_cache; touch i {c,.mypy_cache}/CACHEDIR.TAG; r i | grep ignored; r i -with c | grep -c ignored`,
			"ignored files: \"c\"\n0\n"},
		{"directory of a worker", worker + `echo 3 > c
			sed -i 's,do cp "[^"]*" "[^"]*",do [ "$made" ] || mkdir -p res/in; made=1; ls res/in; cp $(field items) res/in/,' w
			remote a b c -j 1 -worker -- sh w; cat res/in/*`, "1\n2\n3\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got, stderr := s.shell(t, s.newDir(t, s.home), c.script); got != c.want {
				t.Errorf("got\n%s\nwant\n%s\nstderr:\n%s", got, c.want, stderr)
			}
		})
	}
}
