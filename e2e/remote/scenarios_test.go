package remote

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// In a command, gate shows that the task has started, and then holds it until the script creates $SIGNALS/go. printenv keeps the variable
// out of the command, so that -resume does not compare it.
const gate = `touch $(printenv SIGNALS)/started; until [ -e $(printenv SIGNALS)/go ]; do sleep 0.02; done`

// holdThird lets the tasks of the items 1 and 2 finish, and holds that of 3.
const holdThird = `set -m; echo 1 > 1.in; echo 2 > 2.in; echo 3 > 3.in
	args=('*.in' -env SIGNALS -o out -- 'echo {} >> $(printenv SIGNALS)/ran; cat {} | tee {out}; [ {} != 3.in ] || { ` + gate + `; }')
	agent run -on cluster "${args[@]}" > first 2> err &
	await '[ -e $SIGNALS/started -a -e out/1.in -a -e out/2.in ] && grep -q 2 first'; `

// orphan creates four items, and the function orphan, which kills a run in place of the script $1 while the task of d/2 is held. The run
// then continues until the first task of d/4, which never ends. again repeats the command.
const orphan = `set -m; export XDG_STATE_HOME=$HOME/state; mkdir d done; for i in 1 2 3 4; do echo $i > d/$i; done
	orphan() { args=("${glob-d/*}" -j1 -env SIGNALS "${@:2}" -- '[ {/} != 2 ] || { ` + gate + `; }
		[ {/} != 4 ] || ! mkdir $(printenv SIGNALS)/last 2>&- || { echo $$ > $(printenv SIGNALS)/pid; exec sleep 600; }; '"$1")
		agent run -on cluster -shared-fs "${args[@]}" > ../first & await '[ -e $SIGNALS/started ]'; kill -KILL %1; wait %1
		touch -d '1 minute ago' $XDG_STATE_HOME/sheaf/runs/*/journal; touch $SIGNALS/go; await '[ -s $SIGNALS/pid ]'; }
	again() { agent run "$@" "${args[@]}" 2> ../err | xargs; cat ../err >&2; }; `

// worker creates two items, and the worker w, which copies its item to {out}.
const worker = `echo 1 > a; echo 2 > b; cat > w <<'END'
exec 3< "$SHEAF_WORKER_IN" 4> "$SHEAF_WORKER_OUT"; echo '{"ready":1}' >&4
field() { echo "$line" | sed -E "s/.*\"$1\":\[?\"([^\"]*).*/\1/"; }
while read -r line <&3; do cp "$(field items)" "$(field out)"; echo "{\"id\":\"$(field id)\",\"exit_code\":$?}" >&4; done
END
`

// background creates an item, and the command $c, whose background process writes {out} after the shell has exited.
const background = `echo 1 > a; c='cat {} > >(exec > {out} 2>&1; while kill -0 $$ 2>/dev/null; do sleep 0.02; done; sleep 0.1; cat)'; `

