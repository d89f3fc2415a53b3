package trace

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/userfiles/deps"
)

func TestMain(m *testing.M) {
	if slices.Equal(os.Args[1:], []string{"plugin", ProcessName}) {
		os.Exit(Main())
	}
	os.Exit(m.Run())
}

// slot runs scripts in a directory, like one of the exec driver.
type slot struct {
	t      *testing.T
	dir    string
	tracer testTracer
	thread *Thread
	calls  chan func() // run on its thread
	sets   deps.Sets
}

func newSlot(t *testing.T, setup string) *slot {
	t.Helper()
	binary, err := os.Executable()
	check(t, err)
	tracer := testTracer{&Tracer{Binary: binary, OnlyStops: strings.Contains(t.Name(), onlyStops)}}
	t.Cleanup(tracer.Close)
	s := tracer.newSlot(t, resolveLinks(t.TempDir()))
	if out, err := s.command(setup).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", setup, err, out)
	}
	wantsListener := !tracer.OnlyStops && os.Getenv("SHEAF_TEST_SANDBOX") == "" && kernelHasListeners()
	if got := s.thread.process.listens.Load(); got != wantsListener {
		t.Fatalf("got a listener = %t, want %t", got, wantsListener)
	}
	return s
}

type testTracer struct{ *Tracer }

func (tracer testTracer) newSlot(t *testing.T, dir string) *slot {
	t.Helper()
	s := &slot{t: t, dir: dir, tracer: tracer, calls: make(chan func()), sets: deps.Sets{}}
	var serve func()
	serve = func() {
		if runtime.LockOSThread(); os.Getpid() == unix.Gettid() { // the first thread never exits
			done := make(chan struct{})
			go func() { serve(); close(done) }()
			<-done
			runtime.UnlockOSThread()
			return
		}
		for call := range s.calls {
			call()
		}
	}
	go serve()
	t.Cleanup(func() { close(s.calls) })
	var err error
	s.do(func() { s.thread, err = tracer.Attach() })
	check(t, err)
	check(t, s.thread.Begin(Settings{Dir: s.dir, Home: s.dir}))
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *slot) do(f func()) {
	done := make(chan struct{})
	s.calls <- func() { f(); close(done) }
	<-done
}

func (s *slot) command(script string) *exec.Cmd {
	cmd := exec.Command("/bin/bash", "-c", script)
	cmd.Dir, cmd.Env = s.dir, []string{"PATH=/usr/bin:/bin", "HOME=" + s.dir, "PYTHONDONTWRITEBYTECODE=1"}
	return cmd
}

// run returns the output of a traced script, followed by its error.
func (s *slot) run(script string, e Ending) (output string, r Result, trace *deps.Trace) {
	s.t.Helper()
	s.do(func() {
		out, err := s.command(script).CombinedOutput()
		output = fmt.Sprint(string(out), err)
	})
	e.Succeeded = true
	r, err := s.thread.Finish(e)
	check(s.t, err)
	trace, err = deps.Decode(r.Trace)
	check(s.t, err)
	maps.Copy(s.sets, trace.Sets)
	return output, r, trace
}

