package ssh

import (
	"slices"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// viaPrelude defines `there`, which runs a command in the mirror on h1, and `said`, which counts the lines with a text in ~/err.
const viaPrelude = `there() { ssh -n h1 "cd sheaf/work-*; echo; $1" 2> /dev/null | tail -n +3; }
said() { grep -c -- "$1" ~/err || cat ~/err >&2; }
via() { agent run -via h1 "$@" 2> ~/err < "${input:-/dev/null}"; }
ended() { until [ -n "$(there 'ls -d ../.work-*/runs/* | tail -1 | xargs ls | grep -x end')" ]; do sleep 0.02; done; }
started() { until [ -e $S/started-h1 ]; do sleep 0.02; done; }
cut_connection() { kill -KILL $(pgrep -P $1 -x ssh); }
`

var viaScenarios = []scenario{
	{"files travel both ways", []string{""}, `mkdir -p empty .git/hooks venv data
		touch venv/pyvenv.cfg .git/HEAD .env data/big "$(printf 'a\377 b')"
		printf -- '-----BEGIN PRIVATE KEY-----\n' > key.json; echo data/ > .sheafignore; echo '*.in' > .gitignore; ln -s 1.in link
		printf '#!/bin/sh\ncat $1 > $2; hostname' > tool; chmod +x tool; touch -d @1000.123456789 1.in
		via -resume '*.in' -o out -- ./tool {} {out}; said 'mirror of this directory is h1:/.*/sheaf/work-'; cat out/* | xargs
		there 'ls -Ab | xargs -d "\n"; stat -c %a .; stat -c %.9Y 1.in; readlink link; ls -i tool > ../inode'
		via -resume '*.in' -o out -- ./tool {} {out} > /dev/null; said '3 of 3 items done'; there 'ls -i tool | cmp - ../inode'
		echo 4 > 2.in; rm 3.in; via -resume -prune '*.in' -o out -- ./tool {} {out} > /dev/null
		said 'deleted 1 file on h1'; said 'deleted 1 file here'; cat out/* | xargs
		via -with .env -with data -- 'ls -A .env data; echo host > .env; touch data/index'; ls data; wc -c < .env`,
		"h1\nh1\nh1\n1\n1 2 3\n.sheafignore 1.in 2.in 3.in a\\377\\ b empty link out tool train\n700\n1000.123456789\n1.in\n" +
			"1\n1\n1\n1 4\n.env\n\ndata:\nbig\nbig\n0\n"},
	{"streams, variables and the exit code", []string{`echo 'echo noise; cd /; export MODULE=loaded SECRET=wrong' > home/.profile`}, `
		SECRET=s3cret via -env SECRET -- 'echo $MODULE $SECRET $(ls 1.in); env | grep -c "SHEAF_VIA\|DETACHED" || true
			grep -rl "s3cr[e]t" ~/sheaf /proc/*/cmdline --exclude=stdout 2> /dev/null || true; echo mine >&2; exit 7'
		echo $?; said '^mine$'
		seq 2 > ~/list; input=~/list via -- echo {}; via -- 'ls out.txt' > out.txt; said 'No such file'
		there 'rm ~/.profile; echo exit 9 > ~/.profile'; via -- true; echo $?; said 'login shell .* exit status 9'`,
		"loaded s3cret 1.in\n0\n7\n1\n1\n2\n1\n1\n1\n"},
	{"hidden and ignored files", []string{""}, `printf '%s\n' local.conf data/ out/ logs/ > .gitignore; mkdir data out logs
		echo 5 | tee local.conf .npmrc data/a data/b out/1.in > /dev/null; echo 'cat local.conf 2> /dev/null || echo 1' > rate.sh
		via data/a -- 'cat {} > logs/x'; there 'ls -Ap data | xargs'; cat logs/x; there 'ls -A | grep -c "npmrc\|local.conf"'
		via -- sh rate.sh; echo $?; said 'looked for "local.conf"'; via -with local.conf -- sh rate.sh
		echo 6 > local.conf; via -- sh rate.sh
		via 1.in -o out -- 'cp {} {out}; cp {} {out}.env'; cat out/1.in out/1.in.env out/.sheaf-kept-files/*/1.in | xargs
		RATE=1 via -- 'echo $RATE'; echo $?; TZ=JST-9 via -- date +%Z; via -- ls data`,
		"a\n5\n0\n1\n3\n1\n5\n6\n1 1 5\n2\nJST\na\nb\n"},
	{"a placeholder names only the files of its values", []string{""}, `printf '%s\n' in/ notes.txt x.env > .gitignore; mkdir in
		echo a > in/a.txt; echo b > in/b.txt; touch notes.txt .env x.env .x.env; printf 'id,mate,notes\na,b,notes.txt\n' > t.csv
		via -rows t.csv -- 'cat in/{id}.txt'; echo $?; there 'find . -name "*.txt"'
		via 1.in -o out -- 'cp {} {out}.env'; cat out/1.in.env; there 'ls -A | grep -c env$'`,
		"a\n0\n./in/a.txt\n1\n0\n"},
	{"rejected commands", []string{""}, `try() { via "${@:2}"; echo $? $(said "$1"); }
		try above ../x -- true; try above -o a/../../b -- true; try 'cannot be combined' -ui -- true
		try 'exists here but not on h1' $PWD/1.in -- cat; (cd ~; try 'would copy all' -- true)
		seq 2 | input=/dev/stdin try pipe -- echo {}; try 'invalid host' -via -oX=y -- true; try refused -via h1:23 -- true
		mkdir -m 0 closed; try 'cannot read "closed"' -- true; rmdir closed; try 'must be 1 to' -j0 -- true`,
		"2 1\n2 1\n2 1\n2 1\n2 1\n2 1\n2 1\n1 1\n2 1\n2 1\n"},
	{"cut, suspended and killed", []string{""}, `agent run -via h1 "${third[@]}" > ~/first 2> ~/err & pid=$!
		await '[ -e $S/started-h1 -a -e out/2.in ] && grep -q 2 ~/first'
		cut_connection $pid; await 'grep -q "logging in again" ~/err'; await "pgrep -P $pid -x ssh > /dev/null"
		kill -STOP -$pid; sleep $SUSPENDED; kill -CONT -$pid; there 'echo late > out/late'; await '[ -e out/late ]'
		kill -KILL $pid; wait $pid; xargs < ~/first
		echo more >> train; agent run -via h1 "${third[@]}" > ~/second 2> ~/err & await 'grep -q 3 ~/second'
		said 'edits of .*"train"' # also of out/late, if the kill came before its arrival was recorded
		cut_connection $!; touch $S/go; wait $!; echo $?; xargs < ~/second; xargs < $S/ran; ls -A out | xargs`,
		"1 2 3\n1\n0\n1 2 3\n1.in 2.in 3.in\n1.in 2.in 3.in late\n"},
	{"a run that has ended is shown once", []string{""}, `agent run -via h1 "${third[@]}" > /dev/null 2>&1 & started; kill -TERM $!; wait $!
		touch $S/go; ended; via "${third[@]}" | xargs; ls out | xargs; wc -l < $S/ran; via "${third[@]}" > /dev/null; wc -l < $S/ran`,
		"1 2 3\n1.in 2.in 3.in\n3\n6\n"},
	{"ctrl-c", []string{""}, `agent run -via h1 "${third[@]}" > /dev/null 2> ~/err & started; kill -INT -$!; wait $!; echo $?
		said 'agent run -only-failed -via h1'; ls -A out; touch $S/go; via -only-failed "${third[@]}"
		xargs < $S/ran`,
		"130\n1\n1.in\n2.in\n1\n2\n3\n1.in 2.in 3.in 3.in\n"},
	{"detach and another command", []string{""}, `id=$(via -detach "${third[@]}"); started
		job() { agent job "$1" -via h1 "${@:2}" 2> ~/err; }
		job list | grep -c "^$id *running"; job status -brief .; job wait -timeout 10ms .; echo $?
		touch new; via -- ls new; echo edit >> 1.in; via -- true; echo $?; said 'would replace or remove "1.in"'
		job stop $id -t '{{.status}}'; job attach $id | xargs; ls out; job attach nosuch; echo $?; cd ..; job status .
		said 'agent job list -via h1'`,
		"1\nrunning\n124\nnew\n2\n1\ncancelled\n1 2 3\n1.in\n2.in\n2\n1\n"},
	{"conflicts", []string{""}, `echo 4 > 4.in
		task="$gate"'; for i in 1 2 4; do echo host > $i.in; done; rm 3.in; mkdir both; touch both/x'
		agent run -via h1 -env S -- "$task" 2> ~/err & started; echo mine > 1.in; rm 2.in; echo mine > 3.in; echo host > 4.in
		echo mine > both
		touch $S/go; wait $!; echo $?; said 'both here and on h1: "1.in", "both", "both/x"$'; cat *.in .sheaf-kept-files/*/1.in | xargs
		via -- 'cat *.in both | xargs'; there 'echo again > 1.in'; echo me > 1.in; via -- cat 1.in; echo $?
		cat .sheaf-kept-files/*/1.in | sort -r`,
		"1\n1\nmine host mine host host\nmine host mine host mine\nme\n1\nhost\nagain\n"},
	{"removed by the run, and purged", []string{""}, `via '*.in' -- gzip; ls *.in* | xargs; via -- 'ls *.in*' | xargs
		echo new > 1.in; there 'rm train 2.in.gz'; via -- 'ls *.in* train' | xargs
		there 'rm ../.work-*/manifest; touch only-there'; rm 3.in*; via -- 'ls 3.*'; echo $?; ls only-there
		there 'rm -r $PWD'; via -- 'ls | wc -l'`,
		"1.in 1.in.gz 2.in 2.in.gz 3.in 3.in.gz\n1.in.gz 2.in.gz 3.in.gz\n1.in 1.in.gz 2.in.gz 3.in.gz train\n3.in.gz\n0\nonly-there\n7\n"},
	{"ignored paths are no deletions", []string{""}, `via '*.in' -o out -- cp {} {out}; printf 'out\n3.in\n' > .sheafignore; rm -r out
		via 1.in -o out -- 'cp {} {out}.tmp; rm {out}.tmp; mkdir -p .git/hooks; touch .git/hooks/x .env; echo > .sheafignore'
		said 'stays in h1:.*/out$'
		ls -A | xargs; wc -l < .sheafignore; there 'ls out | xargs'
		rm .sheafignore; via -- true; ls out | xargs; rm out/1.in; via -- ls out`,
		"1\n.sheafignore 1.in 2.in 3.in train\n2\n1.in 2.in 3.in\n1.in 2.in 3.in\n2.in\n3.in\n"},
	{"only evidence removes files", []string{""}, `via '*.in' -o out -- cp {} {out}
		via -resume -env S 1.in -- "rm out/1.in; $gate; : {}" & started; there 'rm out/2.in train'; touch $S/go; wait $!
		cat .sheaf-kept-files/*/out/*; via -- 'ls train out/*; rm 3.in out/3.in' | xargs; cat .sheaf-kept-files/*/out/3.in
		via -- 'ls -A | xargs'; said 'not sending "3.in"'
		echo out | iconv -t UTF-16 > .sheafignore; rm out/2.in; via -with out -- cat out/2.in`,
		"1\nout/2.in out/3.in train\n3\n1.in 2.in out train\n1\n2\n"},
	{"only copies, links and databases", []string{""}, `for n in 4 55; do echo $n > scan; via scan -o out -- mv {} {out}; done
		cat out/.sheaf-kept-files/*/scan; rm -r out/.sheaf-kept-files; via -- ls -A out
		mkdir ../far; touch ../far/x.dat; ln -s ../far link; via '*/*.dat' -- echo; echo $?; said 'targets: "link"'
		echo mine | tee db > db-wal; via -- 'echo host > db; rm db-wal' 3>> db-wal; echo $?; via -- cat db db-wal
		via -- 'echo host > db; rm db-wal'; cat db*`, "4\nscan\n2\n1\n1\nmine\nmine\nhost\n"},
	{"edits during a run, and noise", []string{""}, `task=(-env S -- "echo >> \$S/ran; $gate"); via -detach "${task[@]}" > /dev/null
		started; echo new > 1.in; rm 2.in; via -edits skip -- cat 1.in; via -edits send -- cat 1.in 2.in; said 'not deleting "2.in"'
		touch $S/go; via "${task[@]}"; via -- true; : > $S/ran; for i in 1 2; do via -detach "${task[@]}" > /dev/null; ended; done
		said 'exited with code 0'; echo x | tee .DS_Store > .1.in.swp; touch log; via "${task[@]}" | cat; wc -l < $S/ran`,
		"1\nnew\n2\n1\n1\n2\n"},
	{"the host knows less than this machine", []string{""}, `agent run 1.in -o out -- mv {} {out}; echo new > 1.in
		copy=(-resume -prune '*.in' -o out -- cp {} {out}); via "${copy[@]}"; cat out/.sheaf-kept-files/*/1.in
		via -- 'rm 2.in; echo 5 > "#1#"'; via "${copy[@]}"; cat .sheaf-kept-files/*/out/2.in '#1#'
		there 'rm -r $PWD'; via -- 'ls *.in' | xargs`, "1\n2\n5\n1.in 3.in\n"},
	{"a journal is not sent under a run", []string{""}, `echo mine > db; via -detach -env S -- "echo the host > db; $gate" > /dev/null
		started; echo mine > db-wal; via -- true; echo $?; for e in skip send; do via -edits $e -- 'cat db*'; done
		touch $S/go; agent job wait -via h1 $(agent job list -via h1 -q | tail -1) > /dev/null`, "2\nthe host\nthe host\n"},
	{"read-only files", []string{""}, `chmod 444 1.in; via -- 'echo oops > 1.in || true; touch made; chmod 500 made'
		cat 1.in; stat -c %a made`, "1\n500\n"},
	{"another value of a variable", []string{""}, `task=(-env S -env V -- "echo \$V >> \$S/ran; $gate")
		V=1 via -detach "${task[@]}" > /dev/null
		started; V=2 via -detach "${task[@]}" > /dev/null; said 'earlier values'; touch $S/go; ended; V=2 via "${task[@]}"; xargs < $S/ran`,
		"1\n1 2\n"},
	{"the host restarts", []string{""},
		`agent run -via h1 -resume "${third[@]}" > /dev/null 2> ~/err & await '[ -e $S/started-h1 -a -e out/2.in ]'
		there 'kill -KILL -1'; wait $!; echo $?; said vanished; touch $S/go; via -resume "${third[@]}" | xargs; xargs < $S/ran
		there 'rm -rf $TMPDIR/*'`, "1\n1\n1 2 3\n1.in 2.in 3.in 3.in\n"},
	{"a noexec home, and a full disk", []string{noexecHome + `; mkdir scratch; mount -t tmpfs -o size=200m none scratch`}, `via -- true
		said 'another disk'
		to=h1:$(there 'dirname $HOME')/scratch; via -via $to -- cat 1.in
		head -c 200M /dev/zero > large; via -via $to -- true; echo $?; said 'cannot write "large": no space'; rm large
		via -via $to -- ls -A | xargs`,
		"1\n1\n1\n1\n1.in 2.in 3.in train\n"},
	{"a pipeline", []string{""}, `cat > p.hcl <<'END'
job "a" {
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "echo ${item.name} >&2; cp ${item.path} out/"
  output "out" {}
}
END
		mkdir in; for i in 1 2; do cp $i.in in; via p.hcl -o res; grep '^..in$' ~/err; done; cat res/a/out/*; ls -A res/a | grep -c sheaf`,
		"1.in\n2.in\n1\n2\n0\n"},
	// No logind runs here, so a script answers for it.
	{"logind kills processes", []string{`echo 'export XDG_SESSION_ID=1' > home/.bashrc`}, `
		ssh h1 'mkdir bin; printf "#!/bin/sh\necho b true" > bin/busctl; chmod +x bin/busctl' &> /dev/null
		via -- echo ran; said 'loginctl enable-linger'`, "ran\n1\n"},
	{"the same size and time", []string{""}, `echo a > low; echo b > high; touch -d @1000 low high; cp -p low cfg; via -- cat cfg
		cp -p high cfg; via -- cat cfg; there 'ls -i cfg > ../inode'; ln cfg ~/other; via -- true; there 'ls -i cfg | cmp - ../inode'
		via -- cp -p low cfg; cat cfg`, "a\nb\na\n"},
	{"a new change time is no edit", []string{""}, `ln 1.in twin; via -- 'echo old > result'; there 'chmod -R u+w .'; rm 2.in
		agent run -via h1 -env S -- "$gate; echo newer | tee result 1.in > twin" & started; chmod u+w result; touch $S/go; wait $!; echo $?
		cat result 1.in twin | xargs; ls *.in | xargs
		echo 3.in > .sheafignore; via -- true; rm .sheafignore; echo edited > 3.in; via -- cat 3.in`,
		"0\nnewer newer newer\n1.in 3.in\nedited\n"},
	{"a result that changes through mmap", []string{""}, `cat > fill.py <<'END'
import mmap, os, time
os.makedirs("out", exist_ok=True)
with open("out/sum", "w+b") as f:
    f.truncate(5)
    m = mmap.mmap(f.fileno(), 5)
    m[:] = b"early"
    while not os.path.exists(os.environ["S"] + "/go"):
        time.sleep(0.02)
    m[:] = b"final"
END
		via -env S -sweep i=1 -o out -- /usr/bin/python3 fill.py {i} &
		await 'grep -qs early out/sum'; chmod u+w out/sum; via -edits skip -- true; touch $S/go; wait $!; cat out/sum`, "final"},
	{"caches keep no directory", []string{""}, `mkdir a b c; via -- 'mkdir {a,b,c}/__pycache__ c/.git; touch a/__pycache__/x'
		rm -r a b c; echo file > b; via -- 'ls -d ? | xargs; cat b'`, "b c\nfile\n"},
	{"a file cannot be read", []string{""}, `via -- true; echo new > 1.in
		strace -f -qq -o /dev/null -P $PWD/1.in -e trace=pread64 -e inject=pread64:error=EIO agent run -via h1 -- cat 1.in 2> ~/err
		echo $?; said '"1.in": input/output error'`, "1\n1\n"},
	{"results fill the host", []string{`mkdir scratch; mount -t tmpfs -o size=4m none scratch`}, `to=h1:$(there 'dirname $HOME')/scratch
		via -via $to -- 'mkdir frames; head -c 5M /dev/zero | split -b 16K - frames/'; grep -c vanished ~/err
		said 'mirror is full'; rm -r frames
		via -via $to -- ls | xargs; truncate -s 1T large; via -via $to -- true; echo $?; said 'mostly "large"'; said 'free some space'`,
		"0\n1\n1.in 2.in 3.in train\n1\n1\n1\n"},
	{"a command means the same", []string{`echo 'export MODULE=loaded; exec /bin/sh' > home/.bash_profile`}, `via -- 'echo $MODULE'
		via -sweep i=1..10000 -j1 -- 'sleep 0.01; echo {i}' | head -1; echo ${PIPESTATUS[0]}
		agent job status -via h1 -t {{.status}} .
		via -detach -- 'echo real; exit 7' > /dev/null; agent job wait -via h1 . 2> ~/err > /dev/null; said 'agent job attach -via h1'
		via -dry-run -- true > /dev/null; agent job logs -via h1 .; agent job attach -via h1 .; echo $?
		via -- 'cp 1.in ../home/'; echo $?; via -- 'mkdir ../new'; echo $?; said 'not fetching "../new"'; via -- 'cd /usr; ls -d ../usr'
		via 1.in -o out -- 'cp {} {out}.env'; cat out/1.in.env; echo item > a.env; via '*.env' 1.in -- cat | sort`,
		"loaded\n1\n4\ncancelled\n1\nreal\nreal\n7\n2\n1\n1\n../usr\n1\n1\nitem\n"},
}

// lockedKey gives the user's key a passphrase, and an ssh with the configuration ~/config.
const lockedKey = `ssh=$(command -v ssh); cp ${ssh%/bin/ssh}/key ~/key; chmod 600 ~/key; ssh-keygen -qp -N phrase -f ~/key > /dev/null
sed "s|^IdentityFile.*|IdentityFile ~+/key|; s|~+|$HOME|" ${ssh%/bin/ssh}/config > ~/config
mkdir ~/bin; printf '#!/bin/sh\nexec /usr/bin/ssh -F ~/config "$@"\n' > ~/bin/ssh
printf '#!/bin/sh\necho >> ~/prompts; echo phrase\n' > ~/bin/ask; chmod +x ~/bin/*; export PATH=~/bin:$PATH
`

// loginScenarios have their own configurations of ssh.
var loginScenarios = []scenario{
	{"one prompt for a master", []string{""}, lockedKey + `export SSH_ASKPASS=~/bin/ask SSH_ASKPASS_REQUIRE=force
		printf 'Host *\nControlMaster auto\nControlPath %s/master\n' $S >> ~/config
		via -- echo 1; agent job status -via h1 -brief .; agent run -on ssh:h1 -- echo 3; wc -l < ~/prompts; ssh -O exit h1`,
		"1\nsuccess\n3\n1\n"},
	{"ctrl-c at a prompt, and after one", []string{""}, lockedKey + `mkfifo ~/keys
		type_to() { : > ~/err
			gate=$gate script -qec "trap : INT; $1"'; echo code $?; stty -a' /dev/null < ~/keys > ~/err &
			exec 3> ~/keys; }
		for to in '-via h1' '-on ssh:h1'; do
			type_to "agent run $to -- true"; await 'grep -q passphrase ~/err'; printf '\3' >&3; wait $!; said 'code 130'; said ' echo '
			said passphrase
		done
		type_to 'agent run -via h1 -env S -- "touch made; $gate"'; await 'grep -q passphrase ~/err'; echo phrase >&3; started
		printf '\3' >&3; wait $!; said 'code 130'; ls made`, "1\n1\n1\n1\n1\n1\n1\nmade\n"},
	{"ctrl-z at a prompt", []string{""}, lockedKey + `mkfifo ~/keys; script -qec 'bash --norc -i' /dev/null < ~/keys > ~/err & exec ` +
		`3> ~/keys
		echo 'agent run -via h1 -- cat 1.in train' >&3; await 'grep -q passphrase ~/err'; printf '\32' >&3; await 'grep -q Stopped ~/err'
		echo 'fg; exit' >&3; await '[ $(grep -c passphrase ~/err) = 2 ]'; echo phrase >&3; wait $!; echo $?`, "0\n"},
	{"a login shows why it waits", []string{""}, lockedKey + `printf 'Host *\nProxyCommand sh -c "echo enter WXYZ >&2; sleep 600"\n' ` +
		`>> ~/config
		for to in '-via h1' '-on ssh:h1'; do
			: > ~/err; agent run $to -- true 2> ~/err & await 'grep -q WXYZ ~/err'; kill -INT -$!; wait $!; echo $?
		done`, "130\n130\n"},
	// More attempts could lock the account.
	{"a login that prompts is not repeated", []string{""}, lockedKey + `export SSH_ASKPASS=~/bin/ask SSH_ASKPASS_REQUIRE=force
		agent run -via h1 -env S -- "$gate" 2> ~/err & started; cut_connection $!; wait $!; echo $?; said 'repeat the command'
		wc -l < ~/prompts
		mkfifo ~/keys; gate=$gate script -qec 'exec agent run -via h1 -env S -- "$gate"' /dev/null < ~/keys > ~/err & exec 3> ~/keys
		await 'grep -q already ~/err'; cut_connection $(pgrep -P $!); await 'grep -q "press Enter" ~/err'; wc -l < ~/prompts
		touch $S/go; echo >&3; wait $!; echo $?; wc -l < ~/prompts`, "1\n1\n1\n2\n0\n3\n"},
}

func TestVia(t *testing.T) { runScenarios(t, "", withPrelude(viaScenarios)) }

// TestViaWithControlMaster repeats TestVia over shared connections. Without -long, it takes only the scenarios that are about connections.
func TestViaWithControlMaster(t *testing.T) {
	short := []string{"files travel both ways", "streams, variables and the exit code", "cut, suspended and killed",
		"a run that has ended is shown once", "ctrl-c", "detach and another command", "the host restarts", "logind kills processes"}
	scenarios := slices.DeleteFunc(withPrelude(viaScenarios), func(s scenario) bool {
		return !harness.Long && !slices.Contains(short, s.name)
	})
	runScenarios(t, "Host *\nControlMaster auto\nControlPath SHARED/.master-%p\nControlPersist 1\n", scenarios)
}

func TestLogins(t *testing.T) { runScenarios(t, "", withPrelude(loginScenarios)) }

func withPrelude(scenarios []scenario) (list []scenario) {
	suspended := "SUSPENDED=0.2\n"
	if harness.Long {
		suspended = "SUSPENDED=120\n"
	}
	for _, s := range scenarios {
		s.script = suspended + viaPrelude + s.script
		list = append(list, s)
	}
	return list
}