// scenarios have a script, and what it prints on stdout. Those with shared run in a directory that the nodes see. Those with
// alone have the cluster to themselves: other runs would evict their idle workers.
var scenarios = []struct {
	name, script, want string
	shared, alone      bool
}{
	{name: "hidden", script: `remote -- "ls $PWD" 2>&1 | grep -c 'absolute paths mean\|No such file'`, want: "2\n"},
	{name: "variables", script: `export A=1 B=2 TZ=UTC; remote -env A -- 'echo $A $TZ $LC_ALL ${SHEAF_TOKEN-no}; env | grep -c ^B= || true'
		remote -- 'echo ${B-no}'; echo $?; env -u B agent run -on cluster -- 'echo ${B-no}'`, want: "1 UTC C no\n0\n2\nno\n"},
	{name: "credential", script: `export API_TOKEN=s3cret-value PLAIN=plain-value
		remote -env API_TOKEN -env PLAIN -- 'echo $API_TOKEN $PLAIN > got'
		cat got; agent job inspect last > ../job; grep -o 'API_TOKEN\|s3cret-value\|plain-value' ../job | sort -u`,
		want: "s3cret-value plain-value\nAPI_TOKEN\nplain-value\n"},
	{name: "exit code", script: `remote -- sh -c 'exit 7'; echo $?; remote -- ./none; echo $?; remote -- none; echo $?`,
		want: "7\n127\n3\n"},
	{name: "done", script: "S=$SIGNALS on='-on cluster'; " + harness.DoneScenario, want: harness.DoneScenarioOutput},
	{name: "done in place", shared: true, script: "S=$SIGNALS on='-on cluster -shared-fs'; " + harness.DoneScenario,
		want: harness.DoneScenarioOutput},
	{name: "done after a kill", script: `touch a b; agent run -on cluster -done L a -env SIGNALS -- '` + gate + `; : {}' &
		await '[ -e $SIGNALS/started ]'; kill -KILL $!; wait $!; touch $SIGNALS/go
		for i in 1 2; do remote -done L a b -- echo 2> ../err; echo $?; done; id=$(sed -n 's/.*what run \([^ ]*\) has.*/\1/p' ../err)
		agent job wait $id >&2; agent partition list $id | grep -w succeeded | grep -ow a >> L
		rm .sheaf-lock-L; remote -done L a b -- echo`, want: "2\n2\nb\n"},
	{name: "what stays behind",
		script: `mkdir -p .git v/bin node_modules/m sub; touch .git/HEAD v/pyvenv.cfg node_modules/m/i a.in b.in {,sub/}{x,y} sub/z
		echo x > .gitignore; echo y > sub/.sheafignore; echo A=1 > .env; echo '-----BEGIN EC PRIVATE KEY-----' > id; ln -s /etc/passwd link
		remote a.in b.in -- 'echo {#} $(find . -type f -o -type l | sort)'
		echo 'cat .env id link' > s; missed -- sh s
		remote -with .env -with link -- 'cat .env; head -c4 link'`,
		want: "1 ./a.in ./sub/z ./y\n2 ./b.in ./sub/z ./y\n" +
			"-with .env -with id -with link\nA=1\nroot"},
	{name: "returned earlier", script: `echo 'ls | xargs; echo $1 > $1.out' > s; touch a b
		for i in 1 2; do remote a b -- sh s {}; done; remote -- ls`,
		want: "a s\nb s\na a.out b.out s\na.out b b.out s\na\na.out\nb\nb.out\ns\n"},
	{name: "replaced out", script: `echo 1 | tee a > b; r() { remote a b -o out "$@" -- cp {} {out}; cat out/[ab] | xargs; }
		r; echo 2 | tee a > b; echo mine >> out/a; r; echo mine >> out/b; r -with out
		for f in a b; do find out/.sheaf-kept-files/* -name $f | xargs cat; done | xargs`, want: "1 1\n2 2\n2 2\n1 mine 2 mine\n"},
	{name: "repeated out", script: `echo 1 > a; for i in 1 2; do remote a -o out -- cp {} {out}; echo $?; done`, want: "0\n0\n"},
	{name: "renamed result", script: `echo out/ > .gitignore; touch a; echo 'cat out/new/a out/old/a' > s
		r() { missed "$@" -- sh s; }
		remote a -o out/new -- cp {} {out}; r; cp -r out/new out/old; r; r -with out`, want: "none\n-with out/old/a\nnone\n"},
	{name: "renamed directories", script: `mkdir p; cd p; echo '*.n' > .gitignore; echo 'cat */*.n' > s; touch a
		remote a -o new -- 'echo 1 > {out}.n'; mv new old; remote -- sh s; echo 2 >> old/a.n; mv ../p ../q; cd ../q; remote -- sh s`,
		want: "1\n1\n2\n"},
	{name: "link of an item", script: `mkdir -p s/a s/b old; echo old > old/m; ln -s ../../old s/a/l; ln -s ../a s/b/l
		remote s/a -- 'mkdir {}/new; ln -sfn new {}/l; echo new > {}/l/m'; cat old/m s/a/new/m; readlink s/a/l
		remote s/a s/b -- '[ {#} = 1 ] || ln -sfn x {}/l' 2>&1 | grep -c 'arrived as a directory'; ls s/a`,
		want: "old\nnew\nnew\n1\nl\nnew\n"},
	{name: "large results", script: `echo 'seq $1 >> big' > add; remote -- sh add 1000; truncate -s 104857000 fill
		remote -- sh add 5 2>&1 | grep -c '"big" was not replaced'; wc -l < big`, want: "1\n1000\n"},
	{name: "another item", script: `echo 1 > a; echo 2 > b; echo 'echo 3 >> b' > add
		remote a b -- '[ {} != a ] || sh add' 2>&1 | grep -c 'did not travel'; cat b`, want: "1\n2\n"},
	{name: "same content", script: `touch 1 2; remote -sweep x=1,2 -- 'cat {x} >> log' 2>&1 | grep -c 'same content for "log"'`,
		want: "1\n"},
	{name: "forbidden sibling", script: `echo '*.log' > .sheafignore; echo old | tee a.txt > a.log; echo 'echo new >> a.log' > add
		remote a.txt -- sh add 2>&1 | grep -c 'did not travel'; cat a.log`, want: "1\nold\n"},
	{name: "read-only", script: `echo old > ../raw; chmod 444 ../raw; ln -s ../raw a
		remote a -- 'echo new >> {}' 2>&1 | grep -c -m1 'Permission denied'; cat a`, want: "1\nold\n"},
	{name: "file to directory", script: `echo old > a; remote a -- 'rm {}; mkdir {}; touch {}/x' 2>&1 | grep -c 'place of a file'; cat a`,
		want: "1\nold\n"},
	{name: "link to directory", script: `mkdir r; echo old > r/m; ln -s r l
		remote -- 'rm l; mkdir l; echo new > l/m' 2>&1 | grep -c 'place of a link'; cat r/m`, want: "1\nold\n"},
	{name: "two names", script: `echo old > ../m; ln -s ../m a; ln -s ../m b
		remote -- 'echo 1 >> a; echo 2 >> b' 2>&1 | grep -c 'same file on this machine'; cat a`, want: "1\nold\n"},
	{name: "start of a worker", script: worker + `mkdir d; mv a b d; echo old > cfg; touch gone
		sed -i '1i exec 5> log; mkdir -p idx res .cache; echo built | tee idx/t > .cache/t; echo new > cfg; rm gone
			s/cp .*out)"/echo >\&5; cat idx\/t .cache\/t cfg gone d\/* > res\/$(basename $(field items)) 2> \/dev\/null; true/' w
		remote -worker -j1 'd/*' -- sh w 2> ../err; cat ../err >&2; grep -c 'before it was ready' ../err; cat res/* | xargs`,
		want: "1\nbuilt built new 1 built built new 2\n"},
	{name: "empty directory of a worker", script: worker + `sed -i '1i mkdir -p empty' w
		remote a b -worker -o o -- sh w 2>&1 | grep -o 'was ready.*'`, want: "was ready does not come back, such as \"empty\"\n"},
	{name: "deletion by a worker", alone: true, script: worker + `mkdir res; touch res/old; sed -i '1i rm -r res; mkdir res' w
		remote a b -j1 -worker -o o -- sh w 2>&1 | grep -o 'tasks deleted.*'`,
		want: "tasks deleted 1 file that you still have, such as \"res/old\"\n"},
	{name: "caches in out", script: `touch a; mkdir d; c='mkdir -p __pycache__ {out}/__pycache__; touch __pycache__/m {out}/__pycache__/m'
		for o in o d/o; do remote a -o $o -- "$c"; done; find . -name m | sort`, want: "./d/o/a/__pycache__/m\n./o/a/__pycache__/m\n"},
	{name: "quiet", shared: true, script: `touch a b; for f in '' -shared-fs; do
		remote $f -- true; remote $f a b -o o$f -- cp {} {out}; done 2>&1; ls o*/* | wc -l`, want: "4\n"},
	{name: "modes in a pipeline", script: `mkdir in; echo a > in/a; cat > p.hcl <<'END'
job "j" {
  input "in" { source = "in" }
  shell = "cp --no-preserve=mode in/a x; cp in/a y; chmod u+w y; echo b | tee -a x >> y; stat -Lc %a in/a; cat x y"
}
END
		remote p.hcl | xargs`, want: "644 a b a b\n"},
	{name: "-env of a pipeline", script: `echo 'job "j" { shell = "env | grep ^APP_ | sort" }' > p.hcl
		for on in local cluster; do for v in '1 1' '2 1' '2 ${x}'; do
			APP_A=${v% *} agent run -on $on p.hcl -env APP_A -env "APP_B=${v#* }" | xargs; done; done`,
		want: strings.Repeat("APP_A=1 APP_B=1\nAPP_A=2 APP_B=1\nAPP_A=2 APP_B=${x}\n", 2)},
	{name: "variables of a pipeline's setup", script: `cat > p.hcl <<'END'
job "j" {
  shell = "cat $SHEAF_SETUP_DIR/v"
  task "t" {
    env = { OWN = "1" }
    setup {
      command = "echo $(env | sed -n s/^CF.*S=//p) $(sh n.sh) > $SHEAF_SETUP_DIR/v"
      files   = ["n.sh"]
    }
  }
}
END
		export XDG_CACHE_HOME=$PWD/.c; echo 'printenv N || :' > n.sh; remote p.hcl -env OWN=2 2>&1 | grep -o 'OWN has no effect'
		for v in 1 2; do remote p.hcl -env "CFLAGS=-a '$v'" -env N=$v; CFLAGS=-b$v agent run p.hcl -rerun; done
		for v in 3 4; do N=$v agent run p.hcl; done
		echo 'echo sent' > c.sh; echo '[ -f c.sh ] && . ./c.sh || echo unsent' > n.sh; remote p.hcl`,
		want: "OWN has no effect\n-a '1' 1\n-b1\n-a '2' 2\n-b2\n3\n4\nunsent\n"},
	{name: "files in a pipeline's variables", script: `mkdir c; echo a > c/a; echo b > c/b
		printf 'job "j" {\nshell = "cat $A $B"\ntask "t" { env = { A = "c/a" } }\n}' > p.hcl
		for on in local cluster; do agent run -on $on p.hcl -env B=c/b; done`, want: "a\nb\na\nb\n"},
	{name: "module of a pipeline", script: `mkdir pk; echo 'print(1)' > pk/m.py
		printf 'job "j" {\ntask "t" {\ndriver = "exec"\nconfig {\ncommand = "python3"\nargs = ["-m", "pk.m"]\n}\n}\n}' > p.hcl
		remote p.hcl`, want: "1\n"},
	{name: "killed pipeline", script: `job() { printf 'job "killed" { shell = "%s" }' "$1" > p.hcl; }; job 'sleep 600'
		running() { agent job list -t '{{range .}}{{.name}} {{.status}}{{println}}{{end}}' | grep -c 'killed running'; }
		agent run -on cluster p.hcl & until running > /dev/null; do sleep 0.05; done; kill -9 $!; wait
		job 'echo new'; remote p.hcl; while running > /dev/null; do sleep 0.05; done`, want: "new\n"},
	{name: "exported functions", script: `sort() { command sort -n "$@"; }; export -f sort; echo 'seq 9 10 | sort' > s.sh
		echo 'job "j" { shell = "seq 9 10 | sort" }' > p.hcl; remote p.hcl | xargs; echo 'job "k" { shell = "bash s.sh" }' > p.hcl
		for args in p.hcl '-- bash s.sh'; do remote $args | xargs; remote -env BASH_FUNC_sort%% $args | xargs; done`,
		want: "9 10\n" + strings.Repeat("10 9\n9 10\n", 2)},
	{name: "pipe", script: `remote -- mkfifo p 2>&1 | grep -o 'do not come back.*'`, want: "do not come back: \"p\"\n"},
	{name: "item in a script", script: `touch a.json config.json; echo 'cat config.json' > s.sh; missed '*.json' -- sh s.sh {}`,
		want: "-with config.json\n"},
	{name: "edited items", script: `mkdir d; echo 1 | tee a b > d/f; echo 'sed -i p $(find $1 -type f)' > s.sh
		remote a b d -- sh s.sh {} 2>&1 | grep -c 'changed during'; cat a d/f`, want: "0\n1\n1\n1\n1\n"},
	{name: "writable by all", script: `echo 1 > f; chmod 777 . f
		remote -- 'stat -c %a f . $(dirname $(dirname $(dirname $PWD))); chmod 600 f'; stat -c %a f`,
		want: "777\n777\n700\n600\n"},
	{name: "own cache", script: `echo 1 > m; remote -- 'mkdir .cache; mv m .cache; echo 2 > m'; cat .cache/m m`, want: "1\n2\n"},
	{name: "deleted meanwhile", script: `echo 1 > a; remote a -env SIGNALS -- '` + gate + `; echo 2 >> {}' > ../err 2>&1 &
		await '[ -e $SIGNALS/started ]'; rm a; touch $SIGNALS/go; wait; grep -c 'deleted or renamed' ../err`, want: "1\n"},
	{name: "too large",
		script: `mkdir data src; truncate -s 101M data/x; touch src/f; remote -- true 2>&1 | grep -o '"data/" (1 file\|-project DIR'
		remote -project src -- find . -type f`, want: "\"data/\" (1 file\n-project DIR\n./src/f\n"},
	{name: "absolute items", script: `mkdir ../far; echo 1 > ../far/a; echo 2 > b; remote $(realpath ../far/a b) -- 'echo {}; cp {} {}.out'
		cat ../far/a.out b.out`, want: "../far/a\nb\n1\n2\n"},
	{name: "conflict", script: `remote -sweep x=1,2 -j1 -- 'echo {x} > same' 2>&1 | grep -o 'for "same".*'; cat same`,
		want: "for \"same\": those of \"x=1\" and \"x=2\"\n1\n"},
	{name: "newer files", script: `echo 1 | tee 1 2 3 4 > /dev/null
		remote 1 2 3 4 -env SIGNALS -o out -- '` + gate + `; case {} in 1) echo x >> 1;; 2) echo x > new;; esac; echo x > {out}' 2> ../err &
		await '[ -e $SIGNALS/started ]'; echo mine | tee 1 new out/3 > /dev/null; touch $SIGNALS/go; wait $!; echo $?
		cat 1 new out/*; grep -c '3 of 4 failed' ../err`, want: "3\nmine\nmine\nmine\nx\n1\n"},
	{name: "changed item", script: `echo old > a; remote a -env SIGNALS -- '` + gate + `; cat {}' & await '[ -e $SIGNALS/started ]'
		echo newer > a; touch $SIGNALS/go; wait; remote a -resume -env SIGNALS -- '` + gate + `; cat {}' 2> ../err
		grep -c warning ../err`, want: "old\nnewer\n0\n"},
	{name: "unseen file", script: `echo '*.db' > .gitignore; echo old > my.db; echo 'echo new >> my.db' > add
		remote -- sh add 2>&1 | grep -c 'did not travel'; remote -with my.db -- sh add; cat my.db`, want: "1\nold\nnew\n"},
	{name: "unseen directory",
		script: `mkdir .git; echo old > .git/HEAD; remote -- 'mkdir -p .git; echo new > .git/$(echo HEAD)' 2>&1 | grep -c 'not come back'
		cat .git/HEAD`, want: "1\nold\n"},
	{name: "background", script: background + `remote a -o o -- "$c"; cat o/a`, want: "1\n"},
	{name: "background in place", shared: true, script: background + `remote -shared-fs a -o o -- "$c"; cat o/a`, want: "1\n"},
	{name: "written above", script: `mkdir -p q/p; cd q/p; touch a; echo 'd=$(printf %s . .); mkdir -p $d/res; cp $1 $d/res/' > s
		remote a -- sh s {}; echo $?; mkdir ../res; remote a -with ../res -- sh s {}; ls ../res`,
		want: "3\na\n"},
	{name: "home", script: `touch a; r() { remote a -- "$1" 2>&1 | grep -c 'nothing comes back'; }
		r ': {} ~/new/x'; r 'ln -s $PWD/{} l'; readlink l`, want: "1\n0\na\n"},
	{name: "journals", script: `echo 'cat $1-wal >> $1; rm $1-wal' > s; new() { echo 1 > db; echo 2 > db-wal; }
		echo '*-wal' > .gitignore
		new; remote -q -- sh s db 2>&1; cat db*; new; remote db -- sh s {}; cat db*
		new; remote -q -- 'sh s $(echo bd | rev)' 2>&1; cat db*
		new; echo db-wal > .sheafignore; remote -- 'echo 3 >> $(echo bd | rev)' 2>&1 | grep -c -m1 'its journal'`,
		want: "1\n2\n1\n2\n1\n2\n1\n"},
	{name: "changed permissions", script: `mkdir d ref; echo 1 | tee d/a r > w; chmod 444 r w; remote -- chmod -R go-rwx d
		remote r -- chmod u+w; remote w -- 'chmod u+w {}; echo 2 > {}'; remote -- 'mkdir n; touch n/f; chmod -R a-w n'
		echo ref > .gitignore; head -c 17M /dev/zero > ref/g; remote -- cp -r ref c
		stat -c %a d d/a r w n c/g | xargs; cat w; chmod u+w n`,
		want: "700 600 644 644 555 644\n2\n"},
	{name: "named by a script", script: `mkdir d; touch d/a d/b my.cfg; echo '*.cfg' > .gitignore
		echo 'ls d | wc -l; [ ! -f my.cfg ] || echo found' > s.sh; r() { missed 'd/*' "$@" -- sh s.sh {}; }
		r -with my.cfg; r -with d; r -with d -ignore '*.cfg'; r -no-trace
		remote 'd/*' -with d -with my.cfg -- sh s.sh {} 2>&1 | xargs`,
		want: "-with d\nfailed: -with my.cfg\nnone\nnone\n2 found 2 found\n"},
	{name: "directory of the item", script: `mkdir d e; touch d/a d/b e/a; echo : > s.sh
		missed '?/*' -- 'ls {//} | wc -l'; missed 'd/*' -- 'sh s.sh {//}; ls > /dev/null'`, want: "-with d\nnone\n"},
	{name: "named variables", script: `export A=1 AB=2 C=4 D=5; r() { remote "$@" 2>&1 | grep -o 'add -env[^;]*'; }
		r -- 'echo ${A} $ABC'; r -env A -- 'D=1; echo $A $D'
		echo 'job "j" { shell = "echo $C $D" }' > p.hcl; r p.hcl -env D; r p.hcl -env C -env D`, want: "add -env A\nadd -env C\n"},
	{name: "variables of libraries", script: `export RATE=5; echo 'echo ${RATE-1}' > lib.sh; echo '. ./lib.sh' > s.sh
		echo 'import os; print(os.environ.get("RATE", 1))' > lib.py; echo 'import lib' > s.py
		for c in '. ./lib.sh' 'sh s.sh' 'python3 s.py'; do
			remote -- "$c" 2> ../err; echo $? $(grep -o 'add -env[^;]*' ../err); remote -env RATE -- "$c"; done`,
		want: strings.Repeat("2 add -env RATE\n5\n", 3)},
	{name: "installer's variables", script: `touch requirements.txt; echo x > c; export UV_NO_DEV=1
		printf '#!/bin/sh\necho "GOT=$UV_NO_DEV$(cat $UV_CONSTRAINT)" > $VIRTUAL_ENV/sheaf.env' > uv; chmod +x uv
		r() { remote -python -with uv "$@" -- 'echo got:$GOT' 2>&1 | grep -o 'add -env.*\|^got:.*' | sort; }
		r; r -env UV_NO_DEV -env UV_CONSTRAINT=c`, want: "add -env UV_NO_DEV\ngot:\ngot:1x\n"},
	{name: "installer's files", script: `touch requirements.txt; printf '#!/bin/sh' > uv; chmod +x uv; export XDG_CONFIG_HOME=$PWD/.c
		mkdir -p .c/uv .c/pip; touch .c/uv/uv.toml .c/pip/pip.conf
		remote -python -with uv -- true 2>&1 | grep 'does not send' | grep -o '[.]c/[a-z/.]*'`, want: ".c/uv/uv.toml\n"},
	{name: "above out", shared: true, script: `touch a; echo 'o=${1%/}; mkdir -p $o/../qc; cp $2 $o/../qc; cp $2 $o.log; cp $2 $o' > s
		remote a -n 2 -o 1/t -- sh s {out} {}; remote -shared-fs a -n 2 -o 2/t -- sh s {out} {}; agent run a -n 2 -o 3/t -- sh s {out} {}
		find [1-3] -type f | LC_ALL=C sort | xargs`, want: "1/qc/a 1/t.log 1/t/a 2/qc/a 2/t.log 2/t/a 3/qc/a 3/t.log 3/t/a\n"},
	{name: "relative to out", shared: true, script: `mkdir d; touch d/a; c='ln -sr {} {out}; realpath --relative-to={out//} {} > {out}.p'
		remote d/a -o 1/t -- "$c"; remote -shared-fs d/a -o 2/t -- "$c"
		remote d/a -o ../3 -- ln -sr {} {out}; [ ../3/a -ef d/a ] && rm -r ../3 && readlink [12]/t/a; cat 1/t/a.p`,
		want: "../../d/a\n../../d/a\n../../d/a\n"},
	{name: "above a linked out", script: `touch a; mkdir d; ln -s d l
		for o in d/t l/t; do remote a -o $o -- 'cp {} {out}; cp {} {out//}/../x' 2>&1 | grep -c 'write above -o'; done`, want: "0\n1\n"},
	{name: "out after cd", script: worker + `mkdir sub; echo 'cd sub; echo $1 > "${2-$O}"' > s; sed -i 's/; do cp/; do cd sub; cp/' w
		sed -i 's|cp "|cp "../|; s|; done|; cd ..; done|' w; remote a -o 1 -- sh s 1 {out}; remote a -o 2 -env 'O={out}' -- sh s 2
		remote URL/a -o 3 -- 'cd sub; echo 3 > {out}'; remote b -o 4 -worker -- sh w; remote a -o 5 -- 'echo 5 > $PWD/{out}'; cat [1-5]/*
		remote a -o 6 -- 'sh s 6 {out}; false'; agent partition checkout last/0 d; sh d/run.sh; cat d/work/tree/work/.sheaf-out/a`,
		want: "1\n2\n3\n2\n5\n6\n"},
	// Four workers wait for each other, so that one of the three nodes has two.
	{name: "large model", alone: true, script: worker + `head -c MODEL_SIZE /dev/urandom > model; mkdir d; touch d/{1..40}
		loads=$SIGNALS/loads
		sed -i '1i l=$(printenv SIGNALS)/loads; echo $SHEAF_NODE_NAME $(stat -Lc %i model) $PWD $(cksum < model) >> $l
			1i until [ $(wc -l < $l) -ge 4 ]; do sleep 0.02; done' w
		remote 'd/*' -worker -j 4 -env SIGNALS -with model -o o -- sh w; ls o | wc -l; cat $loads >&2
		echo wrong content: $(grep -vc " $(cksum < model)$" $loads)
		echo nodes with two copies: $(cut -d' ' -f1,2 $loads | sort -u | cut -d' ' -f1 | uniq -d)
		echo slots with two loads: $(cut -d' ' -f1,3 $loads | sort | uniq -d)
		echo nodes with more loads than slots: $(cut -d' ' -f1 $loads | sort | uniq -c | awk "\$1 > $(nproc)")`,
		want: "40\nwrong content: 0\nnodes with two copies:\nslots with two loads:\nnodes with more loads than slots:\n"},
	{name: "open project file", script: worker + `touch log f{1..40}; r() { remote a b -o o -j1 -worker -- sh $1 2>&1; }
		sed '1i exec 5>> log' w > early; sed 's/; do cp/; do [ $(field items) = a ] || exec 5>> log; cp/' w > late
		r early | grep -o '. of 2 failed'; r late | grep -o '. of 2 failed\|"log" was still open' | uniq`,
		want: "2 of 2 failed\n1 of 2 failed\n\"log\" was still open\n"},
	// The stamp of a file that did not travel is that of the user's file, on every target.
	{name: "seen later", script: `touch a b; echo R=5 > cfg; echo cfg > .gitignore; echo '[ ! -f cfg ] || . ./cfg; echo ${R:-1}' > s.sh
		r() { agent run -on "$@" a b -resume -- sh s.sh 2> ../err > ../out && xargs < ../out || echo exit $?
			grep -o '. to run\|add -with cfg' ../err; }
		r cluster; r cluster; r cluster -with cfg; echo R=6 > cfg; r local; r cluster; echo '!cfg' > .sheafignore
		echo R=7 > cfg; r cluster`,
		want: strings.Repeat("exit 3\n2 to run\nadd -with cfg\n", 2) + "5 5\n2 to run\n6 6\n2 to run\n6 6\n0 to run\n7 7\n2 to run\n"},
	{name: "edited meanwhile", script: `touch a; mkdir d; for f in conf d/conf; do rm -f $SIGNALS/*; echo 1 | tee conf > d/conf
		r() { remote a -env SIGNALS "$@" -- '` + gate + `; cat {} conf d/*' | xargs; }; r &
		await '[ -e $SIGNALS/started ]'; echo 2 > $f; touch $SIGNALS/go; wait; r -resume; done`, want: "1 1\n2 1\n1 1\n1 2\n"},
	{name: "earlier outputs", script: `touch a b junk; echo junk > .gitignore; echo 'ls o/* 2> /dev/null; true' > s.sh
		r() { missed a b -o o "$@" -- 'sh s.sh; cp {} {out}'; }; r; r; touch o/mine; r -q`, want: "none\nnone\n-with o/mine\n"},
	{name: "files of other values", script: `touch a.ini b.ini; truncate -s 9M a.bam b.bam
		echo 'cat a.${1#*.} b.${1#*.}' > s; for ext in ini bam; do missed -sweep c=a,b -- sh s {c}.$ext; done`,
		want: "none\n-with a.bam -with b.bam\n"},
	{name: "tools and neighbours", script: `mkdir -p app/node_modules __pycache__ d; touch d/{a,b}.{jpg,txt}
		touch {app/node_modules,__pycache__}/m
		echo d > .gitignore; echo 'cat d/a.txt app/node_modules/m __pycache__/m' > s.sh; missed "$PWD/d/*.jpg" -- sh s.sh`,
		want: "-with app/node_modules/m -with d/a.txt\n"},
	{name: "hard link", script: `touch a c; ln a b; ln c d; remote a c -- '[ {} = a ] && echo >> {} || sed -i s/x/y/ {}' 2>&1 |
		grep -o 'old content.*'`, want: "old content: \"a\"\n"},
	{name: "base config", script: `mkdir c; touch c/base.ini c/big.ini; echo 'cd c; cat "base.ini" 2> /dev/null; true' > s.sh
		echo base > c/base.ini; remote -sweep c=base,big -- sh s.sh c/{c}.ini
		missed 'c/*' -- sh s.sh; missed 'c/*' -with c/base.ini -- sh s.sh`, want: "base\nbase\nfailed: -with c/base.ini\nnone\n"},
	{name: "fixed PATH", script: `touch a; for c in absent 'true; absent'; do remote a -- "$c" 2>&1 | grep -c 'fixed PATH'; done
		remote -- absent 2>&1 | grep -c 'fixed PATH'; remote -env PATH -- absent 2>&1 | grep -c 'fixed PATH'`, want: "1\n1\n1\n0\n"},
	{name: "unfinished append", script: `echo 1 | tee a > b; r() { remote a b -resume -- 'echo x >> {}; [ {} = a ]'; cat a b | xargs; }
		r; r; echo 2 >> a; r`, want: "1 x 1\n1 x 1\n1 x 2 x 1\n"},
	{name: "out after a prefix", shared: true, script: `echo 1 > a; echo 'install -D $1 ./$2' > s; for f in '' -shared-fs; do
		remote $f a -o o$f -- sh s {} {out} 2>&1 | grep -c 'without a file'; remote $f a -o o$f -- sh s {} ./{out}; cat o$f/a
		remote $f a -o o$f -- 'cp {} {out}; ln -s {out} {out}.l'; cat o$f/a.l
		done`, want: "1\n1\n1\n1\n1\n1\n"},
	{name: "killed append", script: `set -m; echo 1 | tee a > b
		args=(a b -j1 -resume -env SIGNALS -- 'echo x >> {}; [ {} = a ] || { ` + gate + `; }; echo {}')
		agent run -on cluster "${args[@]}" > ../out & await '[ -e $SIGNALS/started -a -s ../out ]'; kill -KILL %1; wait %1
		touch $SIGNALS/go; remote "${args[@]}" > ../out; cat a b | xargs`, want: "1 x 1 x\n"},
	{name: "own programs", script: `mkdir bin; printf '#!/bin/sh\necho mine' > bin/sort; chmod +x bin/sort; echo node > a
		PATH=$PWD/bin:$PATH; remote a -- sort {}; remote a -- 'export PATH=$PWD/bin:$PATH; sort {}'; remote a -- bin/sort`,
		want: "node\nmine\nmine\n"},
	{name: "in turn", script: `echo 'mkdir -p ck; ls ck | wc -l; echo > ck/$1' > s.sh; remote -j 1 -sweep k=1,2 -- sh s.sh {k}; ls ck`,
		want: "0\n0\n1\n2\n"},
	{name: "deletions", script: `touch a b; remote a b -- gzip 2>&1 | grep -o 'deleted 2 files'; ls`,
		want: "deleted 2 files\na\na.gz\nb\nb.gz\n"},
	{name: "other deletions", script: `mkdir empty; echo 1 | tee n > keep
		r() { remote "$@" 2>&1 | grep -o 'deleted 1 file.*' | cut -d'"' -f2; }
		r -- rmdir empty; r n -records lines -- 'rm {} keep'; r n -records lines -- rm {}
		r n -o o -- 'rmdir {out}/'`, want: "empty\nkeep\n"},
	{name: "next to a piece", script: `seq 3 > n; remote n -records lines -- 'wc -l < {} > {}.c' 2>&1 | grep -c 'next to its temporary'
		cat .sheaf-pieces/*/*`, want: "1\n3\n"},
	{name: "retries", script: `echo 1 > a; remote a -retries 1 -- 'echo 2 >> {}; [ $SHEAF_ATTEMPT != 1 ]'; cat a`, want: "1\n2\n"},
	{name: "total", script: `remote -sweep x=1..4 -j1 -env SIGNALS -- 'mkdir $SIGNALS/only; sleep 0.0{x}; rmdir $SIGNALS/only'
		echo $?`,
		want: "0\n"},
	{name: "memory", script: worker + `echo 'dd if=/dev/zero bs=100M count=1 | sleep $1' > hog; sed -i 's/do cp/do exec sh hog 20; cp/' w
		remote -memory 50M -- sh hog 20 2>&1 | grep -c 'killed: over -memory 50M'
		remote a -memory 50M -worker -o out -- sh w 2>&1 | grep -c 'killed: over -memory 50M'`, want: "1\n1\n"},
	{name: "too many cores", script: `remote -cores 4000 -- true; echo $?`, want: "5\n"},
	{name: "only failed", script: `echo 1 > a; echo 2 > b; remote a b -- 'grep 1 {} | tee {}.out'; rm a.out; echo 11 > b
		remote -only-failed a b -- 'grep 1 {} | tee {}.out'; ls`, want: "1\n1\n11\na\nb\nb.out\n"},
	{name: "ctrl-c", script: holdThird + `kill -INT %1; wait %1; echo $?; ls -A out; touch $SIGNALS/go
		remote -resume "${args[@]}"; sort $SIGNALS/ran | xargs`, want: "130\n1.in\n2.in\n1\n2\n3\n1.in 2.in 3.in 3.in\n"},
	// Each node has a queue behind its tasks, so it batches their results.
	{name: "ctrl-c after a success", script: `set -m; touch {10..49}.in
		args=('*.in' -env SIGNALS -- 'd=$(printenv SIGNALS); [ $(cat $d/ran | wc -l) -lt 12 ] || { ` + gate + `; }
			echo $$ {} >> $d/ran'); touch $SIGNALS/ran
		agent run -on cluster "${args[@]}" 2> ../err & await '[ -e $SIGNALS/started ]'
		while read pid item; do kill -0 $pid || echo $item; done < $SIGNALS/ran > ../exited
		kill -INT %1; wait %1; echo $?; touch $SIGNALS/go; remote -resume "${args[@]}"
		grep -oFf ../exited $SIGNALS/ran | sort | uniq -c | awk '{print $1}' | uniq`, want: "130\n1\n"},
	{name: "kill -9", script: holdThird + `kill -KILL %1; wait %1; killed=$(agent job status -q last); rm $SIGNALS/started
		remote -resume "${args[@]}" > ../second & await '[ -e $SIGNALS/started ]'
		agent job status -t '{{.status}}' $killed; touch $SIGNALS/go; wait
		cat ../second; ls -A . out | xargs`, want: "cancelled\n1\n2\n3\n.: 1.in 2.in 3.in err first out out: 1.in 2.in 3.in\n"},
	{name: "urls", script: `echo 'cat "$1"' > show; remote 'URL/{a,b}.txt' -o out -- 'sh show {} > {out.}.copy'; cat out/*`,
		want: "/a.txt/b.txt"},
	{name: "url that no node reads", script: `remote https://localhost:1/a -- cat; echo $?`, want: "5\n"},
	{name: "worker", script: worker + `remote a b -worker -o out -- sh w; cat out/*`, want: "1\n2\n"},
	{name: "shared worker", shared: true, script: worker + `remote -shared-fs a b -worker -o out -- sh w; cat out/*`, want: "1\n2\n"},
	{name: "parquet", script: `cp PARQUET t.parquet; cmp <(agent run t.parquet -records parquet -- 'cksum < {}') \
		<(remote t.parquet -records parquet -- 'cksum < {}' | tee got); wc -l < got`, want: "1\n"},
	{name: "checkout", script: `seq 2 > n; echo 3 > ../up; remote n -pipe -- 'cat - ../up; false' > /dev/null; rm n ../up
		agent partition checkout last/0 d; sh d/run.sh; remote 'URL/a' -- cat > /dev/null; agent partition checkout last/0 e; sh e/run.sh`,
		want: "1\n2\n3\n/a"},
	{name: "pipeline", script: `mkdir in; echo a > in/1; echo b > in/2; echo 'tr a-z A-Z' > upper.sh; cat > p.hcl <<'END'
job "upper" {
  input "texts" { source = "in" }
  split { glob = "*" }
  output "big" {}
  shell = "sh upper.sh < ${item.path} > big/${item.name}"
}
job "join" {
  input "big" { source = "job://upper/big" }
  output "all" {}
  shell = "cat big/* | tee all/text"
}
END
		agent run p.hcl -o here; remote p.hcl -o there; diff -r -x '.*' -x manifest.json here there
		echo c > in/2; remote p.hcl -dry-run | grep -o '1 of 2'`,
		want: "A\nB\nA\nB\n1 of 2\n"},

	{name: "empty directories", script: `cat > p.hcl <<'END'
job "j" {
  count = 3
  output "o" {}
  shell = "mkdir -p o/d$SHEAF_PARTITION_INDEX; case $SHEAF_PARTITION_INDEX in 1) seq 99999;; 2) touch o/d2/f;; esac"
}
END
		remote p.hcl 2>&1 | grep -o 'empty directories such as [^:]*'`,
		want: "empty directories such as \"d0/\"\nempty directories such as \"d1/\"\n"},

	{name: "srun", shared: true, script: `echo in | remote -shared-fs -- 'cat > got; [ $PWD = '$PWD' ] && exit 7'; echo $?; cat got; ls -A`,
		want: "7\nin\ngot\n"},
	{name: "umask", shared: true,
		script: `umask 077; echo 1 > a; remote -shared-fs a -o o -- 'cat {} > {out}; cat {} > b'; stat -c %a o/a b`,
		want:   "600\n600\n"},
	{name: "wrapped for the umask", shared: true, script: worker + `umask 027; for f in -q -shared-fs; do
			remote $f -env PATH=/none -- /bin/sh -c umask; remote $f -env a.b=1 -- printenv a.b
			for c in none /etc/passwd; do remote $f -- $c; echo $?; done; remote $f -- sh -c 'kill $$'; echo $?
			remote $f a -worker -o o$f -- sh w; stat -c %a o$f/a; done | xargs`,
		want: "0027 1 127 126 143 640 0027 1 127 126 143 640\n"},
	{name: "not shared", shared: true, script: worker + `r() { remote -shared-fs -q "$@" 2> $SIGNALS/err; echo $?; e $SIGNALS/err; }
		e() { grep -o -m1 'node client-. [a-z ]*"' $1 | cut -d' ' -f3-; }
		r a -o HIDDEN/o -- cp {} {out}; r a -worker -o HIDDEN/o -- sh w; chmod 555 .; r -- cat a; chmod 755 .; cd UNSHARED
		r -- touch $SIGNALS/ran; agent job wait $(remote -shared-fs -detach -- touch $SIGNALS/ran); echo $?; ls $SIGNALS`,
		want: "3\ndoes not see \"\n3\ndoes not see \"\n1\n0\n3\nhas a different directory at \"\n3\nerr\n"},
	{name: "orphan edits", shared: true, script: orphan + `orphan 'echo x >> {}; echo {}'; again -on cluster -shared-fs -resume
		cat d/* | xargs; grep -c 'warning.*d/[23]' ../err; again -resume`,
		want: "d/1 d/2 d/3 d/4\n1 x 2 x 3 x 4 x\n0\nd/1 d/2 d/3 d/4\n"},
	{name: "orphan moves", shared: true, script: orphan + `orphan 'cat {}; mv {} done'; again -resume
		kill -0 $(cat $SIGNALS/pid) || ls done`, want: "1 2 3 4\n1\n2\n3\n4\n"},
	{name: "orphan consumes", shared: true, script: orphan + `orphan 'cat {} > {out} && rm {}' -o o; again -on cluster -shared-fs
		ls -A o | xargs; cat o/* | xargs`, want: "\n1 2 3 4\n1 2 3 4\n"},
	{name: "orphan and a later edit", shared: true, script: orphan + `orphan 'cat {}'; agent job stop last > ../out
		sleep 1.1; echo new > d/3; again -resume; grep -o '. of 4 items done' ../err`, // a later change than the clocks' tolerance
		want: "1 2 new 4\n2 of 4 items done\n"},
	{name: "orphan and later deletions", shared: true, script: orphan + `rm d/*; mkdir -p d/{1..4}/s; touch d/{1..4}/s/{f,g}
		glob='d/*/' orphan 'ls {}/s' -no-trace; agent job stop last > ../out; sleep 1.1; rm -r d/2/s/g d/3; again -resume
		grep -o '. of 4 items done' ../err`, want: "f g f f g f g\n2 of 4 items done\n"},
	{name: "orphan and deleted targets", shared: true, script: orphan + `orphan '[ {/} != 3 ] || echo x >> {}; cat {} > done/{/}'
		agent job stop last > ../out; sleep 1.1; rm done/[23]; again -resume; ls done | xargs; xargs < d/3`,
		want: "\n1 2 4\n3 x\n"},
	{name: "repeated edits", shared: true, script: `for on in local 'cluster -shared-fs' cluster; do rm -f a b c; touch a b c
		agent run -on $on a b c -retries 1 -- '[ {} = c ] || echo {} >> {}; [ {} = a -o $SHEAF_ATTEMPT != 1 ]'; cat a b c | xargs
		done`, want: "a b b\na b b\na b\n"},
	{name: "repeated move", shared: true, script: `echo 1 > a
		remote -shared-fs a -retries 1 -o o -- 'mv {} {out}; [ $SHEAF_ATTEMPT != 1 ]'; echo $?; cat a`, want: "3\n1\n"},
	{name: "resume with an absolute path", script: `echo 1 > a; echo 'cat "$REF"' > t; export REF=$SIGNALS/ref
		for text in old old new; do echo $text > $REF; remote a -env REF -resume -- sh t 2>&1 | grep -o '. to run\|^...$'
		done | xargs`, want: "1 to run old 0 to run old 1 to run new\n"},
	{name: "conflict hint", script: `touch a b; remote a b -- 'echo {} > log' 2>&1 | grep -o 'print to stdout\|-resume\|-only-failed'`,
		want: "print to stdout\n"},
	{name: "orphan forgotten", shared: true, script: orphan + `orphan 'echo x >> {}'; id=$(agent job status -q last)
		agent job stop $id > ../out; await 'agent job delete $id > ../out'; again -resume
		grep 'may have modified' ../err | grep -o '"d/2.*'`, want: "\n\"d/2\", \"d/3\"\n"},
	{name: "unshared links", shared: true, script: `mkdir HIDDEN/l; touch a HIDDEN/l/f; ln -s HIDDEN/l l; ln -s HIDDEN/l/f f
		ln -s /bin/true t; r() { remote -shared-fs "$@" 2>&1 | grep -o -m1 'does not see\|to continue' | xargs; }
		r a -with l -- true; r 'l/*' -- true; r f -- true; r a -- ': {} l/new/x'; r a -- ./t HIDDEN/l
		cd HIDDEN/l; remote -shared-fs f -- true 2>&1 | grep -c 'to continue'`, want: strings.Repeat("does not see\n", 4) + "\n0\n"},
	{name: "unshared pipeline", script: `mkdir in; touch in/a; printf 'job "j" {\ninput "in" { source = "in" }\nshell = "true"\n}' > p.hcl
		remote -shared-fs p.hcl 2>&1 | grep -c 'omit -shared-fs'`, want: "1\n"},
	{name: "deletion by two workers", alone: true, script: worker + `touch old
		sed -i '1i rm old; s=$(printenv SIGNALS); mktemp -p $s >&2; until [ $(ls $s | wc -l) -ge 2 ]; do sleep 0.02; done
			s/; do cp/; do mktemp -p $s >\&2; until [ $(ls $s | wc -l) -ge 4 ]; do sleep 0.02; done; cp/' w
		remote a b -j2 -env SIGNALS -worker -o o -- sh w 2>&1 | grep -o 'deleted . files*'`, want: "deleted 1 file\n"},
	{name: "listed working directory", script: `mkdir d; touch d/a.csv d/b.csv
		for c in 'list(Path(".").rglob("*"))' 'list(os.walk("."))' 'os.listdir(".")' '"os.walk()"'; do
		echo "import os; from pathlib import Path; $c" > s.py; missed 'd/*' -- python3 s.py {}; done`,
		want: "-with d\n-with d\nnone\nnone\n"},
	{name: "joined paths", script: `mkdir -p conf nb; touch conf/c.json; cd nb
		echo 'import os; open(os.path.join("..", "conf", "c.json"))' > s.py
		missed -- python3 s.py; remote -with ../conf/c.json -- python3 s.py 2>&1; echo $?`, want: "-with ../conf/c.json\n0\n"},
	{name: "sbatch", shared: true,
		script: `id=$(remote -shared-fs -detach -env SIGNALS -- '` + gate + `; echo done > got'); ls; touch $SIGNALS/go
		agent job wait $id; cat got; agent job attach $(remote -detach -- echo on copies < /dev/null)`, want: "done\non copies\n"},
	{name: "signal", shared: true, script: `set -m; agent run -on cluster -shared-fs -- 'echo $$ > pid; exec sleep 600' & await '[ -s pid ]'
		kill %1; wait %1; echo $?; await '! kill -0 $(cat pid)'`, want: "130\n"},
	{name: "hangup", shared: true, script: `agent run -on cluster -shared-fs -- 'echo $$ > pid; exec sleep 600' & await '[ -s pid ]'
		kill -HUP $!; wait $!; echo $?; await '! kill -0 $(cat pid)'`, want: "130\n"},
	{name: "shared out", shared: true, script: `mkdir -p in/sub; echo 1 > in/a; echo 2 > in/sub/b
		remote -shared-fs 'in/**/[ab]' -retries 1 -o out -- 'cat {} >> {out}; [ $SHEAF_ATTEMPT != 1 ]'; diff -r in out
		remote -shared-fs 'in/**/[ab]' -n 2 -o all -- 'cat {} > {out}/x'; cat all/1/x
		remote -shared-fs 'URL/{a,b}.txt' -o web -- cp {} {out}; cat web/*`, want: "1\n2\n/a.txt/b.txt"},
	{name: "shared pieces", shared: true, script: `seq 3000 > n; remote -shared-fs n -pipe -- cat | cmp - n
		remote -shared-fs n -records lines -- cat | cmp - n; ls -A`, want: "n\n"},
}

