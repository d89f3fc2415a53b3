package exec

import (
	"fmt"
	"os"
	osexec "os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/jobspec/shellscript"
)

// simpleProject has the program show, which appends all that it can see to ../report.
const simpleProject = `umask 022; rm -rf task report* outside streams; mkdir -p task/{bin,d} streams; cd task; echo input >a; echo old >old
	echo secret >../outside; ln -s a link; ln -s d dirlink; ln -sfn task ../alias; mkfifo fifo; echo 'echo plain' >bin/plain
	echo '#!/nonexistent' >bin/broken; touch bin/data; cat >bin/show <<'END'
#!/usr/bin/perl
use Cwd; use Fcntl;
my @seen = ("program $0", map("argument $_", @ARGV), map("variable $_=$ENV{$_}", sort keys %ENV), getcwd(), umask());
for my $fd (0 .. 9) {
	my $file = readlink "/proc/self/fd/$fd" or next;
	open my $info, "<", "/proc/self/fdinfo/$fd" or die;
	push @seen, "$fd $file " . join " ", grep /^(pos|flags)/, <$info>;
}
open my $report, ">>", "$ENV{TOP}/report" or die;
print $report map "$_\n", @seen;
$| = 1;
read STDIN, my $input, 100 if -f STDIN;
print "out $input\n";
print STDERR "err\n";
exit 3;
END
	chmod +x bin/{show,plain,broken}`

// simpleCase is a script that the driver runs with and without bash.
type simpleCase struct {
	script   string
	env      []string
	dir      string // below the top directory; "" for task
	needBash bool
}

