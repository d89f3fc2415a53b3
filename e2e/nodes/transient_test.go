package nodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// outputJob returns a job with an output "out" whose task runs a script. blocks are further HCL.
func outputJob(name, blocks, script string) string {
	return fmt.Sprintf(`job %q {
  %s
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", %q]
    }
  }
  output "out" {
    path = "/out"
  }
}`, name, blocks, script)
}

// gatedJob returns a job whose task prints a line and runs until open is called.
func gatedJob(t *testing.T, name string) (hcl string, open func()) {
	gate := filepath.Join(harness.TempDir(t), "gate")
	return outputJob(name, "", "echo waiting; until [ -e "+gate+" ]; do sleep 0.05; done"), func() { write(t, gate, "") }
}

// isWaiting reports whether `job logs` has printed the line of a gatedJob.
func isWaiting(r harness.Result) bool { return strings.HasSuffix(r.Stdout, "waiting\n") }

// startProxy starts an HTTP proxy with a password that connects every CONNECT request to address.
func startProxy(t *testing.T, address string) (url string) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic dXNlcjp3b3Jk" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		to, err := net.Dial("tcp", address)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer to.Close()
		from, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer from.Close()
		fmt.Fprint(from, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { _, _ = io.Copy(to, from); to.Close() }()
		_, _ = io.Copy(from, to)
	}))
	t.Cleanup(proxy.Close)
	return strings.Replace(proxy.URL, "//", "//user:word@", 1)
}