func (s *site) testScenarios(t *testing.T) {
	parquet := filepath.Join(s.home, "t.parquet")
	harness.WriteFile(t, parquet, harness.ReadFile(t, "../../data/parquet/testdata/duckdb.parquet"))
	names := strings.NewReplacer("URL", s.url, "PARQUET", parquet, "MODEL_SIZE", harness.Scale("17M", "1G"), "UNSHARED", s.home,
		"HIDDEN", s.newDir(t, s.home))
	for _, c := range scenarios {
		t.Run(c.name, func(t *testing.T) {
			if !c.alone {
				t.Parallel()
			}
			parent := s.home
			if c.shared {
				parent = s.Shared
			}
			if got, stderr := s.shell(t, s.newDir(t, parent), names.Replace(c.script)); got != c.want {
				t.Errorf("%s\ngot\n%s\nwant\n%s\nstderr:\n%s", c.script, got, c.want, stderr)
			}
		})
	}
}

// testPartlyShared mounts another directory over the working directory on one node.
func (s *site) testPartlyShared(t *testing.T) {
	dir := s.newDir(t, s.Shared)
	mount := exec.Command("nsenter", "-m", "-t", strconv.Itoa(s.Clients[0].Process().PID()), "mount", "--bind", s.newDir(t, s.Shared),
		filepath.Join(dir, "work"))
	s.shell(t, dir, "") // creates work
	if out, err := mount.CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	got, stderr := s.shell(t, dir, `n=$((4 * $(nproc)))
		remote -shared-fs -sweep x=1..$n -env SIGNALS -- 'mkdir $(printenv SIGNALS)/first 2>&- || { `+gate+`; }; touch {x}' &
		await 'agent job status last 2>&1 | grep -q "different directory"'; touch $SIGNALS/go
		wait $!; echo $?; seq $n | xargs cat && echo all`)
	if want := "0\nall\n"; got != want || !strings.Contains(stderr, "warning: node client-1 has a different directory") {
		t.Errorf("got %q and %q, want %q and a warning", got, stderr, want)
	}
}

