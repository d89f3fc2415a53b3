package remote

import "testing"

// testNotices checks what a run says about the files that tasks lack, and what a worker keeps.
func (s *site) testNotices(t *testing.T) {
	for _, c := range []struct{ name, script, want string }{
		{"repository", `git init -q --template=; mkdir -p a/b; echo top > t; cd a/b; touch i; echo 'cat ../../t' > s
			missed i -- sh s; remote i -project ../.. -- sh s 2>&1`, "-with ../../t\ntop\n"},
		{"items elsewhere", `touch ../i ../beside; echo 'cat $(dirname $1)/beside' > s; missed ../i -- sh s {}
			ln -s ../i l; remote l -- stat -c %F {} 2>&1`, "-with ../beside\nregular empty file\n"},
		{"deleted items", `touch a b; r() { remote "$@" -resume -- 'echo {}; rm {}' 2> ../err | xargs; grep -o '. to run' ../err; }
			r a; r a; r a b; ls`, "a\n1 to run\na\n0 to run\na b\n1 to run\na\nb\n"},
		{"killed", `set -m; touch a b; args=(a b -j 1 -resume -env SIGNALS --)
			args+=('if [ {} = a ]; then echo made > new; rm {}; echo a; else ` + gate + `; fi')
			agent run -on cluster "${args[@]}" > out & await '[ -s out ]'; kill -KILL %1; wait; touch $SIGNALS/go
			remote "${args[@]}" 2> ../err; grep -o '. to run' ../err; cat a new`, "a\n1 to run\nmade\n"},
		{"read-only, failed, table", `truncate -s 17M big; echo o > .gitignore
			remote -sweep x=1 -o o -- 'stat -Lc %A big | cut -c3; touch new; false'; ls . o | xargs`,
			"-\n.: big o o: results.csv\n"},
		{"new hard link", `touch a; remote -- ln a b 2>&1 | grep -o 'separate files.*'`, "separate files: \"b\"\n"},
		{"files of a failed task", `echo x > a; c='cp {} {out}.xml; mkdir -p logs; echo y > logs/b; false'
			remote a -o o -- "$c" 2>&1 | grep -c keep-failed; remote a -- false 2>&1 | grep -c keep-failed
			remote a -o o -keep-failed -- "$c"; cat o/.sheaf-failed-*/{a.xml,logs/b}; ls . o`, "1\n0\nx\ny\n.:\na\no\n\no:\n"},
		{"failed task in place", `cd $SIGNALS; echo x > a; remote -shared-fs a -o o -keep-failed -- 'cp {} {out}.xml; false'
			cat o/.sheaf-failed-*/a.xml; ls o`, "x\n"},
		{"stdin", `echo 1 | remote -- cat 2>&1; remote -- cat 2>&1`, "1\n"},
		{"pipe of the shell", `touch a b; remote a -- cat {} <(echo) 2>&1 | grep -c 'cannot open there'
			for i in a 'a b'; do agent run $i -- cat {} <(echo) 2>&1 | grep -c 'others do not get'; done
			agent run a b -- cp {} >(cat) 2>&1 | grep -c 'pipe of your'`, "1\n0\n1\n0\n"},
		{"copied links", `touch a b c; ln -s c l; ln c h; echo 'stat -c "%n %h %F" l c' > s
			remote a b -- sh s 2>&1 | sort -u`,
			"c 1 regular empty file\nl 1 symbolic link\n"},
		{"large file", `yes $(seq -s, 999) | head -c 17M > big; remote -- gzip -1k big; remote -sweep x=1 -- sed -i {x}d big
			stat -c %A big big.gz | cut -c3`, "w\nw\n"},
		{"named link", `touch ../far; ln -s ../far l; remote -- cat l 2>&1; echo $?`, "0\n"},
		{"local package after cd", worker + `mkdir src ../lib; echo 'import l' > src/p.py; echo 'print(1)' > ../lib/l.py
			printf '[project]\nname = "p"\n' > pyproject.toml
			printf '[[package]]\nname = "p"\nversion = "1"\nsource = { editable = "." }\n' > uv.lock
			sed 's/"p"/"l"/; s,"\.","../lib",' uv.lock > l; cat l >> uv.lock; echo '#!/bin/sh
			case $1 in sync) python3 -m venv --without-pip $VIRTUAL_ENV;; export) echo "-e ."; echo "-e ../lib";;
			pip) for w in $(cat .sheaf-local.txt); do python3 -m zipfile -e $w $VIRTUAL_ENV/lib/*/site-packages; done; esac' > uv
			chmod +x uv
			remote -python -with uv -- 'cd /; python -c "import p"'; sed -i '1i python -c "import p"' w
			remote -python -with uv a -o o -worker -- sh w 2>&1 | grep -x 1`, "1\n1\n"},
		{"linked directory", `mkdir d; ln -s d l; cd l; remote -- 'basename $PWD' 2>&1`, "d\n"},
		{"results of a sweep", `remote -sweep a=1 -sweep b=2 -o o -- 'echo 7 > {out}/m'
			r() { "$@" -sweep a=1 -sweep b=2 -o o -resume -- 'ls o/a={a},b={b}/m | xargs cat > {out}/e'
			cat o/*/e; }; r remote; echo 8 > o/a=1,b=2/m; r remote`, "7\n8\n"},
		{"tagged", `mkdir c .mypy_cache; touch i c/f {c,.mypy_cache}/CACHEDIR.TAG; echo 'ls -A; cat c/f' > s
			missed i -- sh s; missed i -with c -- sh s`, "-with c/f\nnone\n"},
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
