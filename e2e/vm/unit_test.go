//go:build vm

package vm_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// drivers are the built-in drivers that run real programs.
var drivers = []string{"wasm", "exec", "containerd"}

// TestUnit installs the package and starts its unit with limits of its own. Then it runs the main job, breaks limits and
// restarts the agent.
func TestUnit(t *testing.T) {
	n := installAgent(t)
	n.write("/etc/systemd/system/sheaf.service.d/limits.conf", "[Service]\nMemoryMax=1G\nCPUQuota=150%\nSlice=batch.slice\n")
	n.configure()
	for _, step := range []struct {
		name string
		run  func(*node)
	}{
		{"the node offers what the unit may use", offersTheUnitsLimits},
		{"the main job runs with each driver", mainJob},
		{"limits hold with each driver", limitsHold},
		{"unstated memory is shared with each driver", memoryIsShared},
		{"a container lives through a restart and a crash of the agent", containerOutlivesAgent},
	} {
		t.Run(step.name, func(t *testing.T) { step.run(&node{t, n.m}) })
	}
}

// group returns the cgroup of a process.
func (n *node) group(pid string) string {
	n.t.Helper()
	return strings.TrimPrefix(n.sh("cat /proc/%s/cgroup", pid), "0::")
}

func (n *node) mainPID() string {
	n.t.Helper()
	return n.sh("systemctl show -P MainPID sheaf")
}

func offersTheUnitsLimits(n *node) {
	if got, want := n.group(n.mainPID()), "/batch.slice/sheaf.service/sheaf-agent"; got != want {
		n.t.Errorf("the agent's cgroup: got %s, want %s", got, want)
	}
	if got := n.sh(`agent node status $(agent node list -q) | grep cgroup.limits`); !strings.Contains(got, "enforced") {
		n.t.Errorf("got %q, want enforced limits", got)
	}
	var nodes []sheaf.Node
	if err := json.Unmarshal([]byte(n.sh("agent node list -json")), &nodes); err != nil || len(nodes) != 1 {
		n.t.Fatalf("got %d nodes, %v, want 1", len(nodes), err)
	}
	processor, err := strconv.ParseFloat(n.sh("awk '/cpu MHz/ {print $4; exit}' /proc/cpuinfo"), 64)
	if err != nil {
		n.t.Fatal(err)
	}
	machineMHz := int(2 * processor) // the node rounds this sum down first
	if r := nodes[0].Resources; r.Memory > 1<<30 || r.CPU != machineMHz*3/4 {
		n.t.Errorf("got %v of memory and %d MHz, want at most 1 GiB, and 1.5 CPUs of %v MHz", r.Memory, r.CPU, processor)
	}
}

func mainJob(n *node) {
	n.goSource("net", "/srv/source")
	want := n.sh(`cd /srv/source && find . -name '*.go' -type f | wc -l && find . -name '*.go' -type f -print0 | xargs -0 cat | wc -lc`)
	var first string
	for driver, config := range n.copyProgram("e2e/cmd/demo/linecount", drivers...) {
		n.write("/root/main.hcl", fmt.Sprintf(`
job "linecount" {
  input "source" {
    source = "file:///srv/source"
    mount  = "/src"
  }
  split {
    glob       = "/**/*.go"
    batch_size = 100
  }
  task "count" {
    driver = %q
    config {
      %s
    }
  }
  output "counts" {
    path  = "/counts"
    merge = "concat"
  }
}`, driver, config))
		n.sh("agent job run -id main-%[1]s -o /root/result/%[1]s /root/main.hcl", driver)
		table := "/root/result/" + driver + "/outputs/counts/counts.tsv"
		got := n.sh(`awk '{lines += $2; bytes += $4} END {print NR; print lines, bytes}' %s`, table)
		if strings.Join(strings.Fields(got), " ") != strings.Join(strings.Fields(want), " ") {
			n.t.Errorf("%s: got %q files, lines and bytes, want %q", driver, got, want)
		}
		sum := n.sh("sha256sum < %s", table)
		if first == "" {
			first = sum
		}
		if sum != first {
			n.t.Errorf("%s: the table differs from the first driver's", driver)
		}
		n.t.Logf("%s: %d partitions", driver, n.status("main-"+driver).Partitions.Total)
	}
}

