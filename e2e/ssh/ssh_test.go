package ssh

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

func TestMain(m *testing.M) {
	harness.Suite{Root: true, Tools: []string{"bash", "ip", "nsenter", "ssh", "sshd", "strace", "python3", "script"}}.Main(m)
}

const (
	noexecHome = `mount -t tmpfs -o noexec none home`
	fullHome   = `mount -t tmpfs -o size=1m none home`
	smallTmp   = `mount -t tmpfs -o size=32m none tmp`
	longTmp    = `echo 'export TMPDIR=$(printf %s/%090d $HOME 0 | head -c 90); mkdir -p $TMPDIR' > home/.bashrc`
	// latePrint makes each login start a process that prints a line as soon as ~/print exists.
	latePrint = `echo '(until [ -e ~/print ]; do sleep 0.02; done; echo your quota is nearly used up) 2> /dev/null &' \
		> home/.bashrc`
	// noSpace keeps the host's directory, which is below /tmp.
	noSpace = `for d in home tmp /var/tmp /dev/shm; do mount -t tmpfs -o noexec none $d; done
		mount --rbind /tmp /tmp; mount -o remount,bind,noexec /tmp; cd "$PWD"`
)

// prelude precedes each script. $S is a directory that the hosts see too. `halt HOST` has the test kill a host. printenv keeps -resume from
// taking files for code.
const prelude = `set -um; export HOME=$PWD/home TMPDIR=$PWD/tmp; mkdir home tmp work; cd work
await() { until eval "$1"; do sleep 0.02; [ -n "$(jobs -r)" ] || eval "$1" || exit; done; }
halt() { touch $S/halt-$1; await "[ ! -e $S/halt-$1 ]"; }
gate='touch $(printenv S)/started-$(hostname); until [ -e $(printenv S)/go ]; do sleep 0.02; done'
echo 1 > 1.in; echo 2 > 2.in; echo 3 > 3.in
third=('*.in' -j1 -env S -o out -- 'echo {} >> $(printenv S)/ran; cat {} | tee {out}; [ {} != 3.in ] || { '"$gate"'; }')
await_third() { await 'ls $S/started-* &> /dev/null && [ -e out/1.in -a -e out/2.in ] && grep -q 2 first'; }
cat > train <<'END'
state=$SHEAF_CHECKPOINT_DIR/hosts; trap 'sleep 0.1; hostname >> $state; exit 1' TERM
[ -e $S/go ] && { cat $state; hostname; exit; }
pid=$$; until tr '\0' ' ' < /proc/$pid/cmdline | grep -q 'pool join'; do pid=$(($(ps -o ppid= $pid))); done; echo $pid > $S/client
touch $S/started-$(hostname); while :; do sleep 0.02; done
END
stop_client() { ssh -n $1 "kill $(cat $S/client)" &> /dev/null; }
`

// A scenario has hosts, a script, and what it prints on stdout. Afterwards no process and no temporary file may be left on any machine.
type scenario struct {
	name         string
	hosts        []string
	script, want string
}

