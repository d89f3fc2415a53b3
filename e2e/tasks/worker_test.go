package tasks

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// faultyWorker does what the name of its item says. It counts the partitions that it has handled.
const faultyWorker = `
model=$(cat "$SHEAF_INPUT_MODEL/weights") || exit
echo loading
exec 4>"$SHEAF_WORKER_OUT" 3<"$SHEAF_WORKER_IN"
echo '{"ready":1}' >&4
field() { value=${line#*\"$1\":}; value=${value#*\"}; value=${value%%\"*}; }
n=0
while read -r line <&3; do
  field id; id=$value; field out; out=$value; field items; item=$value; name=${item##*/}; n=$((n + 1)); code=0
  [ "$(ls -A "${item%/*}")" = "$name" ] && [ -z "$(ls -A "$out")" ] || echo "$name found files of others"
  mkdir "$out/$name"; cat "$item" >"$out/$name/copy"; chmod 555 "$out/$name"
  case $name in
  *crash) kill -SEGV $$ ;;
  *exit) exit 0 ;;
  *hang) sleep 600 ;;
  *garbage) echo 'Traceback' >&4 ;;
  *id) id=other ;;
  *leak) exec 5>"$out/open" ;;
  *memory) x=$(head -c 500000000 /dev/zero | tr '\0' x) ;;
  *child) head -c 500000000 /dev/zero | tail -n 1 >/dev/null ;;
  *fail) code=7 ;;
  esac
  case $name in *ok | *quit) echo "$name $model $n" ;; esac
  echo "{\"id\":\"$id\",\"exit_code\":$code}" >&4
  case $name in *quit) exit 0 ;; esac
done
`

const workerJob = `
job "worker" {
  input "items" {
    source = "items"
    mount  = "/in"
  }
  input "model" {
    source    = "model"
    mount     = "/model"
    broadcast = true
  }
  split {
    glob = "/*"
    each = true
  }
  parallelism {
    constant = 1
  }
  retry {
    attempts = 1
  }
  failure {
    tolerate = "100%%"
  }
  task "t" {
    driver = %q
    config {
      %s
    }
    file "worker.sh" {}
    worker {
      max_partitions = 3
    }
    resources {
      memory = "48MiB"
    }
  }
  output "out" {
    path = "/out"
  }
}`

// TestWorkerFaults: each fault costs only its partition. All others are committed once, with their own files and logs.
func TestWorkerFaults(t *testing.T) {
	t.Parallel()
	// The items in order, each with the number of partitions that its worker has had then, or with its failure.
	items := [][2]string{
		{"ok", "1"}, {"ok", "2"}, {"ok", "3"}, {"ok", "1"}, {"crash", "139"}, {"ok", "1"}, {"fail", "failed   7"}, {"ok", "3"},
		{"exit", "reason       driver"}, {"garbage", `wrote "Traceback"`}, {"id", "the id of the request"},
		{"leak", `"open" was still open`}, {"quit", "1"}, {"ok", "1"}, {"memory", "reason       memory"}, {"child", "reason       memory"},
		{"ok", "1"},
	}
	shared := &harness.SharedT{T: t}
	a := harness.StartDev(shared)
	const execConfig = "command = \"sh\"\nargs = [\"worker.sh\"]"
	image := fmt.Sprintf("image = %q\nargs = [\"sh\", \"worker.sh\"]",
		"docker-archive:"+jobtest.ImageArchive(t, containerdtest.Busybox(t)))
	for name, config := range map[string]string{"exec": execConfig, "containerd": image, "unprivileged": execConfig} {
		shared.Subtest(name, func(t *testing.T) {
			items, dir, driver := items, harness.TempDir(t), strings.Replace(name, "unprivileged", "exec", 1)
			if name == "unprivileged" { // it has no memory limit
				items = items[:len(items)-3]
			}
			write(t, dir+"/worker.sh", faultyWorker)
			write(t, dir+"/model/weights", "w")
			write(t, dir+"/job.hcl", fmt.Sprintf(workerJob, driver, config))
			wantStdout, wantFiles := "", map[string]string{}
			for i, item := range items {
				file := fmt.Sprintf("%02d-%s", i, item[0])
				write(t, filepath.Join(dir, "items", file), file)
				if len(item[1]) == 1 {
					wantStdout, wantFiles[file] = wantStdout+file+" w "+item[1]+"\n", file
				}
			}
			out := dir + "/result"
			if name == "unprivileged" {
				if _, stderr, err := jobtest.RunUnprivileged(t, dir, "job", "run", "-local", "-o", out, "job.hcl"); err != nil {
					t.Fatalf("got %v, want success\n%s", err, stderr)
				}
			} else {
				a.MustRun("job", "run", "-id", name, "-o", out, dir+"/job.hcl")
				for i, p := range a.Partitions(name) {
					status := a.MustRun("partition", "status", fmt.Sprint(name, "/", i))
					if want := items[i][1]; p.Attempt != 1 || len(want) > 1 && !strings.Contains(status, want) {
						t.Errorf("%s: got\n%s\nwant one attempt, and %q", items[i][0], status, want)
					}
				}
				if name == "exec" {
					a.MustRun("partition", "checkout", name+"/1", dir+"/checkout")
					if got := jobtest.RunCheckout(t, dir+"/checkout"); !strings.Contains(got, "01-ok w 1\n") {
						t.Errorf("got %q from a checkout, want the output of its partition", got)
					}
				}
				if got := a.MustRun("job", "logs", "-stderr", name+"/0"); !strings.HasSuffix(got, "| loading\n") {
					t.Errorf("got %q on the stderr of the first partition, want the output of the start", got)
				}
			}
			if got := read(t, out, "stdout"); got != wantStdout {
				t.Errorf("got stdout\n%swant\n%s", got, wantStdout)
			}
			got := map[string]string{}
			entries, err := os.ReadDir(out + "/outputs/out")
			for _, e := range entries {
				got[e.Name()] = read(t, out, "outputs/out", e.Name(), "copy")
			}
			if err != nil || !maps.Equal(got, wantFiles) {
				t.Errorf("got files %q, %v, want %q", got, err, wantFiles)
			}
		})
	}
}