// describe lists what a trace has below the working directory.
func (s *slot) describe(trace *deps.Trace) string {
	var words []string
	for a := range trace.All(s.sets) {
		if filepath.IsAbs(a.Path) || a.Path == "." {
			continue
		}
		verb := "probe"
		for _, v := range []struct {
			use  deps.Use
			verb string
		}{{deps.Opened, "read"}, {deps.Executed, "run"}, {deps.InPath, "find"}, {deps.Appended, "idle"}, {deps.Changed, "write"},
			{deps.Changed | deps.Truncated, "truncate"}, {deps.Changed | deps.Appended, "append"}} {
			if a.Use&v.use == v.use {
				verb = v.verb
			}
		}
		if a.IsTemporary() {
			verb = "temp"
		}
		if a.Stamp.Kind == deps.Absent && verb != "temp" {
			verb += "-absent"
		}
		words = append(words, verb+":"+a.Path)
	}
	for _, l := range trace.Listings {
		if l.Python && !filepath.IsAbs(l.Dir) {
			words = append(words, "import:"+l.Dir+strings.Join(l.Extensions, ""))
		} else if !filepath.IsAbs(l.Dir) {
			words = append(words, "list:"+l.Dir)
		}
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

const project = `mkdir d bin; echo a >a; echo x >d/x; echo 1 >t.csv; ln -s d l; ln -s l/x k; cp /bin/cat bin/cat2
	printf '#!bin/cat2\n' >s; chmod +x s; mkdir .cache; ln -s /dev/null null`

// libc begins a script in Python that has the C library as c.
const libc = `python3 -ISc 'import ctypes, os; c = ctypes.CDLL(None); `

func TestAccesses(t *testing.T) { bothWays(t, testAccesses) }

func testAccesses(t *testing.T) {
	needs.Programs(t, "python3")
	for script, want := range map[string]string{
		"cat a; test -e no; cat .cache/x /etc/passwd": "probe-absent:no read:a",
		"cd d; cat ../a x":            "probe:d read:a read:d/x",
		"cat k":                       "probe:l read:d/x read:k",
		"cat l/../a":                  "probe:d probe:l read:a",
		"./s":                         "run:bin/cat2 run:s",
		"PATH=$PWD/bin:$PATH; cat2 a": "find:bin/cat2 read:a",
		"echo >n; echo >>n; echo >>log; echo >null":                            "append:log probe:null truncate:n",
		"exec 3<>a; exec 4<>t.csv; echo 2 >&4":                                 "read:a write:t.csv",
		"exec 3>>a; echo >no/such; mkdir d":                                    "idle:a probe-absent:no/such probe:d",
		"cat /proc/self/cwd/a /dev/fd/3/x 3<d":                                 "read:a read:d read:d/x",
		"python3 -ISc 'import os; os.open(\"no\", os.O_RDWR)'":                 "read-absent:no",
		libc + `c.fstatat(os.open("d", os.O_PATH), b"x", bytes(256), 0x1000)'`: "probe:d probe:d/x",
		"ln -s /x d/k; " + libc + `c.syscall(437, os.open("d", os.O_PATH), b"../k", ` +
			`bytes(16) + bytes([16]) + bytes(7), 24)'`: "probe:d read:d/x write:d/k",
		libc + `c.syscall(425, 1, bytes(120)); open("a")'`: "read:a",
		"sed -i s/a/b/ a":                          "write:a",
		"rm a; rm -f no; rmdir d":                  "probe-absent:no probe:d write-absent:a",
		"echo >fixed; rm fixed; rm $(mktemp -p .)": "temp:fixed",
		"t=$(mktemp -dp .); echo >$t/f; mv $t res": "write:res write:res/f",
		"mv d e":                            "write-absent:d write-absent:d/x write:e write:e/x",
		"mkdir -p d new; ln a b; ln -s a c": "probe:d read:a write:b write:c write:new",
		"rm l; ln -s bin l; cat l/cat2 >/dev/null":       "read:bin/cat2 write:l",
		"echo d/*; mkdir own; ls own":                    "list:d list:own probe:d write:own",
		"python3 -Sc 'import json; open(\"t.csv\")'":     "import:..csv read:t.csv",
		"python3 -ISc 'import os; os.listdir(\"d\")'":    "list:d probe:d",
		"(sleep 0.05; cat a) & wait; echo | xargs cat s": "read:a read:s",
	} {
		t.Run(script, func(t *testing.T) {
			s := newSlot(t, project)
			if output, _, trace := s.run(script, Ending{}); s.describe(trace)+trace.Gap != want {
				t.Errorf("got %s%s, want %s\n%s", s.describe(trace), trace.Gap, want, output)
			}
		})
	}
}

func TestStampIsOfFirstUse(t *testing.T) {
	s := newSlot(t, project+"; mkfifo read changed")
	first := deps.Disk{}.Stamp(s.dir+"/a", deps.Stamp{})
	user := s.command("read <read; echo b >a; echo >changed")
	check(t, user.Start())
	_, _, trace := s.run("cat a; echo >read; read <changed; cat a", Ending{})
	check(t, user.Wait())
	i := slices.IndexFunc(trace.Accesses, func(a deps.Access) bool { return a.Path == "a" })
	if i < 0 || !trace.Accesses[i].Stamp.Equal(first) {
		t.Errorf("got %+v, want a with %+v", trace.Accesses, first)
	}
}

func TestTasksShareSets(t *testing.T) {
	s := newSlot(t, "touch f{1..50} item{1..9}")
	carried := 0
	for i := 1; i <= 9; i++ {
		_, r, trace := s.run(fmt.Sprintf("cat f* item%d >out%[1]d", i), Ending{})
		if got := strings.Count(s.describe(trace), ":"); got != 53 {
			t.Errorf("task %d: got %d paths, want 53: %s", i, got, s.describe(trace))
		}
		if len(trace.Sets) > 0 {
			carried++
		} else if len(r.Trace) > 120 {
			t.Errorf("task %d: got %d bytes, want at most 120", i, len(r.Trace))
		}
	}
	if carried == 9 {
		t.Error("got sets in all traces, want some without")
	}
}

func TestWorkerRequests(t *testing.T) { bothWays(t, testWorkerRequests) }

func testWorkerRequests(t *testing.T) {
	s := newSlot(t, "touch model a.txt a.meta b.txt b.meta lazy")
	s.run("cat model a.txt a.meta; echo >log; echo >a.out", Ending{Continues: true, Items: []string{"a.txt"}})
	_, _, trace := s.run("cat b.txt b.meta lazy", Ending{Continues: true, Items: []string{"b.txt"}})
	if got, want := s.describe(trace), "read:b.meta read:b.txt read:lazy read:model"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestGaps: a trace with a gap keeps what was seen.
func TestGaps(t *testing.T) { bothWays(t, testGaps) }

func testGaps(t *testing.T) {
	needs.Programs(t, "python3")
	for want, script := range map[string]string{
		"io_uring":                  libc + `c.syscall(425, 1, bytes(8) + bytes([2]) + bytes(111))'`,
		"changes its mounts":        libc + `c.unshare(0x10000000); c.chroot(b"d"); open("x")'`,
		"program with other mounts": "unshare -rm cat d/x",
		"100,000":                   `for i in {0..100000}; do [ -e $i ]; done`,
	} {
		t.Run(want, func(t *testing.T) {
			s := newSlot(t, project)
			_, r, trace := s.run("cat a; "+script+"; cat t.csv", Ending{})
			if !strings.Contains(trace.Gap, want) || trace.Minor != (want == "changes its mounts") || trace.Aborted || r.AbortCause != "" {
				t.Errorf("got the gap %q, minor: %t, want one with %q", trace.Gap, trace.Minor, want)
			}
			if got := s.describe(trace); want != "100,000" && got != "read:a read:t.csv" {
				t.Errorf("got %s, want only the files that were read with the task's own mounts", got)
			}
			if _, _, next := s.run("true", Ending{}); next.Gap != "" {
				t.Errorf("the next task: got the gap %q, want none", next.Gap)
			}
		})
	}
}

// TestMaskedPaths: where a task has other files than the tracer, nothing of the tracer's reaches the trace.
func TestMaskedPaths(t *testing.T) { bothWays(t, testMaskedPaths) }

func testMaskedPaths(t *testing.T) {
	s := newSlot(t, "mkdir -p masked/mounted; touch masked/secret masked/mounted/x; ln -s ../target masked/link")
	check(t, s.thread.Begin(Settings{Dir: s.dir, Masked: []string{s.dir + "/masked"}, Mounted: []string{s.dir + "/masked/mounted"}}))
	_, _, trace := s.run("cat masked/link masked/mounted/x; ls masked; mv masked moved", Ending{})
	got := s.describe(trace)
	if strings.Contains(got, "secret") || strings.Contains(got, "target") || !strings.Contains(got, "read:masked/mounted/x") {
		t.Errorf("got %s, want only the names that the task has given", got)
	}
}

// TestLeakCheck: LeakSanitizer stops all threads with ptrace, and needs their registers to tell a leak from a pointer that is in use.
func TestLeakCheck(t *testing.T) { bothWays(t, testLeakCheck) }

func testLeakCheck(t *testing.T) {
	needs.Programs(t, "gcc")
	const source = `#include <pthread.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <unistd.h>
void *hold(void *p) { for (;;) { access("t.csv", F_OK); usleep(100); *(volatile char *)p = 0; } }
int main(int argc, char **argv) {
	pthread_t thread;
	ptrace(PTRACE_ATTACH, 0, 0, 0); // as the sanitizer of GCC 16 does
	for (int i = 0; i < 4; i++) pthread_create(&thread, 0, hold, malloc(8));
	for (int i = 1; i < argc * argc; i++) *(volatile char *)malloc(8) = 0;
	return access("a", F_OK);
}`
	s := newSlot(t, project+"; gcc -fsanitize=address -xc - -o check <<'END'\n"+source+"\nEND")
	output, r, trace := s.run("for i in {1..10}; do ./check || exit; done; ./check leak 2>&1 | grep -c 'detected memory leaks'", Ending{})
	if !followsLeakChecks && r.AbortCause != "" {
		return
	}
	if output != "1\n<nil>" || trace.Gap != "" || !strings.Contains(s.describe(trace), "probe:a") {
		t.Errorf("got %q, the gap %q and %s, want one report of a leak and a trace", output, trace.Gap, s.describe(trace))
	}
}

// TestDeathOfTracer: without a tracer, each call that the filter traps would fail.
func TestDeathOfTracer(t *testing.T) { bothWays(t, testDeathOfTracer) }

func testDeathOfTracer(t *testing.T) {
	s := newSlot(t, "")
	var err error
	s.do(func() {
		err = s.command(`kill -9 $(awk '/^Tgid/ { print $2 }' /proc/$(awk '/^TracerPid/ { print $2 }' /proc/$$/status)/status)
			while :; do :; done`).Run()
	})
	if _, finishErr := s.thread.Finish(Ending{}); fmt.Sprint(err) != "signal: killed" || finishErr == nil || !s.thread.IsOrphaned() {
		t.Errorf("got %v and %v, want a killed task and an error", err, finishErr)
	}
}

func TestAbort(t *testing.T) { bothWays(t, testAbort) }

func testAbort(t *testing.T) {
	needs.Programs(t, "python3")
	const ptrace = `python3 -ISc 'import ctypes; ctypes.CDLL(None).ptrace(0, 0, 0, 0)'`
	for script, want := range map[string]string{"./setid": "", ptrace: "", "echo >out; ./setid": "", "echo >>log; ./setid": "log",
		"sed -i p item; ./setid": "item", "echo x 1<>db; ./setid": "db", "echo x 1<>new; ./setid": "new", "sed -i p db; ./setid": "db",
		"echo x >db; touch new; exec 3<>item; ./setid": ""} {
		t.Run(script, func(t *testing.T) {
			s := newSlot(t, "cp /bin/true setid; chmod u+s setid; echo >item; echo >db")
			output, r, trace := s.run(script+"; touch after", Ending{Items: []string{"item", "out", "."}})
			_, err := os.Stat(s.dir + "/after")
			if !errors.Is(err, os.ErrNotExist) || !trace.Aborted || r.AbortCause == "" || r.Changed != want {
				t.Errorf("got %+v, %+v and output %q, want a killed task that has changed %q", r, trace, output, want)
			}
		})
	}
}

// TestTransparency: programs compute the same with and without a trace.
func TestTransparency(t *testing.T) { bothWays(t, testTransparency) }

func testTransparency(t *testing.T) {
	const storm = `i=0; while [ $i -lt 20 ]; do i=$((i+1)); sleep 0.01 & for k in 1 2 3 4 5 6 7 8 9 10; do %s; done; done; wait`
	for name, script := range map[string]string{
		"signals during tests": "sh -c '" + fmt.Sprintf(storm, "[ -e a ] || echo missing") + "'",
		"signals during opens": "sh -ec '" + fmt.Sprintf(storm, "read x <a") + "'",
		"signals during globs": "sh -c '" + fmt.Sprintf(storm, "set -- a*; [ $1 = a ] || echo missing") + "'",
		"a handler in Perl": `perl -e '$SIG{CHLD} = sub { 1 }; for (1..20) { fork or exec "sleep", "0.01"; open(F, "<a") or die for 1..20 }
			1 while wait > 0'`,
		"a timer in Python": `python3 -c 'import os, signal as s; s.signal(s.SIGALRM, lambda *a: 0); s.setitimer(s.ITIMER_REAL, .001, .001)
print(sum(os.path.exists("a") for _ in range(3000))); s.setitimer(s.ITIMER_REAL, 0)'`,
		"threads and a pool": `python3 -c 'import concurrent.futures as c, os
for kind in c.ThreadPoolExecutor, c.ProcessPoolExecutor:
  with kind(4) as pool: print(sum(pool.map(os.path.getsize, ["a"] * 200)))'`,
		"exec in a thread": `python3 -c 'import os, threading, time
threading.Thread(target=os.execv, args=("/bin/cat", ["cat", "a"])).start(); time.sleep(60)'`,
		"Go": resolveLinks("/proc/self/exe") + " -test.list TestTransparency",
		"stop and continue": `sleep 60 & kill -STOP $!; until grep -qi '^State:.t' /proc/$!/status; do :; done
			kill -CONT $!; until grep -q '^State:.S' /proc/$!/status; do :; done; kill $!; wait $!; echo $?`,
		"a timeout":            "timeout 0.1 sleep 60; echo $?",
		"a crash":              "ulimit -c 0; kill -SEGV $$",
		"a trap of its own":    "trap 'echo caught' TRAP; kill -TRAP $$",
		"errors":               "cat no l/x/y $(printf %05000d 0) 2>&1 | wc; ln -sf loop loop; cat loop; ./a",
		"process substitution": "cat <(cat a) /dev/stdin <d/x",
	} {
		t.Run(name, func(t *testing.T) {
			s := newSlot(t, project)
			out, err := s.command(script).CombinedOutput()
			if got, _, trace := s.run(script, Ending{}); got != fmt.Sprint(string(out), err) || trace.Gap != "" {
				t.Errorf("got %q and the gap %q, want %q and %v", got, trace.Gap, out, err)
			}
		})
	}
}