// limitsHold runs tasks that take more than they may. There is free memory and swap enough for each of them.
func limitsHold(n *node) {
	configs := n.copyProgram("drivers/drivertest/program", drivers...)
	for _, c := range []struct {
		driver, args, limit, says string
	}{
		{"wasm", `"grow", "200"`, "memory", "over its memory limit"},
		{"exec", `"grow", "200"`, "memory", "over its memory limit"},
		{"containerd", `"grow", "200"`, "memory", "over its memory limit"},
		{"exec", `"fork", "100"`, "pids", "at its limit of 50 processes"},
		{"containerd", `"fork", "100"`, "pids", "at its limit of 50 processes"},
	} {
		id := fmt.Sprintf("%s-over-%s", c.driver, c.limit)
		n.write("/root/limits.hcl", fmt.Sprintf(`
job "limits" {
  task "greedy" {
    driver = %q
    config {
      %s
      args = [%s]
    }
    resources {
      memory = 64
      pids   = 50
    }
  }
  retry {
    attempts = 1
  }
}`, c.driver, configs[c.driver], c.args))
		if out, code := n.try("agent job run -id %s /root/limits.hcl", id); code == 0 {
			n.t.Errorf("%s succeeded\n%s", id, out)
			continue
		}
		if f := n.status(id).Failures; len(f) != 1 || !strings.Contains(f[0].Message, c.says) {
			n.t.Errorf("%s: got failures %+v, want one with %q", id, f, c.says)
		}
	}
}

// memoryIsShared runs tasks that state no memory. Each takes more than its reservation, and together they take more than the unit has.
func memoryIsShared(n *node) {
	pid := n.mainPID()
	for driver, config := range n.copyProgram("drivers/drivertest/program", drivers...) {
		for _, c := range []struct{ name, settings string }{{"alone", "retry { attempts = 1 }"}, {"together", "count = 5"}} {
			n.write("/root/shared.hcl", fmt.Sprintf(`
job "shared" {
  %s
  task "large" {
    driver = %q
    config {
      %s
      args = ["hold", "300", "2"]
    }
  }
}`, c.settings, driver, config))
			id := driver + "-" + c.name
			n.sh("agent job run -id %s /root/shared.hcl", id)
			if f := n.status(id).Failures; len(f) > 0 {
				n.t.Errorf("%s: got failures %+v, want none", id, f)
			}
		}
	}
	if got := n.mainPID(); got != pid {
		n.t.Errorf("got the agent's process %s, want still %s", got, pid)
	}
}

// containerOutlivesAgent runs tasks that wait for a file while the agent is restarted, then killed.
func containerOutlivesAgent(n *node) {
	configs := n.copyProgram("e2e/testdata/gated", "containerd", "exec")
	n.sh("mkdir -p /srv/gate && touch /srv/gate/0")
	start := func(id, driver string) (pid string) {
		n.write("/root/gated.hcl", fmt.Sprintf(`
job "gated" {
  input "in" {
    source = "file:///srv/gate"
    mount  = "/in"
  }
  task "wait" {
    driver = %q
    config {
      %s
    }
    env = {
      FREE = "0"
    }
    resources {
      memory = 64
    }
  }
  output "out" {
    path = "/out"
  }
}`, driver, configs[driver]))
		before := n.sh("pgrep -x gated || true")
		n.sh("agent job run -detach -id %s /root/gated.hcl", id)
		n.waitFor(`[ "$(pgrep -x gated | wc -l)" = %d ]`, len(strings.Fields(before))+1)
		for _, pid = range strings.Fields(n.sh("pgrep -x gated")) {
			if !strings.Contains(before, pid) {
				return pid
			}
		}
		return ""
	}
	container, program := start("container", "containerd"), start("program", "exec")
	if got := n.group(container); !strings.HasPrefix(got, "/batch.slice/sheaf-containers/") {
		n.t.Errorf("the container's cgroup: got %s, want a sibling of the unit", got)
	}
	if got := n.sh("cat /sys/fs/cgroup/batch.slice/sheaf-containers/memory.max"); got != strconv.Itoa(1<<30) {
		n.t.Errorf("memory limit of all containers: got %s, want the unit's 1 GiB", got)
	}
	if got := n.group(program); !strings.HasPrefix(got, "/batch.slice/sheaf.service/sheaf/") {
		n.t.Errorf("the program's cgroup: got %s, want a child of the unit", got)
	}
	for _, end := range []string{"systemctl restart sheaf", "systemctl kill --kill-whom=main --signal=KILL sheaf"} {
		before := n.mainPID()
		n.sh("%s", end)
		n.waitFor(`[ "$(systemctl show -P MainPID sheaf)" != %s ] && systemctl is-active -q sheaf && curl -sf $SHEAF_ADDR/readyz`, before)
		if got := n.sh("pgrep -x gated | grep -x %s || true", container); got == "" {
			n.t.Fatalf("%s killed the container", end)
		}
	}
	n.sh("touch /srv/gate/gate")
	for _, id := range []string{"container", "program"} {
		n.sh("agent job status -watch %s", id)
		s := n.status(id)
		if s.Partitions.Succeeded != 1 {
			n.t.Errorf("%s: got %+v, want one success", id, s.Partitions)
		}
	}
	// Another attempt would have written another number.
	if got := n.sh(
		"agent job results -o /root/result/container container >&2; cat /root/result/container/outputs/out/0"); !strings.HasSuffix(got,
		"0.1") {
		n.t.Errorf("got output %q, want that of the first attempt", got)
	}
}