// identifyingWorker prints what distinguishes its process, and its card, for each partition. With $HANG, its first attempt hangs.
const identifyingWorker = `
name=$(cat /proc/sys/kernel/random/uuid)
echo '{"ready":1}' >"$SHEAF_WORKER_OUT"
while read -r line; do
  case $HANG$line in 1*'"SHEAF_ATTEMPT":"1"'*) sleep 600 ;; esac
  id=${line#*:}
  test -c /dev/card && echo "$name $CARD"
  echo "{\"id\":${id%%,*},\"exit_code\":0}" >"$SHEAF_WORKER_OUT"
done <"$SHEAF_WORKER_IN"
`

// TestWorkersHoldDevices: a worker keeps its devices for a whole run, and the next run gets them with a new one. A worker
// that hangs is replaced.
func TestWorkersHoldDevices(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write(t, dir+"/cdi/example.yaml", fmt.Sprintf(cdiSpec, t.TempDir()))
	write(t, dir+"/worker.sh", identifyingWorker)
	a := jobtest.StartCombined(t, `drivers = ["containerd"]`, fmt.Sprintf("device_dirs = [%q]", dir+"/cdi"))
	image := jobtest.ImageArchive(t, containerdtest.Busybox(t))
	// run returns the distinct lines that the partitions have printed.
	run := func(count int, settings string) []string {
		t.Helper()
		write(t, dir+"/job.hcl", fmt.Sprintf(`
job "cards" {
  count = %d
  retry {
    delay = "1ms"
  }
  task "t" {
    driver = "containerd"
    config {
      image = "docker-archive:%s"
      args  = ["sh", "worker.sh"]
    }
    file "worker.sh" {}
    worker {}
    resources {
      device "example.com/card" {
        count = 2
      }
    }
    %s
  }
}`, count, image, settings))
		out := filepath.Join(t.TempDir(), "out")
		a.MustRun("job", "run", "-o", out, dir+"/job.hcl")
		lines := slices.Collect(strings.Lines(read(t, out, "stdout")))
		if len(lines) != count || len(strings.Fields(lines[0])) != 2 {
			t.Fatalf("got %q, want %d lines with a card", lines, count)
		}
		return slices.Compact(lines)
	}
	first, second := run(20, ""), run(5, "")
	if len(first) != 1 || len(second) != 1 || slices.Equal(first, second) {
		t.Errorf("got workers %q and then %q, want one for each run", first, second)
	}
	if other := run(1, "env = { HANG = \"1\" }\ntimeout = \"2s\""); slices.Equal(other, first) {
		t.Errorf("got worker %q for another task, want a new one", other)
	}
}

