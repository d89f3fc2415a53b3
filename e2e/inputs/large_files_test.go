package inputs

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// largeContent is just large enough to be mounted.
var (
	largeContent = strings.Repeat("0123456789abcde\n", 8<<20/16)
	largeSum     = fmt.Sprintf("%x", sha256.Sum256([]byte(largeContent)))
)

// largeProject is a user's directory with the large files in/a and ref/genome.
type largeProject struct {
	harness.User
	t   *testing.T
	dir string
}

func eachLargeProject(t *testing.T, test func(*testing.T, largeProject)) {
	t.Parallel()
	harness.EachUser(t, func(t *testing.T, u harness.User) {
		p := largeProject{u, t, u.TempDir(t)}
		probe := exec.Command("unshare", "-Urm", "true")
		if u.RunAs(probe); !u.IsRoot && probe.Run() != nil {
			t.Skip("this machine forbids user namespaces")
		}
		write(t, p.dir+"/in/a", largeContent)
		write(t, p.dir+"/ref/genome", largeContent)
		if exec.Command("cp", "--reflink=always", p.dir+"/in/a", t.TempDir()).Run() == nil {
			t.Skip("this file system shares the blocks of copies")
		}
		u.Own(t, p.dir)
		test(t, p)
	})
}

// run runs a script for each file of in, and returns the tasks' stdout and the command's messages. In the script, $f is the file, $ref the
// broadcast one, and $project the directory. `origin FILE ORIGINAL` prints whether the task has the original or a copy.
func (p largeProject) run(attempts int, script string) (stdout, messages string, err error) {
	p.t.Helper()
	write(p.t, p.dir+"/job.hcl", fmt.Sprintf(`job "large" {
		reuse = true
		input "in" { source = "in" }
		input "ref" {
			source    = "ref"
			broadcast = true
		}
		split { glob = "*" }
		parallelism { constant = 1 }
		retry {
			attempts = %d
			delay    = "1ms"
		}
		output "out" {}
		shell = <<-END
			f=${item.path} ref=ref/genome project=%s
			origin() { [ $(stat -Lc %%d:%%i $1) = $2 ] && echo original || echo copy; }
			%s
		END
	}`, attempts, p.dir, script))
	cmd := exec.CommandContext(p.t.Context(), harness.Binary, "job", "run", "-local", "job.hcl", "-o", "result")
	cmd.Dir, cmd.Env = p.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + p.dir}
	p.RunAs(cmd)
	out, err := cmd.CombinedOutput()
	logs, _ := os.ReadFile(p.dir + "/result/stdout") // a failed run may have none
	return string(logs), string(out), err
}

func (p largeProject) want(attempts int, script, want string) (messages string) {
	p.t.Helper()
	got, messages, err := p.run(attempts, script)
	if err != nil || got != want {
		p.t.Fatalf("got %q, %v, want %q\n%s", got, err, want, messages)
	}
	return messages
}

func (p largeProject) stat(name string) (st unix.Stat_t) {
	if err := unix.Stat(filepath.Join(p.dir, name), &st); err != nil {
		p.t.Fatal(err)
	}
	return st
}

// id returns the second argument of origin.
func (p largeProject) id(name string) string {
	return fmt.Sprint(p.stat(name).Dev, ":", p.stat(name).Ino)
}

func TestLargeFilesAreMounted(t *testing.T) {
	eachLargeProject(t, func(t *testing.T, p largeProject) {
		before := [...]unix.Timespec{p.stat("in/a").Ctim, p.stat("ref/genome").Ctim}
		script := fmt.Sprintf(`origin $f %s; origin $ref %s
			for file in $f $ref; do
				for change in "tee -a $file" "truncate -s 1 $file" "chmod 600 $file" "rm -f $file" "mv $file $file.2" "ln $file out/"; do
					if $change <<< x > /dev/null; then echo "could $change"; fi
				done
				if perl -e 'exit !rename $ARGV[0], "out/moved"' $(dirname $(realpath $file)); then echo "could move the input of $file"; fi
				sha256sum < $file
			done`, p.id("in/a"), p.id("ref/genome"))
		want := "original\noriginal\n" + strings.Repeat(largeSum+"  -\n", 2)
		if !p.IsRoot {
			script += "\n" + `grep -cE '^Cap(Inh|Prm|Eff|Amb):\s0+$' /proc/self/status; env | grep LOADER || true`
			want += "4\n"
		}
		p.want(1, script, want)
		if after := [...]unix.Timespec{p.stat("in/a").Ctim, p.stat("ref/genome").Ctim}; after != before {
			t.Errorf("got the change times %v, want %v: the next run would read the files again", after, before)
		}
	})
}