// testOutage kills the nodes after a task has succeeded, and before the command fetches its output.
func (s *site) testOutage(t *testing.T) {
	dir, done := s.newDir(t, s.home), make(chan string, 1)
	go func() {
		stdout, stderr := s.shell(t, dir, `set -m; agent run -on cluster -env SIGNALS -- '`+gate+`; echo made > new' &
			await '[ -e $SIGNALS/started ]'; kill -STOP %1; touch $SIGNALS/go; agent job wait last; touch ../succeeded
			await '[ -e ../killed ]'; kill -CONT %1; touch ../continued; wait -f %1; echo $?; cat new`)
		t.Log(stderr)
		done <- stdout
	}()
	await := func(name string) {
		harness.WaitFor(t, "the script has "+name, func() bool { _, err := os.Stat(filepath.Join(dir, name)); return err == nil })
	}
	await("succeeded")
	for _, a := range s.Clients {
		a.Kill()
	}
	harness.WriteFile(t, filepath.Join(dir, "killed"), "")
	await("continued")
	s.Recover()
	if got, want := <-done, "0\nmade\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNoNodes(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1})
	if got := c.Servers[0].Run("run", "-on", "cluster", "--", "true"); got.Code != 5 ||
		!strings.Contains(got.Stderr, "no node that is ready") {
		t.Errorf("got %+v, want exit code 5 and no advice on drivers", got)
	}
}

// TestImageWithoutReadNodes: the error about a missing Apptainer alone would not lead to the token.
func TestImageWithoutReadNodes(t *testing.T) {
	t.Parallel()
	a := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, ACL: true}).Servers[0]
	harness.Command{Env: a.Env(), Stdin: `namespace "default" { policy = "write" }`}.MustRun(t, "acl", "policy", "apply", "jobs", "-")
	token := strings.TrimSpace(a.MustRun("acl", "token", "create", "-name", "t", "-policy", "jobs", "-q"))
	got := a.Run("run", "-token", token, "-on", "cluster", "-image", "none", "--", "true")
	if !strings.Contains(got.Stderr, "it needs read-nodes") {
		t.Errorf("got %+v, want the missing capability", got)
	}
}

func TestNoExec(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, ClientSettings: `drivers = ["wasm"]`})
	if got := c.Servers[0].Run("run", "-on", "cluster", "--", "true"); got.Code != 5 ||
		!strings.Contains(got.Stderr, "offers the driver exec") || !strings.Contains(got.Stderr, "docs/agent.md#client") {
		t.Errorf("got %+v, want exit code 5 and the missing driver", got)
	}
}