// TestIdleWorkerWithOldCode: no run gets the worker of an earlier one, whose program or model may have changed.
func TestIdleWorkerWithOldCode(t *testing.T) {
	t.Parallel()
	a := jobtest.StartCombined(t, jobtest.ExecOnly, `file_root "/" {}`)
	for _, reuse := range []bool{false, true} {
		dir := t.TempDir()
		job := jobspec(t, fmt.Sprintf(`
job "idle" {
  reuse = %t
  input "in" {
    source = "%s/in"
    mount  = "/in"
  }
  split {
    glob = "/*"
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["%[2]s/worker.sh"]
    }
    worker {}
  }
}`, reuse, dir))
		// run expects the version of the code, and the number of requests that the process has had.
		runs := 0
		run := func(want string, flags ...string) {
			t.Helper()
			runs++
			write(t, dir+"/in/item", fmt.Sprint("run ", runs))
			out := filepath.Join(t.TempDir(), "out")
			a.Run(append([]string{"job", "run", "-o", out, job}, flags...)...)
			if got := read(t, out, "stdout"); got != want+"\n" {
				t.Errorf("reuse %t, flags %q: got %q, want %q", reuse, flags, got, want)
			}
		}
		for _, version := range []string{"old", "newer"} {
			write(t, dir+"/worker.sh", `echo '{"ready":1}' >"$SHEAF_WORKER_OUT"
while read -r line; do
  id=${line#*:}; n=$((n + 1)); echo `+version+` $n
  echo "{\"id\":${id%%,*},\"exit_code\":0}" >"$SHEAF_WORKER_OUT"
done <"$SHEAF_WORKER_IN"`)
			run(version + " 1")
			run(version + " 1")
		}
		if reuse {
			run("newer 1", "-rerun")
			for _, item := range []string{"a", "bb", ""} {
				if item != "" {
					write(t, dir+"/in/item", item)
				}
				got := a.Run("run", "-on", "cluster", "-shared-fs", job)
				if got.Stdout != "newer 1\n" || strings.Contains(got.Stderr, "1 reused") != (item == "") {
					t.Errorf("pipeline with item %q: got %+v, want a new worker, or reuse if the item is unchanged", item, got)
				}
			}
		}
	}
}

// TestIdleWorkerWithOldModel: a worker that had cached a file of a whole input served the next run, in which that had changed.
func TestIdleWorkerWithOldModel(t *testing.T) {
	t.Parallel()
	a, dir := jobtest.StartCombined(t, jobtest.ExecOnly, `file_root "/" {}`), t.TempDir()
	write(t, dir+"/worker.sh", `echo '{"ready":1}' >"$SHEAF_WORKER_OUT"
while read -r line; do
  id=${line#*:}; : "${model:=$(cat "$SHEAF_INPUT_MODEL/w")}"; echo $model
  echo "{\"id\":${id%%,*},\"exit_code\":0}" >"$SHEAF_WORKER_OUT"
done <"$SHEAF_WORKER_IN"`)
	job := jobspec(t, fmt.Sprintf(`
job "idle" {
  input "model" {
    source = "%s/model"
    mount  = "/model"
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["%[1]s/worker.sh"]
    }
    worker {}
  }
}`, dir))
	for _, model := range []string{"old", "newer"} {
		write(t, dir+"/model/w", model)
		out := filepath.Join(t.TempDir(), "out")
		a.Run("job", "run", "-o", out, job)
		if got := read(t, out, "stdout"); got != model+"\n" {
			t.Errorf("got %q, want %q", got, model)
		}
	}
}

// TestWorkerLosesItsDriver: its partition runs again without a charge, and no partition counts twice.
func TestWorkerLosesItsDriver(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write(t, dir+"/worker.sh", `echo '{"ready":1}' >"$SHEAF_WORKER_OUT"
while read -r line; do
  id=${line#*:}; id=${id%%,*}
  case $id in *.1.1\") : >`+dir+`/hangs; sleep 600 ;; esac
  echo "$id" | cut -d. -f2
  echo "{\"id\":$id,\"exit_code\":0}" >"$SHEAF_WORKER_OUT"
done <"$SHEAF_WORKER_IN"`)
	a := jobtest.StartCombined(t, jobtest.ExecOnly)
	a.MustRun("job", "run", "-detach", "-id", "lost", jobspec(t, fmt.Sprintf(`
job "lost" {
  count = 4
  retry {
    attempts = 1
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = [%q]
    }
    worker {}
  }
}`, dir+"/worker.sh")))
	harness.WaitFor(t, "a worker hangs", func() bool { _, err := os.Stat(dir + "/hangs"); return err == nil })
	pid := pluginPID(a, "exec")
	if pid == 0 {
		t.Fatal("got no process of the driver, want one")
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	a.WaitRun("lost", "it ends", harness.Finished)
	a.MustRun("job", "results", "lost", "-o", dir+"/out")
	if got := read(t, dir, "out/stdout"); got != "0\n1\n2\n3\n" {
		t.Errorf("got %q, want each partition once", got)
	}
}
