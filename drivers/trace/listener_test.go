package trace

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// onlyStops names the subtests whose slots have no listener.
const onlyStops = "only_stops"

// bothWays runs a test with a listener, if the system allows one, and without.
func bothWays(t *testing.T, test func(*testing.T)) {
	t.Run("listener", test)
	t.Run(onlyStops, test)
}

// kernelHasListeners guards against tests that pass because they all use stops.
func kernelHasListeners() bool {
	var u unix.Utsname
	var major, minor int
	_ = unix.Uname(&u)
	_, _ = fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &major, &minor)
	return runtime.GOARCH == "amd64" && (major > 6 || major == 6 && minor >= 6)
}

// compile returns the commands that build ./prog from a program in C.
func compile(source string) string {
	const headers = "errno fcntl signal stdio stdlib unistd sys/stat sys/time sys/syscall sys/prctl linux/seccomp linux/filter"
	includes := "#include <" + strings.Join(strings.Fields(headers), ".h>\n#include <") + ".h>\n"
	return "; gcc -w -xc - -o prog <<'END'\n" + includes + source + "\nEND"
}

// storm makes calls under a timer whose handler does not restart them.
const storm = `void tick(int signal) {}
int main(void) {
	struct stat st;
	int failures = 0, peer = open("fifo", O_RDWR);
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = tick}, 0);
	setitimer(ITIMER_REAL, &(struct itimerval){{0, 200}, {0, 200}}, 0);
	for (int i = 0; i < 3000; i++) {
		failures += stat("t.csv", &st) != 0;
		failures += close(open("a", O_RDONLY)) != 0;
		failures += close(open("/dev/null", O_WRONLY)) != 0;
		failures += close(open("fifo", O_RDONLY | O_NONBLOCK)) != 0;
		failures += close(open("fifo", O_WRONLY)) != 0;
		failures += mkdir("new", 0777) != 0 || rename("new", "newer") != 0 || rmdir("newer") != 0;
	}
	setitimer(ITIMER_REAL, &(struct itimerval){0}, 0);
	printf("%d failures ", failures);
}`

// facts lists all accesses of a trace, also those of system files.
func (s *slot) facts(trace *deps.Trace) []string {
	list := []string{trace.Gap, s.describe(trace)}
	for a := range trace.All(s.sets) {
		list = append(list, fmt.Sprint(strings.ReplaceAll(a.Path, filepath.Dir(s.dir), ""), " ", a.Use, " ", a.Stamp.Kind))
	}
	slices.Sort(list)
	return list
}

func TestBothWaysGiveEqualTraces(t *testing.T) {
	needs.Programs(t, "gcc", "python3")
	for name, c := range map[string]struct{ setup, script, output string }{
		"a storm of signals": {"; mkfifo fifo" + compile(storm), "./prog", "0 failures <nil>"},
		"a pipeline":         {"", "cat a k | sort >out; ls d >>out; mv out d; ./s >/dev/null; test -e no || ln -s a no", "<nil>"},
		"threads": {"", `python3 -Sc 'import concurrent.futures as c, json; list(c.ThreadPoolExecutor().map(open, ["a", "k"] * 50))'`,
			"<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			var traces [][]string
			bothWays(t, func(t *testing.T) {
				s := newSlot(t, project+c.setup)
				check(t, s.thread.Begin(Settings{Dir: s.dir, Home: s.dir, System: true}))
				output, _, trace := s.run(c.script, Ending{})
				if traces = append(traces, s.facts(trace)); output != c.output || !strings.Contains(s.describe(trace), "read:a") {
					t.Errorf("got the output %q and the trace %s, want %q and a read of a", output, s.describe(trace), c.output)
				}
			})
			if len(traces) == 2 && !slices.Equal(traces[0], traces[1]) {
				t.Errorf("got %q with a listener, want %q", traces[0], traces[1])
			}
		})
	}
}

// TestAlarmEndsOpenOfFIFO: a restart would make the task hang.
func TestAlarmEndsOpenOfFIFO(t *testing.T) {
	needs.Programs(t, "gcc")
	const source = `void tick(int signal) {}
#define TRY(call) printf("%d ", (call) < 0 && errno == EINTR)
int main(void) {
	long long how[3] = {O_RDONLY};
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = tick}, 0);
	setitimer(ITIMER_REAL, &(struct itimerval){{0, 20000}, {0, 20000}}, 0);
	TRY(open("fifo", O_RDONLY));
	TRY(openat(open("d", O_PATH), "../link", O_WRONLY));
	TRY(creat("fifo", 0666));
	TRY(syscall(437, AT_FDCWD, "fifo", how, sizeof how));
	dup2(open("fifo", O_RDONLY | O_NONBLOCK), 0);
	TRY(open("/dev/stdin", O_RDONLY));
	TRY(open("/dev/fd/0", O_RDONLY));
	prctl(PR_SET_DUMPABLE, 0); // without root, the tracer can no longer read its paths
	TRY(open("fifo", O_RDONLY));
}`
	bothWays(t, func(t *testing.T) {
		s := newSlot(t, "mkdir d; mkfifo fifo; ln -s $PWD/fifo link"+compile("#define O_PATH 010000000\n"+source))
		if output, _, _ := s.run("timeout -s KILL 20 ./prog", Ending{}); output != "1 1 1 1 1 1 1 <nil>" {
			t.Errorf("got %q, want seven calls that fail with EINTR", output)
		}
	})
}

