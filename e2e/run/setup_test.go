package run

import "testing"

func TestPresets(t *testing.T) {
	// This uv installs a program that prints the first requirement. counts prints the number of builds, and of the tasks of again.
	const project = `mkdir bin; export XDG_CACHE_HOME=$PWD/../cache; echo a > requirements.txt
		cat > bin/uv <<-'END'
		#!/bin/sh
		[ $1 = pip ] || exit 0
		if grep -q bad requirements.txt; then printf 'no solution\nbecause of bad\n' >&2; exit 1; fi
		mkdir $VIRTUAL_ENV/bin; echo "echo $(head -1 requirements.txt)" > $VIRTUAL_ENV/bin/tool; chmod +x $VIRTUAL_ENV/bin/tool
		END
		echo "echo >> '$PWD/../builds'" >> bin/uv
		chmod +x bin/uv; run() { agent run -python -with bin/uv "$@" 2>>err; }
		again() { run -resume in/sub/z.txt -o o "$@" -- 'tool; echo >> ../tasks; : > {out}'; }
		counts() { echo $(wc -l < ../builds) $(cat ../tasks | wc -l); }
		on_terminal() { script -qec "agent run -python -with bin/uv $*" /dev/null >>shown; }
		`
	// This one also prints two of its settings.
	const constrained = project + `sed -i 's|requirements.txt)"|requirements.txt) $UV_NO_DEV $(cat $UV_CONSTRAINT)"|' bin/uv
		`
	// This uv has a lock with the project and an optional package, and installs wheels by unpacking them.
	const locked = project + `cat > bin/uv <<-'END'
		#!/bin/sh
		case $1 in
		sync) python3 -m venv --without-pip $VIRTUAL_ENV ;;
		export) echo '-e .' ;;
		pip) for w in $(cat .sheaf-local.txt); do python3 -m zipfile -e $w $VIRTUAL_ENV/lib/*/site-packages; done ;;
		esac
		END
		printf '[[package]]\nname = "p"\nversion = "1.2"\nsource = { editable = "." }\n' > uv.lock
		printf '[[package]]\nname = "extra"\nsource = { directory = "extra" }\n' >> uv.lock
		printf '[project]\nname = "p"\n[project.entry-points.g]\ne = "p:V"\n' > pyproject.toml
		mkdir src exp; echo 'V = "src"' > src/p.py; echo 'V = "exp"' > exp/p.py
		`
	// This micromamba creates an environment with an activation script for bash.
	const conda = `mkdir bin; export XDG_CACHE_HOME=$PWD/../cache; touch environment.yml
		cat > bin/micromamba <<-'END'
		#!/bin/sh
		case $1 in
		create) mkdir -p $5/opt; echo 'echo "own $X $F $1"' > $5/opt/sort; chmod +x $5/opt/sort
		  echo 'f=(-base); export X=${X:-low} F="${f[0]} $F" PATH=$CONDA_PREFIX/opt:$PATH; set -- lost' > $5/a.sh ;;
		shell) echo "export PATH='/stale'"; echo ". $6/a.sh" ;;
		esac
		END
		chmod +x bin/micromamba; run() { agent run -conda environment.yml -with bin/micromamba "$@" 2>>err; }
		`
	runScenarios(t, []scenario{
		{"resume", project + `for list in a a b a; do echo $list > requirements.txt; again; done; counts`, "a\na\nb\na\n2 3\n"},
		{"concurrent commands", project + `for i in 1 2 3; do run -sweep x$i=1 -- tool & done; wait; wc -l < ../builds`, "a\na\na\n1\n"},
		{"stdin", project + `echo in | run -- 'tool; cat'`, "a\nin\n"},
		{"large list", project + `seq 200000 >> requirements.txt; run -pipe in/sub/z.txt -- tool`, "a\n"},
		{"failure", project + `echo bad > requirements.txt; run 'in/*.txt' -- tool; echo $?; grep -A2 -o 'exit code.*\|^  .*' err`,
			"3\nexit code 1\n  no solution\n  because of bad\n"},
		{"source", project + `touch poetry.lock; run -- tool; echo '# again' >> requirements.txt; run -- tool; cat err
			on_terminal -- tool; wc -l < ../builds; grep -c 'from requirements.txt (not from poetry.lock)' shown`, "a\na\n2\n1\n"},
		{"absolute find-links", project + `echo "-f $PWD/in" >> requirements.txt; run -- tool; run -on cluster -dry-run -- tool >/dev/null
			grep -c 'does not send ".*/in"' err`, "a\n1\n"},
		{"PYTHONPATH", locked + `echo 'import p; print(p.V)' > main.py; run -- python main.py
			export PYTHONPATH=exp; run -- python main.py; run -env PYTHONPATH -- python main.py`, "src\nexp\nexp\n"},
		{"cd and module-root", locked + `printf '[tool.uv.build-backend]\nmodule-root = "exp"\n' >> pyproject.toml
			run -- 'cd in && python -c "import p; print(p.V)"'`, "exp\n"},
		{"local packages", locked + `echo 'from importlib.metadata import *
print([(d.name, d.version, [e.load() for e in d.entry_points]) for d in distributions()])' > main.py; run -- python main.py
			on_terminal -- true; grep -c 'only put on the import path.*: extra[^,]*$' shown`, "[('p', '1.2', ['src'])]\n1\n"},
		{"path dependency outside", locked + `mkdir ../lib; sed -i 's|"extra" }|"../lib" }|' uv.lock; sed -i 's|-e [.]|../lib|' bin/uv
			for v in old old newer; do echo "print('$v')" > new; cmp -s new ../lib/l.py || cp new ../lib/l.py
			run -resume in/sub/z.txt -o o -- 'python -c "import l"; : > {out}'; done`, "old\nold\nnewer\n"},
		{"absolute editable", project + `mkdir ../lib; touch ../lib/setup.py; echo "-e $(cd ../lib; pwd)" >> requirements.txt
			echo 'echo "cat ../lib/l.py" >> $VIRTUAL_ENV/bin/tool' >> bin/uv
			echo 1 > ../lib/l.py; again; again; echo 22 > ../lib/l.py; again; counts`, "a\n1\na\n1\na\n22\n1 2\n"},
		{"absolute editable without a trace", project + `mkdir ../lib; touch ../lib/setup.py
			echo "-e $(cd ../lib; pwd)" >> requirements.txt
			for v in 1 22; do echo $v > ../lib/l.py; again -no-trace; again -no-trace; done; counts`, "a\na\na\na\n1 2\n"},
		{"installer's variables", constrained + `again; export UV_NO_DEV=1; again; UV_CACHE_DIR=/c UV_INDEX_X_PASSWORD=p UV_OFFLINE=1 again
			export UV_CONSTRAINT=$PWD/../c; for v in x yy; do echo $v > ../c; again; done; unset UV_NO_DEV UV_CONSTRAINT; again
			counts`, "a\na 1\na 1\na 1 x\na 1 yy\na\n4 5\n"},
		{"installer's variables with -env", constrained + `echo x > c; run -env UV_NO_DEV=1 -env UV_CONSTRAINT=c -- tool
			echo y > c; UV_CONSTRAINT=c run -- tool`, "a 1 x\na y\n"},
		{"variable in the list", project + `echo '${V}' > requirements.txt; sed -i 's|$(head -1 requirements.txt)|$V|' bin/uv
			V=1 run -- tool; V=2 run -- tool; V=3 run -env V -- tool; run -env V=4 -- tool`, "1\n2\n3\n4\n"},
		{"installer's files", project + `export XDG_CONFIG_HOME=$PWD/../config; mkdir -p ../config/uv
			again; for v in a://old@x a://new@x y; do echo $v > ../config/uv/uv.toml; again; done; touch ../uv.toml; again
			counts`, "a\na\na\na\na\n4 5\n"},
		{"code of a feed", locked + `mkdir ../lib; sed -i 's|"extra" }|"../lib" }|' uv.lock; echo 1 > ../lib/l.py
			code() { echo '{"id":1,"code":["uv.lock"]}' | run -feed -worker -- cat | grep -o '"data":"[^"]*'; }
			{ code; code; echo 22 > ../lib/l.py; code; UV_NO_DEV=1 code; } | uniq -c | awk '{print $1}'`, "2\n1\n1\n"},
		{"activation", conda + `run -- sort a; X=high F=-mine run -- sort $'\xe9<'; run -env X=set -env F=-f -- sort`,
			"own low -base  a\nown high -base -mine \xe9<\nown set -base -f \n"},
		{"conda's files", conda + `export HOME=$PWD/../me XDG_CONFIG_HOME=$PWD/../config MAMBA_ROOT_PREFIX=$PWD/../root
			files='~/.conda/.condarc ~/.mamba/mambarc.d/a.yml $XDG_CONFIG_HOME/conda/condarc $MAMBA_ROOT_PREFIX/.mambarc'
			for f in $(eval echo $files); do mkdir -p ${f%/*}; echo ${f##*/} > $f; done
			sed -i "1a [ \$1 != create ] || { mkdir \$5; cat $files > \$5/read; touch ~/.conda/environments.txt; }" bin/micromamba
			run -- 'cat $CONDA_PREFIX/read'; ls -A ~/.conda`, ".condarc\na.yml\ncondarc\n.mambarc\n.condarc\n"},
		{"suggestion with -shared-fs", `export VIRTUAL_ENV=/v; for env in A=1 PATH; do
			agent run -on cluster -shared-fs -env $env -dry-run -- true 2>&1 | grep -o 'active environment.*' | cut -c1-36; done`,
			"active environment /v; add -env PATH\n"},
		{"suggestion", `VIRTUAL_ENV=/v agent run -on cluster -dry-run -- true 2>&1 | grep -c 'add -python'
			VIRTUAL_ENV=/v agent run -- true 2>&1`, "1\n"},
	})
}