// TestRetryOfLargeFiles: a task may have failed because of the mounts.
func TestRetryOfLargeFiles(t *testing.T) {
	eachLargeProject(t, func(t *testing.T, p largeProject) {
		script := fmt.Sprintf(`[ $SHEAF_ATTEMPT = 2 ]; origin $f %s; origin $ref %s; sha256sum < $ref`, p.id("in/a"), p.id("ref/genome"))
		if p.IsRoot { // it gets a link or a copy, as the file system allows
			script = `[ $SHEAF_ATTEMPT = 2 ]; grep -c "/$(basename $f) " /proc/self/mountinfo || true; sha256sum < $f`
			p.want(2, script, "0\n"+largeSum+"  -\n")
			return
		}
		p.want(2, "echo more >> $f; "+script+"; tail -n 1 $f | tee out/last", "copy\ncopy\n"+largeSum+"  -\nmore\n")
		if read(t, p.dir, "in/a") != largeContent {
			t.Error("got a changed original, want only the copy changed")
		}
	})
}

// TestLargeFileOfOtherGroup: in its user namespace, a task cannot give files the user's other groups. Only that repeats it unasked.
func TestLargeFileOfOtherGroup(t *testing.T) {
	needs.Root(t)
	eachLargeProject(t, func(t *testing.T, p largeProject) {
		if p.IsRoot {
			return
		}
		const lab, hint = 4242, "a second attempt would get copies"
		for _, c := range []struct {
			name, retry, step, debug string
			group                    int
			starts, code             int
			hasHint                  bool
		}{
			{name: "needs the group", step: fmt.Sprint("chgrp ", lab, " out/a"), group: lab, starts: 2},
			{name: "always fails", step: "false", group: lab, starts: 2, code: 3},
			{name: "states attempts", retry: "retry { attempts = 1 }", step: "false", group: lab, starts: 1, code: 3, hasHint: true},
			{name: "own group", step: "false", group: int(p.stat("in").Gid), starts: 1, code: 3, hasHint: true},
			{name: "succeeds", debug: "tlsrsakex=1", step: "[ $GODEBUG = tlsrsakex=1 ]", group: lab, starts: 1}, // fatal for a loader
		} {
			if err := os.Chown(p.dir+"/in/a", -1, c.group); err != nil {
				t.Fatal(err)
			}
			log := p.TempDir(t) + "/starts"
			write(t, p.dir+"/job.hcl", fmt.Sprintf(`job "large" {
				input "in" { source = "in" }
				env = { GODEBUG = "%s" }
				shell = "echo >> %s; touch out/a; %s"
				output "out" {}
				%s
			}`, c.debug, log, c.step, c.retry))
			cmd := exec.CommandContext(t.Context(), harness.Binary, "run", "job.hcl", "-o", p.TempDir(t)+"/result")
			cmd.Dir, cmd.Env = p.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + p.TempDir(t)}
			p.RunAs(cmd)
			cmd.SysProcAttr.Credential.Groups = []uint32{lab}
			out, _ := cmd.CombinedOutput() // see its exit code
			starts, _ := os.ReadFile(log)  // missing if there were none
			code := cmd.ProcessState.ExitCode()
			if code != c.code || len(starts) != c.starts || strings.Contains(string(out), hint) != c.hasHint {
				t.Errorf("%s: got exit code %d and %d starts, want %d and %d, and a hint: %t\n%s",
					c.name, code, len(starts), c.code, c.starts, c.hasHint, out)
			}
		}
	})
}

func TestLargeFileChangesDuringTask(t *testing.T) {
	eachLargeProject(t, func(t *testing.T, p largeProject) {
		for _, c := range []struct{ name, edit string }{
			{"/in/a", "echo x | dd of=$project/in/a conv=notrunc"},
			{"/ref/genome", "echo x >> $project/ref/genome"},
			{"/in/a", "cp $project/in/a $project/new; mv $project/new $project/in/a"},
		} {
			_, messages, err := p.run(1, c.edit)
			if err == nil || !strings.Contains(messages, c.name+`"`) || !strings.Contains(messages, "changed since the split") {
				t.Errorf("%s: got %v, want a failure that names the file\n%s", c.edit, err, messages)
			}
		}
	})
}

// TestReuseWithLargeFiles: what the task reads counts, and what mounts its files does not. Otherwise one edit would repeat all partitions.
func TestReuseWithLargeFiles(t *testing.T) {
	eachLargeProject(t, func(t *testing.T, p largeProject) {
		write(t, p.dir+"/in/b", largeContent)
		write(t, p.dir+"/a.conf", "one\n")
		write(t, p.dir+"/b.conf", "two\n")
		check := func(stdout, summary string) {
			t.Helper()
			if messages := p.want(1, `head -c 1 $f; cat $project/${item.name}.conf`, stdout); !strings.Contains(messages, summary) {
				t.Fatalf("got %s, want %q", messages, summary)
			}
		}
		check("0one\n0two\n", "2 succeeded")
		write(t, p.dir+"/unread.conf", "")
		check("0one\n0two\n", "2 reused")
		write(t, p.dir+"/a.conf", "new\n")
		check("0new\n0two\n", `a.conf" changed`)
		before := p.stat("in/b")
		write(t, p.dir+"/in/b", "X"+largeContent[1:])
		if err := unix.UtimesNano(p.dir+"/in/b", []unix.Timespec{before.Atim, before.Mtim}); err != nil {
			t.Fatal(err)
		}
		check("0new\nXtwo\n", "1 succeeded, 1 reused")
	})
}