// TestListenerOfTask: the task cannot get one beside the tracer's, and its own would hide calls from ptrace.
func TestListenerOfTask(t *testing.T) {
	needs.Programs(t, "gcc")
	const source = `int main(int argc, char **argv) {
	struct sock_fprog filter = {1, &(struct sock_filter)BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, 0); // only asks whether the kernel has the flag
	return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, argc > 1 ? SECCOMP_FILTER_FLAG_NEW_LISTENER : 0, &filter) < 0;
}`
	bothWays(t, func(t *testing.T) {
		s := newSlot(t, ":"+compile(source))
		if output, r, _ := s.run("./prog", Ending{}); output != "<nil>" || r.AbortCause != "" {
			t.Errorf("a plain filter: got %q and the abort %q, want success", output, r.AbortCause)
		}
		if _, r, _ := s.run("./prog listens", Ending{}); !strings.Contains(r.AbortCause, "seccomp") {
			t.Errorf("got the abort %q, want one for the listener", r.AbortCause)
		}
	})
}

// TestRefusedListener: under a sandbox that has the only listener, or forbids passing one, tasks are traced by stops.
func TestRefusedListener(t *testing.T) {
	needs.Programs(t, "gcc")
	const source = `int main(int argc, char **argv) {
	struct sock_filter code[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0), BPF_JUMP(BPF_JMP | BPF_JEQ, atoi(argv[1]), 0, 1),
		BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | EPERM), BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	int fd = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, atoi(argv[2]), &(struct sock_fprog){4, code});
	if (fd < 0) return 1;
	fcntl(fd, F_SETFD, 0);
	setenv("SHEAF_TEST_SANDBOX", "1", 1);
	return execv(argv[3], argv + 3);
}`
	s := newSlot(t, ":"+compile(source))
	for name, arguments := range map[string]string{"another listener": fmt.Sprint(-1, " ", unix.SECCOMP_FILTER_FLAG_NEW_LISTENER),
		"no pidfd_getfd": fmt.Sprint(unix.SYS_PIDFD_GETFD, " ", 0)} {
		line := fmt.Sprintf("./prog %s %s -test.v -test.timeout 1m -test.run 'TestStampIsOfFirstUse$'", arguments,
			resolveLinks("/proc/self/exe"))
		if out, err := s.command(line).CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
			t.Errorf("%s: got %v, want a trace\n%s", name, err, out)
		}
	}
}

// TestEndedSlotsLeaveNothing: a blocked receive need not return when the last thread with its filter has exited.
func TestEndedSlotsLeaveNothing(t *testing.T) {
	first := newSlot(t, "")
	output, _, _ := first.run(`awk '/^Tgid/ { printf $2 " " }' /proc/$(awk '/^TracerPid/ { print $2 }' /proc/$$/status)/status`, Ending{})
	process := "/proc/" + strings.Fields(output)[0]
	count := func(dir string) int {
		entries, err := os.ReadDir(process + dir)
		check(t, err)
		return len(entries)
	}
	const slots = 40
	descriptors, threads := count("/fd"), count("/task")
	for range slots {
		t.Run("slot", func(t *testing.T) { first.tracer.newSlot(t, first.dir).run("cat /dev/null", Ending{}) })
	}
	isClean := func() bool { return count("/fd") <= descriptors && count("/task") < threads+slots/2 }
	for deadline := time.Now().Add(time.Minute); !isClean() && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond) // nothing reports the end of a thread
	}
	if !isClean() {
		t.Errorf("got %d descriptors and %d threads, want %d and about %d", count("/fd"), count("/task"), descriptors, threads)
	}
}

// TestCallOfDeadThread: its notification may still be handled when the next task has begun.
func TestCallOfDeadThread(t *testing.T) {
	for _, checksAlive := range []int{0, 1} {
		c, err := newContext(newRun(""), Settings{Dir: t.TempDir()})
		check(t, err)
		w, path := &watcher{task: newRecorder(c)}, append([]byte(c.scope.Dir+"/a"), 0)
		hasDied := func() bool { checksAlive--; return checksAlive < 0 }
		w.record(tracee{os.Getpid(), &w.buf, hasDied}, unix.SYS_OPENAT, [6]uint64{0, addressOf(path), unix.O_RDONLY}, nil)
		if runtime.KeepAlive(path); len(w.task.entries) > 0 {
			t.Errorf("got the paths %v, want none", w.task.entries)
		}
	}
}

func addressOf(b []byte) (address uint64) {
	_, _ = fmt.Sscanf(fmt.Sprintf("%p", b), "0x%x", &address)
	return address
}

func TestOpensOfDriver(t *testing.T) {
	s := newSlot(t, project)
	opens := []Open{{"a", unix.O_RDONLY}, {"out", unix.O_WRONLY | unix.O_CREAT | unix.O_TRUNC}, {"/dev/null", unix.O_WRONLY}}
	check(t, s.thread.Begin(Settings{Dir: s.dir, Opens: opens}))
	s.do(func() { check(t, os.WriteFile(s.dir+"/out", []byte("x"), 0o644)) })
	if _, _, trace := s.run("true", Ending{}); s.describe(trace) != "read:a truncate:out" {
		t.Errorf("got %s, want the files that the driver has opened", s.describe(trace))
	}
}