var scenarios = []scenario{
	{"all hosts work", []string{"", noexecHome, fullHome}, `
		agent run -on ssh:h1,h2,tester@h3:22,local -sweep x=1..4 -cores $(nproc) -env S -- "$gate; : {x}" &
		await '[ $(ls $S | wc -l) = 4 ]'; touch $S/go; wait $!; echo $?; ls $S | grep -c 'started-h[123]$'
		ssh h1 'ls -i .cache/sheaf/agents; mkdir bin; cp /bin/echo bin/mine' > ../before
		agent run -on ssh:h1 -- "mine from the PATH of the login; ls $PWD" 2> /dev/null
		ssh h1 'ls -i .cache/sheaf/agents' | cmp - ../before`, "0\n3\nfrom the PATH of the login\n"},
	{"job run", []string{""}, "on='-on ssh:h1'; " + harness.JobRunScenario, harness.JobRunScenarioOutput},
	{"reuse follows the PATH of the login", []string{""}, `
		for name in one two; do mkdir $name; printf '#!/bin/sh\necho %s\n' $name > $name/tool; chmod +x $name/tool; done
		printf 'job "x" {\nreuse = true\nshell = "tool; cat /proc/sys/kernel/random/uuid"\n}\n' > x.hcl
		for name in one one two; do PATH=$PWD/$name:$PATH agent job run -on ssh:local x.hcl 2> /dev/null | xargs; done |
			uniq | cut -d ' ' -f 1`, "one\ntwo\n"},
	{"errors", []string{"", noSpace},
		`try() { agent run -on "$1" "${@:3}" -- touch ran 2> ../err; echo $? $(grep -c "$2" ../err); cat ../err >&2; }
		try ssh:h1,nosuch.invalid 'nosuch.invalid: .*resolve'; try ssh:other@h1 'Permission denied'; try ssh:h1:23 refused
		try ssh:h2 noexec; try ssh:h1,h1 twice; try ssh:-oX=y invalid; try ssh:h1 'not a program' -agent-binary train
		ssh h1 'mkdir bin; printf "#!/bin/sh\n[ \$1 = -m ] && echo riscv64 || echo Linux" > bin/uname; chmod +x bin/uname' > /dev/null
		try ssh:h1 'agent-binary'; [ ! -e ran ] || echo ran
		{ head -c18 /bin/true; printf '\363\0'; tail -c+21 /bin/true; } > ../riscv; try ssh:h1 'h1: ' -agent-binary ../riscv
		ssh h1 'cat .cache/sheaf/agents/*' | tail -c $(wc -c < ../riscv) | cmp - ../riscv`,
		"1 1\n1 1\n1 1\n1 1\n2 1\n2 1\n2 1\n1 1\n1 1\n"},
	// Each of these settings took stdin from the shell, or made the connection a master that ended the user's others with it.
	{"configuration of the user", []string{""}, `ssh=$(command -v ssh); mkdir ../bin; PATH=$PWD/../bin:$PATH
		printf '%s\n' 'StdinNull yes' 'SessionType none' 'ForkAfterAuthentication yes' 'ControlMaster auto' "ControlPath $S/master" \
			"Include ${ssh%/bin/ssh}/config" > ~/config
		printf '#!/bin/sh\nexec %s -F ~/config "$@"\n' $ssh > ../bin/ssh; chmod +x ../bin/ssh
		agent run -on ssh:h1 -- hostname; ssh -O exit h1 && echo the master has outlived it
		agent run -on 'ssh:[::1]:2222' -- true 2>&1 | grep -o 'host ::1 port 2222'`,
		"h1\nthe master has outlived it\nhost ::1 port 2222\n"},
	// The error did not name the cause.
	{"the startup file prints late", []string{latePrint},
		`agent run -on ssh:h1 -- 'touch ~/print; sleep 600' 2> ../err; echo $?; cat ../err >&2
		tail -2 ../err | grep -o 'another process prints into the connection\|startup file'`,
		"1\nanother process prints into the connection\nstartup file\n"},
	// The host without the program failed most tasks, and no message named it.
	{"a host lacks the program", []string{"", ""}, `ssh h1 'mkdir bin; cp /bin/echo bin/mine' > /dev/null
		agent run -on ssh:h1,h2 -sweep x=1..12 -- mine {x} 2> ../err | xargs; grep -o 'host h. ran no task' ../err; cat ../err >&2
		agent run -on ssh:h1,h2 -sweep x=1..12 -- 'sleep 0.1; mine {x}' 2>&1 | grep -o '(on h.*)'
		agent run -on ssh:h1,h2 -sweep x=1..4 -- nosuch {x} 2> ../err; echo $?; grep -c '"nosuch" is not in PATH' ../err`,
		"1 2 3 4 5 6 7 8 9 10 11 12\nhost h2 ran no task\n(on h2)\n3\n1\n"},
	{"noexec TMPDIR", []string{`mount -t tmpfs -o noexec none tmp`}, `printf '#!/bin/sh\n' > tool; chmod +x tool
		agent run -on ssh:h1 1.in -- ./tool 2>&1 | grep -o 'mounted noexec'`, "mounted noexec\n"},
	// The path of the driver's socket was too long.
	{"long TMPDIR", []string{longTmp}, `agent run -on ssh:h1 1.in -- cat`, "1\n"},
	// The copies of finished items filled the disk. An item that does not fit must not hang the command.
	{"small TMPDIR", []string{smallTmp}, `mkdir ../items; cd ../items; for i in $(seq 10); do yes $i | head -c 4M > $i.in; done
		agent run -on ssh:h1 -j1 '*.in' -- 'wc -c < {}' | uniq -c | xargs
		rm *.in; yes | head -c 24M > large; agent run -on ssh:h1 large -- 'cp {} copy' 2> ../err || echo failed; cat ../err >&2
		grep -q 'no space left' ../err && echo reported`, "10 4194304\nfailed\nreported\n"},
	// The stdout of finished tasks filled the disk, and the command hung.
	{"stdout on a small TMPDIR", []string{smallTmp}, `agent run -on ssh:h1 -j1 -sweep i=1..20 -- 'head -c 3M /dev/zero; : {i}' | wc -c`,
		"62914560\n"},
	// Outputs were discarded on a share that lets only its owner set times.
	{"times cannot be set", []string{""}, `strace -f --seccomp-bpf -qq -o /dev/null -e trace=utimensat -e inject=utimensat:error=EPERM \
		agent run -on ssh:h1 '*.in' -o out -- 'cp {} {out}; cp {} {}.copy'; echo $?; cat out/*.in *.copy | xargs`, "0\n1 2 3 1 2 3\n"},
	{"ctrl-c", []string{""},
		`agent run -on ssh:h1 "${third[@]}" > first & await_third; kill -INT %1; wait $!; echo $?; ls -A out; touch $S/go
		agent run -on ssh:h1 -resume "${third[@]}"; xargs < $S/ran`, "130\n1.in\n2.in\n1\n2\n3\n1.in 2.in 3.in 3.in\n"},
	{"kill -9", []string{noexecHome}, `agent run -on ssh:h1,local "${third[@]}" > first & await_third; kill -KILL %1; wait $!
		while [ -n "$(ls ../tmp; find . -name '.sheaf-out-*')" ]; do sleep 0.02; done
		touch $S/go; agent run -on ssh:local -resume "${third[@]}"; xargs < $S/ran
		rm $S/*; agent run -on ssh:h1 -env S -- "$gate" & await '[ -e $S/started-h1 ]'; kill -KILL $!`, "1\n2\n3\n1.in 2.in 3.in 3.in\n"},
	{"a host dies", []string{"", ""}, `agent run -on ssh:h1,h2 -sweep x=1..4 -cores $(nproc) -env S -- "$gate; echo {x}" 2> ../err &
		await '[ -e $S/started-h1 ]'; halt h1; await 'grep -q "lost host h1" ../err'; touch $S/go; wait $!; echo $?; rm $S/*
		agent run -on ssh:h2 "${third[@]}" > first 2> ../err & await_third; halt h2; wait $!; echo $?
		grep -c 'no other is left\|-only-failed' ../err; ls out; cat ../err >&2`, "1\n2\n3\n4\n0\n1\n2\n1.in\n2.in\n"},
	{"checkpoint passes to another host", []string{"", ""}, `exec 2> ../err
		agent run -on ssh:h1,h2 1.in -checkpoint -env S -- sh train > ../hosts &
		await 'ls $S/started-* &> /dev/null'; host=$(ls $S | grep started); touch $S/go; stop_client ${host#*-}; wait $!; echo $?
		sort ../hosts; grep -c 'continued from' ../err`,
		"0\nh1\nh2\n1\n"},
	{"checkpoint keeps metadata", []string{""}, `cat > keep <<'END'
cd $SHEAF_CHECKPOINT_DIR; [ -e f ] && { ls -A; stat -c '%a %.9Y' d f; cat latest; exit; }
mkdir -m 750 d; echo 5 > f; chmod 600 f; touch -d @1000.123456789 d f; ln -s $PWD/f latest; exit 1
END
		agent run -on ssh:h1 1.in -checkpoint -retries 1 -- sh keep
		for i in 1 2; do agent run -on ssh:h1 2.in -checkpoint -resume -- sh keep; done`,
		"d\nf\nlatest\n750 1000.123456789\n600 1000.123456789\n5\nd\nf\nlatest\n750 1000.123456789\n600 1000.123456789\n5\n"},
	{"checkpoint passes to -resume", []string{"", ""}, `args=(1.in -checkpoint -resume -env S -- sh train)
		for h in h1 h2; do agent run -on ssh:$h "${args[@]}" & await '[ -e $S/started-'$h' ]'; kill -INT %%; wait $!; done
		touch $S/go; agent run -on ssh:h1 "${args[@]}"; find ../home -name hosts`, "h1\nh2\nh1\n"},
	{"checkpoint cannot be saved", []string{""}, `task='ln -s /bin/sh $SHEAF_CHECKPOINT_DIR/outside; : {}; '
		agent run -on ssh:h1 1.in -checkpoint -env S -- "$task$gate" 2> ../err & await '[ -e $S/started-h1 ]'; kill -INT %%; wait $!
		grep -c 'stopped task cannot be saved: partition 0: .*outside' ../err`, "1\n"},
	// The hosts do not see the usual state directory.
	{"checkpoint on a shared file system", []string{""}, `cp train $S; touch $S/x; cd $S
		run=(agent run -on ssh:h1 -shared-fs x -checkpoint -env S)
		"${run[@]}" -- sh train 2> ~/err; grep -c 'cannot write to.*XDG_STATE_HOME' ~/err | sed 's/^[1-9]$/reported/'
		export XDG_STATE_HOME=$S/state
		"${run[@]}" -- sh train & await '[ -e started-h1 ]'; kill -INT %%; wait $!
		touch go; "${run[@]}" -resume -- sh train 2> ~/err; grep -c 'such as x, continued' ~/err
		task='cd $SHEAF_CHECKPOINT_DIR; cat "$(cat path)" || echo new; echo old > f; echo $PWD/f > path
			mkdir -p d/e; chmod 555 d; : {}; false'
		for flag in -q -only-failed -q; do "${run[@]}" $flag -- "$task"; done`, "reported\nh1\nh1\n1\nnew\nold\nnew\n"},
	{"changes after kill -9", []string{""}, `export XDG_STATE_HOME=$HOME/state; mkdir $S/w; cd $S/w; touch a b
		args=(a b -j1 -env S -- "echo {}; [ {#} = 1 ] || { $gate; }")
		agent run -on ssh:h1 -shared-fs "${args[@]}" > ~/first & await '[ -e $S/started-h1 -a -s ~/first ]'; kill -KILL %1; wait $!
		touch -d '30 seconds ago' ~/state/sheaf/runs/*/journal; touch b $S/go
		agent run -resume "${args[@]}" 2>&1 | grep -o 'outlived it.*'`, "outlived it may have modified them: \"b\"\n"},
	{"not shared", []string{"mount -t tmpfs none /var/tmp"}, `cd /var/tmp; agent run -on ssh:h1 -shared-fs -- true 2> ~/err; echo $?
		grep -c 'node .* has a different directory at "/var/tmp"' ~/err`, "3\n1\n"},
	{"the connection breaks", []string{""}, `agent run -on ssh:h1 1.in -checkpoint -env S -- "$gate; : {}" 2> ../err &
		await '[ -e $S/started-h1 ]'; rm $S/started-h1; kill -KILL $(pgrep -P $! -x ssh); await '[ -e $S/started-h1 ]'; touch $S/go; wait $!
		echo $?; grep -c 'broke: .* start again without' ../err; grep continued ../err`, "0\n1\n"},
	// The two hosts stand for login nodes that share a home.
	{"a detached run outlives its login", []string{"", ""}, `mkdir $S/home $S/w; cp $(command -v agent) $S; set -o pipefail
		on() { ssh -n $1 "cd $S/w; export HOME=$S/home S=$S; $S/agent $2" | sed -u '1d; 2s/^no end of line//'; }
		run="run -detach -resume -j1 -sweep x=1,2 -- 'echo {x} | tee -a \$(printenv S)/ran; [ {x} = 1 ] || { $gate; }'"
		id=$(on h1 "$run") || exit; until [ -e $S/started-h1 ]; do sleep 0.02; done
		on h2 'job list' | grep -c "^$id *running .* h1 "; on h2 "job attach $id" > attached 2> /dev/null &
		await 'grep -q 2 attached'; on h2 'job stop . -t {{.status}}'; wait $!; echo $?
		touch $S/go; on h2 "$run" > /dev/null; on h1 'job attach .'; cat $S/ran`, "1\ncancelled\n4\n1\n2\n1\n2\n2\n"},
	{"a pipeline reuses its results", []string{""}, `cat > p.hcl <<'END'
job "a" {
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "echo ${item.name} >&2; cp ${item.path} out/"
  output "out" {}
}
job "b" {
  input "a" { source = "job://a/out" }
  shell = "cat a/*"
}
END
		mkdir in; for i in 1 2; do cp $i.in in; agent run -on ssh:h1 p.hcl 2> ../err; grep '^..in$' ../err; done`, "1\n1.in\n1\n2\n2.in\n"},
	{"a pipeline compares the files of the hosts", []string{"mount -t tmpfs none /var/tmp"}, `cat > p.hcl <<'END'
job "a" {
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "echo ran >&2; cat /var/tmp/only-there"
}
END
		mkdir in; cp 1.in in; run() { agent run -on ssh:h1 p.hcl 2>&1 | grep -x -e ran -e old -e new | sort; }
		put() { ssh -n h1 "echo $1 > /var/tmp/only-there" > /dev/null; }
		put old; run; run; agent run -on ssh:h1 -dry-run p.hcl | grep -c 'nothing: 1 partition'
		put new; run`, "old\nran\nold\n1\nnew\nran\n"},
	{"buckets", []string{""}, `S3_ADDRESS=10.9.1.1:9000 on='-on ssh:h1'
		configure() { ssh h1 'mkdir .aws; cat > .aws/config' < $1 &> /dev/null; }
		` + s3test.Scenario, s3test.ScenarioOutput},
	{"host cache", []string{""}, `head -c 70M /dev/urandom > ../db
		cached() { ssh -n h1 'find c/h1 -size +1M -printf "%i\n"' | tail -n +2; }
		for i in 1 2; do
			echo $i > new; agent run -on ssh:h1 -host-cache c -with ../db -- 'wc -c < ../db; cat new'; cached > ../cached$i
		done; cmp ../cached1 ../cached2; wc -l < ../cached2`, "73400320\n1\n73400320\n2\n1\n"},
	{"standing pool", []string{"", ""}, `agent dev -clients 1 -data-dir ../dev -http-port 0 -rpc-port 0 -gossip-port 0 &> ../log &
		await 'grep -qs "^ready at" ../log'; export SHEAF_ADDR=$(sed -n 's/^ready at \([^ ]*\).*/\1/p' ../log)
		agent pool apply - > /dev/null <<'END'
pool "lab" {
  max  = 2
  idle = "1s"
  node {
    cores  = 1
    memory = "1GiB"
    class  = "lab"
  }
  launcher "ssh" { hosts = ["h1", "h2"] }
}
END
		agent pool run lab & cat > job.hcl <<'END'
job "where" {
  constraint {
    attribute = "${node.class}"
    value     = "lab"
  }
  shell = "hostname"
}
END
		for i in 1 2; do
			agent job run job.hcl >&2; agent job logs last | cut -d' ' -f2
			await '[ $(agent pool status -t "{{len .nodes}}" lab) = 0 ]'
		done; kill %2; wait $!; kill %1; wait`, "h1\nh2\n"},
}