// run returns all that shows of a run of the script, and whether the driver has taken it for simple.
func (c simpleCase) run(t *testing.T, top string, args []string, scripts *scriptCache) (seen string, isSimple bool) {
	t.Helper()
	bash := func(script string) string {
		cmd := osexec.Command("bash", "-ec", script)
		cmd.Dir = top
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	bash(simpleProject)
	peer, err := os.OpenFile(top+"/task/fifo", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	child := &child{dir: filepath.Join(top, "task", c.dir), inPlace: true, scripts: scripts}
	attr := &syscall.ProcAttr{Dir: child.dir, Sys: &syscall.SysProcAttr{Setsid: true}}
	for _, name := range []string{"in", "out", "err"} {
		f, err := os.Create(top + "/streams/" + name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		attr.Files = append(attr.Files, f.Fd())
	}
	env := []string{"TOP=" + top, "HOME=" + top, "PATH=/nonexistent:" + top + "/task/bin:/usr/bin:/bin", "SHEAF_VALUE_1=a",
		"SHEAF_VALUE_2=", "SHEAF_VALUE_3=x  * $(y)", "SHEAF_VALUE_4=" + top + "/task/a"}
	for _, v := range c.env {
		env = override(env, []string{strings.ReplaceAll(v, "TOP", top)})
	}
	var shell *localexec.Shell
	if c.dir != "" { // it sets PWD
		shell = &localexec.Shell{}
	}
	if err := child.fork(&driverpb.Start{Env: env}, &config{Command: "bash", Args: args}, shell, nil, attr); err != nil {
		t.Fatal(err)
	}
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(child.pid, &status, 0, nil); err != nil {
		t.Fatal(err)
	}
	files := bash(`find task outside -printf '%p %y %m\n' | sort; touch report
		tail -n +1 report outside streams/*; find task -type f -size -2 -print0 | sort -z | xargs -0 tail -n +1`)
	return fmt.Sprintf("status %#x\n%s", status, files), child.findSimple(args, attr) != nil
}

// TestSimpleCommandsAreAsInBash compares arguments, variables, descriptors, files, modes, messages and exit codes.
func TestSimpleCommandsAreAsInBash(t *testing.T) {
	needs.Programs(t, "perl")
	cases := []simpleCase{
		{script: `show "$SHEAF_VALUE_2" "${SHEAF_VALUE_3}" '*' "a b" ''`}, {script: `bin/show`}, {script: `./bin/show >new`},
		{script: "show;"}, {script: "show # why\n"}, {script: "\nshow >new\n\n"},
		{script: `show <a >new`}, {script: `show >old`}, {script: `show >>old`}, {script: `show >new 2>&1`}, {script: `show 2>&1 >new`},
		{script: `show >new >d/newer 2>>old`}, {script: `show 0>new 1<a`}, {script: `show </dev/null >/dev/null 2>/dev/null`},
		{script: `show <"$SHEAF_VALUE_4" >"$SHEAF_VALUE_3"`}, {script: `show <./a`, dir: "../alias"}, {script: `show`, dir: "."},

		// These begin without bash, which then takes over.
		{script: `plain >old`}, {script: `broken >old`}, {script: `./missing >old`}, {script: `bin/data`}, {script: `./d`},
		{script: `show >old <missing >new`}, {script: `show >no/such`},

		{script: `missing >old`, needBash: true}, {script: `data`, needBash: true}, {script: `show "$SHEAF_VALUE_9"`, needBash: true},
		{script: `show <old >old`, needBash: true}, {script: `show >d`, needBash: true}, {script: `show >"$SHEAF_VALUE_2"`, needBash: true},
		{script: `show >link`, needBash: true}, {script: `show >dirlink/new`, needBash: true}, {script: `show >fifo`, needBash: true},
		{script: `show <../outside`, needBash: true}, {script: `show >d/../new`, needBash: true},
		{script: `show >/dev/stderr`, needBash: true},
		{script: `wc -l </proc/self/environ`, needBash: true}, {script: `wc -l <version`, dir: "../../../../../../../proc", needBash: true},
		{script: `setsid show >new`, needBash: true},
	}
	for _, v := range []string{"SHLVL=0", "SHLVL=3", "SHLVL=", "SHLVL=998", "PWD=TOP/alias", "PWD=/", "PWD=task", "OLDPWD=TOP",
		"OLDPWD=TOP/outside", "OLDPWD=", "PS1=a", "PS2=b", "PS3=c", "_=x", "a-b=c", "UID=7", "EUID=7", "HOSTNAME=h", "OSTYPE=o", "TERM=t",
		"SHELL=/s", "CDPATH=/", "GLOBIGNORE=*", "TMOUT=1", "OPTARG=o", "REPLY=r", "ENV=TOP/task/bin/plain", "HISTFILE=h", "COLUMNS=x",
		"MAILCHECK=x", "HISTSIZE=x", "FUNCNEST=1", "BASH_FUNC_other%%=() {  :\n}", "LANG=C.UTF-8"} {
		cases = append(cases, simpleCase{script: `show`, env: []string{v}}, simpleCase{script: `show >new`, env: []string{v}})
	}
	for _, v := range []string{"SHLVL=x", "SHLVL=-1", "SHLVL=999", "SSH_CLIENT=a", "SSH2_CLIENT=", "PWD=TOP/task/.", "OLDPWD=d", "IFS=:",
		"BASH_ENV=TOP/task/bin/plain", "SHELLOPTS=xtrace", "POSIXLY_CORRECT=", "EXECIGNORE=*show", "PS4=a", "OPTIND=7", "sheaf_1=x",
		"BASH_FUNC_show%%=() { echo function; }", "BASH_FUNC_set%%=() { echo set; }", "PATH=bin:/bin", "PATH=TOP/task/bin/:/bin",
		"PATH=~/task/bin:/bin"} {
		cases = append(cases, simpleCase{script: `show`, env: []string{v}, needBash: true})
	}
	for _, c := range cases {
		t.Run(fmt.Sprint(c.script, c.env), func(t *testing.T) {
			t.Parallel()
			top, _ := filepath.EvalSymlinks(t.TempDir())
			forms := [][]string{{"-c", shellscript.StrictMode + c.script, "sheaf-shell"}}
			if c.env == nil && !strings.Contains(c.script, "VALUE_9") {
				script := `sheaf_1="${1}"; shift 1; ` + strings.ReplaceAll(c.script, "SHEAF_VALUE_3", "sheaf_1")
				forms = append(forms, []string{"-o", "pipefail", "-ec", script, "bash", "-x  *", "more"})
			}
			for _, args := range forms {
				want, _ := c.run(t, top, args, nil)
				got, isSimple := c.run(t, top, args, &scriptCache{})
				if got != want || isSimple == c.needBash {
					lines := strings.Split(want, "\n")
					differing := slices.DeleteFunc(strings.Split(got, "\n"), func(line string) bool { return slices.Contains(lines, line) })
					t.Errorf("%q: got simple = %t and the lines %q, want %t and\n%s", args, isSimple, differing, !c.needBash, want)
				}
			}
		})
	}
}