// TestTransientClients: clients without root join a cluster with TLS and ACLs whose only lasting client has no drivers.
func TestTransientClients(t *testing.T) {
	t.Parallel()
	shared := &harness.SharedT{T: t}
	c := harness.StartCluster(shared, harness.ClusterConfig{Servers: 3, Clients: 1, TLS: true, ACL: true, ClientSettings: "drivers = []"})
	cli := c.Clients[0]
	var token string
	harness.WaitFor(t, "the level allows join tokens", func() bool {
		r := cli.Run("pool", "token", "spot")
		token = r.Stdout
		return r.Code == 0
	})
	startGated := func(t *testing.T, run string) (open func()) {
		hcl, open := gatedJob(t, run)
		c.Submit(run, hcl)
		harness.WaitFor(t, "the log of the running task is readable", func() bool {
			return isWaiting(cli.Run("job", "logs", run+"/0"))
		})
		return open
	}
	checkFree := func(t *testing.T, run string) {
		if p := c.Partition(run, 0); p.Failures != 0 || p.State != sheaf.PartitionSucceeded {
			t.Errorf("got %+v, want a success without failures", p)
		}
	}

	shared.Subtest("through a proxy and a follower, with results as inputs", func(t *testing.T) {
		proxy := startProxy(t, c.OtherServers(c.Leader())[0].RPCAddress())
		public := cli.JoinToken("spot", "-server", "sheaf.invalid:7611")
		spawn := func(proxy string) *harness.Transient {
			return harness.SpawnTransient(t, func(cmd *exec.Cmd) {
				cmd.Stdin = strings.NewReader(public)
				cmd.Env = append(cmd.Env, "HTTPS_PROXY="+proxy, "SLURM_CPUS_ON_NODE=1", "SLURM_MEM_PER_CPU=900",
					"SLURM_JOB_END_TIME=9000000000")
			}, "-token-file", "-")
		}
		client := spawn(proxy).WaitReady()
		n := c.Nodes()[client.Name]
		if n.Transient == nil || n.Transient.Pool != "spot" || n.Transient.Until == nil || n.Resources.Memory != 900<<20 ||
			n.Attributes["cpu.cores"] != "1" || n.Address != "" {
			t.Errorf("got node %+v, want one of pool spot with the resources and the end of its allocation", n)
		}
		c.Submit("first", outputJob("first", "count = 4", `seq 100000 > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX`))
		c.WaitSuccess("first")
		if err := client.Stop(); err != nil {
			t.Fatal(err)
		}
		client.WaitExit(0, "leaving")
		client = spawn(proxy).WaitReady()
		c.Submit("second",
			outputJob("second", "input \"in\" {\nsource = \"job://first/out\"\nmount = \"/in\"\n}", `cat $SHEAF_INPUT_IN/* | wc -l`))
		c.WaitSuccess("second")
		if err := client.Stop(); err != nil {
			t.Fatal(err)
		}
		if got := cli.MustRun("job", "logs", "second/0"); !strings.HasSuffix(got, " 400000\n") {
			t.Errorf("got %q, want the number of lines of the first job's result", got)
		}
	})

	shared.Subtest("SIGTERM lets a task finish", func(t *testing.T) {
		client := harness.Join(t, token, "-grace", "10m")
		open := startGated(t, "finishes")
		_ = syscall.Kill(client.PID(), syscall.SIGTERM)
		harness.WaitFor(t, "the node takes no work", func() bool { return c.Nodes()[client.Name].Refuses != "" })
		open()
		client.WaitExit(0, "leaving")
		c.WaitSuccess("finishes")
		if n, ok := c.Nodes()[client.Name]; ok {
			t.Errorf("got node %+v, want it forgotten", n)
		}
	})

	shared.Subtest("SIGTERM for all processes costs no attempt", func(t *testing.T) {
		client := harness.Join(t, token, "-grace", "10m")
		c.Submit("terminated", outputJob("terminated", "", `[ $SHEAF_ATTEMPT != 1 ] || { echo pid=$$; exec sleep 1000; }`))
		var pid int
		harness.WaitFor(t, "the task runs", func() bool {
			_, line, _ := strings.Cut(cli.Run("job", "logs", "terminated/0").Stdout, "pid=")
			_, err := fmt.Sscan(line, &pid)
			return err == nil
		})
		_, _ = syscall.Kill(pid, syscall.SIGTERM), syscall.Kill(client.PID(), syscall.SIGTERM)
		client.WaitExit(0, "leaving")
		client = harness.Join(t, token)
		c.WaitSuccess("terminated")
		checkFree(t, "terminated")
		if err := client.Stop(); err != nil {
			t.Fatal(err)
		}
	})

	// The signals arrive in the order of each supervisor. The task exits with 0 before the last one.
	for run, variable := range map[string]string{"slurm": "SLURM_JOB_ID=1", "systemd": "INVOCATION_ID=1"} {
		shared.Subtest("a task that traps the SIGTERM of "+run+" has not succeeded", func(t *testing.T) {
			client := harness.SpawnTransient(t, func(cmd *exec.Cmd) {
				cmd.Stdin, cmd.Env = strings.NewReader(token), append(cmd.Env, variable)
			}, "-token-file", "-", "-grace", "10m").WaitReady()
			c.Submit(run, outputJob(run, "",
				`[ $SHEAF_ATTEMPT != 1 ] || { trap 'exit 0' TERM; echo pid=$$; while :; do sleep 0.02; done; }`))
			var pid int
			harness.WaitFor(t, "the task runs", func() bool {
				_, line, _ := strings.Cut(cli.Run("job", "logs", run+"/0").Stdout, "pid=")
				_, err := fmt.Sscan(line, &pid)
				return err == nil
			})
			_ = syscall.Kill(client.PID(), map[string]syscall.Signal{"slurm": syscall.SIGCONT, "systemd": syscall.SIGTERM}[run])
			_ = syscall.Kill(pid, syscall.SIGTERM)
			harness.WaitFor(t, "the task has exited", func() bool { return syscall.Kill(pid, 0) != nil })
			c.Partition(run, 0) // a round trip, in which the client would usually report
			threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", client.PID()))
			for _, name := range threads {
				children, _ := os.ReadFile(name) // the thread may have ended
				for child := range strings.FieldsSeq(string(children)) {
					if comm, _ := os.ReadFile("/proc/" + child + "/comm"); string(comm) == "cat\n" {
						_, _ = fmt.Sscan(child, &pid)
						_ = syscall.Kill(pid, syscall.SIGTERM)
					}
				}
			}
			if run == "slurm" {
				_ = syscall.Kill(client.PID(), syscall.SIGTERM)
			}
			client.WaitExit(0, "leaving")
			client = harness.Join(t, token)
			c.WaitSuccess(run)
			if p := c.Partition(run, 0); p.Attempt == 1 || p.Failures != 0 {
				t.Errorf("got %+v, want a second attempt and no failure", p)
			}
			if err := client.Stop(); err != nil {
				t.Fatal(err)
			}
		})
	}

	shared.Subtest("a task outlasts the grace period, a vanished client and a revoked one", func(t *testing.T) {
		client := harness.Join(t, token, "-grace", "0s")
		open := startGated(t, "moves")
		runsOn := func(client *harness.Transient) {
			harness.WaitFor(t, "the task is on "+client.Name, func() bool {
				return c.Partition("moves", 0).Node == c.Nodes()[client.Name].ID
			})
		}
		_ = syscall.Kill(client.PID(), syscall.SIGTERM)
		client.WaitExit(0, "grace period")
		client = harness.Join(t, token)
		runsOn(client)
		client.Kill()
		var own api.NewJoinToken
		cli.RunJSON(&own, "pool", "token", "other", "-json")
		client = harness.Join(t, own.Token)
		runsOn(client)
		cli.MustRun("pool", "revoke", own.ID)
		client.WaitExit(1, "revoked")
		open()
		client = harness.Join(t, token)
		c.WaitSuccess("moves")
		if err := client.Stop(); err != nil {
			t.Fatal(err)
		}
		checkFree(t, "moves")
		var audit string
		for _, s := range c.Servers {
			audit += read(t, s.DataDir, "audit", "audit.log")
		}
		for _, want := range []string{`"result":"done","status":200,"token":"` + own.ID + `","address":"127.0.0.1"`,
			`"result":"refused","status":403,"code":"denied","token":"` + own.ID, `"kind":"join_token","object":"` + own.ID} {
			if !strings.Contains(audit, want) {
				t.Errorf("got audit log\n%s\nwant %s", audit, want)
			}
		}
	})

	shared.Subtest("a client keeps its task when the leader fails", func(t *testing.T) {
		client := harness.Join(t, token)
		open := startGated(t, "stays")
		session := c.Nodes()[client.Name].Session
		c.Leader().Kill()
		harness.WaitFor(t, "the client returns", func() bool { return c.Nodes()[client.Name].Session > session })
		harness.WaitFor(t, "the new leader reads the log", func() bool { return isWaiting(cli.Run("job", "logs", "stays/0")) })
		open()
		c.WaitSuccess("stays")
		checkFree(t, "stays")
	})
}