func TestScenarios(t *testing.T) {
	s3test.Install(t)
	runScenarios(t, "", scenarios)
}

// runScenarios runs scenarios with more lines in the configuration of ssh, where SHARED stands for $S.
func runScenarios(t *testing.T, config string, scenarios []scenario) {
	for _, c := range scenarios {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			home, shared := harness.TempDir(t), harness.TempDir(t)
			for _, dir := range []string{home, shared} {
				if err := os.Chown(dir, sshtest.User, sshtest.User); err != nil {
					t.Fatal(err)
				}
			}
			n, err := sshtest.Start(t.Context(), harness.TempDir(t), c.hosts, home, harness.Binary)
			if err != nil {
				t.Fatal(err)
			}
			defer n.Stop()
			if err := n.Configure(strings.ReplaceAll(config, "SHARED", shared)); err != nil {
				t.Fatal(err)
			}
			defer func() { // they run in process groups of their own
				for pid := range n.Processes() {
					_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
				}
			}()
			if got, stderr := runScript(t, n, home, shared, c.script); got != c.want {
				t.Errorf("%s\ngot\n%s\nwant\n%s\nstderr:\n%s", c.script, got, c.want, stderr)
			}
			if !harness.Eventually(harness.Timeout, func() bool { return leftovers(n, home) == "" }) {
				t.Errorf("got %s, want nothing left", leftovers(n, home))
			}
		})
	}
}

// runScript runs a script as the user, and kills the hosts that it names.
func runScript(t *testing.T, n *sshtest.Network, home, shared, script string) (stdout, stderr string) {
	out := filepath.Join(home, "stdout")
	cmd := exec.Command("bash", "-c", "exec > stdout; "+prelude+script)
	cmd.Dir = home
	// Without SHELL, a current script(1) starts the user's login shell, which is nologin.
	cmd.Env = []string{"PATH=" + n.Bin + ":" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin", "LC_ALL=C", "S=" + shared, "SHELL=/bin/sh"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	n.Enter(cmd)
	p, err := harness.StartProcess(cmd, filepath.Join(home, "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	if !harness.Eventually(2*harness.Timeout, func() bool {
		for _, h := range n.Hosts {
			request := filepath.Join(shared, "halt-"+filepath.Base(h.Dir))
			if _, err := os.Stat(request); err == nil {
				h.Kill()
				_ = os.Remove(request) // otherwise the script does not end
			}
		}
		return !p.Running()
	}) {
		t.Errorf("got %v, want the script to end", n.Processes())
	}
	return harness.ReadFile(t, out), p.Log()
}

// leftovers describes the user's processes and temporary files on all machines.
func leftovers(n *sshtest.Network, home string) string {
	patterns := []string{home + "/tmp/*"}
	for _, h := range n.Hosts {
		if dir := fmt.Sprintf("/proc/%d/root%s", h.PID(), h.Dir); h.Running() {
			patterns = append(patterns, dir+"/tmp/*", dir+"/home/.cache/sheaf/agents/sheaf-*")
		}
	}
	var list []string
	for _, pattern := range patterns {
		names, _ := filepath.Glob(pattern) // it is valid
		list = append(list, names...)
	}
	for _, command := range n.Processes() {
		list = append(list, command)
	}
	return strings.Join(list, "\n")
}