// TestTransientClientsOfDevAgents: a private dev agent has TLS with keys in memory, and an open one has no TLS.
func TestTransientClientsOfDevAgents(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	for _, flags := range [][]string{nil, {"-open"}} {
		t.Run(fmt.Sprint(flags), func(t *testing.T) {
			t.Parallel()
			dev := harness.StartDev(t, flags...)
			token := dev.JoinToken("lab")
			harness.Join(t, token, "-idle", "1ms").WaitExit(0, "idle")
			mailed := func(cmd *exec.Cmd) { cmd.Stdin = strings.NewReader("\ufeff" + token[:40] + "\r\n" + token[40:]) }
			harness.SpawnTransient(t, mailed, "-token-file", "-", "-until", "300ms").WaitExit(0, "time is up")
			client := harness.Join(t, token, "-server-timeout", "1s")
			placement := fmt.Sprintf("constraint {\nattribute = \"${node.name}\"\nvalue = %q\n}", client.Name)
			dev.MustRun("job", "run", "-id", "user", jobspec(t, outputJob("user", placement, "id -u")))
			if got := dev.MustRun("job", "logs", "user/0"); !strings.HasSuffix(got, "65534\n") {
				t.Errorf("got %q, want the transient client's user", got)
			}
			if flags == nil {
				return
			}
			dev.Stop()
			late := harness.SpawnTransient(t, func(cmd *exec.Cmd) { cmd.Stdin = strings.NewReader(token) }, "-token-file", "-")
			late.WaitExit(1, dev.RPCAddress()+": dial tcp")
			client.WaitExit(1, "no contact with the servers")
		})
	}
}

// TestTransientClientsOfACommand: a temporary agent serves one client over a pipe and one on a port of its own.
func TestTransientClientsOfACommand(t *testing.T) {
	t.Parallel()
	a := startLocalAgent(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	token, err := a.Client.CreateJoinToken(ctx, api.JoinTokenRequest{Pool: "ssh", Servers: []string{l.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 2)
	go func() { served <- a.ServeTransient(ctx, l) }()
	harness.Join(t, token.Token, "-idle", "1ms").WaitExit(0, "idle")

	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.SetNonblock(ends[0], true); err != nil { // so that Close interrupts Read
		t.Fatal(err)
	}
	near, far := os.NewFile(uintptr(ends[0]), "near"), os.NewFile(uintptr(ends[1]), "far")
	fmt.Fprint(far, "Welcome to the cluster!\nquota: 3%")
	go func() { served <- a.ServePipe(ctx, near, token.Token, nil) }()
	client := harness.SpawnTransient(t, func(cmd *exec.Cmd) { cmd.Stdin, cmd.Stdout = far, far }, "-stdio")
	far.Close()
	client.WaitReady()
	cli, result := harness.Command{Env: []string{"SHEAF_ADDR=" + a.Address, "XDG_CONFIG_HOME=" + t.TempDir()}}, t.TempDir()
	cli.MustRun(t, "job", "run", "-o", result, jobspec(t, outputJob("big", "", `head -c 20000000 /dev/urandom > $SHEAF_OUTPUT_OUT/f`)))
	if got := len(read(t, result, "outputs", "out", "f")); got != 20000000 {
		t.Errorf("got %d bytes, want 20000000", got)
	}
	hcl, _ := gatedJob(t, "killed")
	cli.MustRun(t, "job", "run", "-detach", "-id", "killed", jobspec(t, hcl))
	harness.WaitFor(t, "the task's log is readable", func() bool {
		return isWaiting(cli.Run("job", "logs", "killed/0"))
	})
	cancel()
	client.WaitExit(0, "")
	if err := errors.Join(<-served, <-served); err != nil {
		t.Error(err)
	}
}

// startLocalAgent runs a temporary agent without drivers in this process until the test ends.
func startLocalAgent(t *testing.T) *localagent.Agent {
	started, stopped := make(chan *localagent.Agent), make(chan error, 1)
	go func() {
		opts := localagent.Options{Log: t.Output(), NoDrivers: true}
		stopped <- localagent.Run(context.Background(), nil, opts, func(a *localagent.Agent) error {
			started <- a
			<-t.Context().Done()
			return nil
		})
	}()
	select {
	case err := <-stopped:
		t.Fatal(err)
		return nil
	case a := <-started:
		t.Cleanup(func() {
			if err := <-stopped; err != nil {
				t.Error(err)
			}
		})
		return a
	}
}
