package containerd_test

import (
	"os"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
)

// resolveNamesScript prints the address of each name. It needs no right to send a ping.
const resolveNamesScript = `; for n in localhost $(busybox hostname); do busybox ping -c1 -w1 $n 2>&1 | head -n 1 | cut -d : -f 1; done`

// TestEnvironment: programs find localhost, their own host name, their working directory and /dev/stdout, as
// with other tools. They find the same in a separate container and in a pooled one.
func TestEnvironment(t *testing.T) {
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		user, dir, network, script, want string
	}{
		"names": {
			network: "none", script: `echo $HOSTNAME; cat /etc/hostname` + resolveNamesScript,
			want: "sheaf\nsheaf\nPING localhost (127.0.0.1)\nPING sheaf (127.0.0.1)\n",
		},
		"names on the machine's network": {
			network: "host", script: `echo $HOSTNAME; cat /etc/hostname` + resolveNamesScript + ` | cut -d ' ' -f 1,2`,
			want: machine + "\n" + machine + "\nPING localhost\nPING " + machine + "\n",
		},
		"a network of its own": {
			network: "none", script: `cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/net/ipv4/ping_group_range`,
			want: "0\n0\t2147483647\n",
		},
		"directories": {
			dir:    "/tmp/work/a",
			script: `pwd; busybox stat -c %a /tmp; busybox df -k /dev/shm | tail -n 1 | busybox tr -s ' ' | cut -d ' ' -f 2`,
			want:   "/tmp/work/a\n1777\n102400\n",
		},
		"a working directory that is not in the image": {dir: "/srv/none", script: `pwd`, want: "/srv/none\n"},
		"a user": { // whose home is not in the image
			user: "worker", script: `id -u; id -G; echo $HOME; echo out > /dev/stdout; echo x > /tmp/x && cat /tmp/x`,
			want: "1234\n2345 3456 4567\n/tmp\nout\nx\n",
		},
		"a user with a group": {user: "worker:more", script: `id -u; id -G`, want: "1234\n4567\n"},
	} {
		t.Run(name, func(t *testing.T) {
			image := containerdtest.Busybox(t)
			image.User, image.Dir = c.user, c.dir
			image.Passwd = "root:x:0:0::/root:/bin/sh\nworker:x:1234:2345::/home/worker:/bin/sh\n"
			image.Files["etc/group"] = []byte("worker:x:2345:\nextra:x:3456:worker\nmore:x:4567:worker\n")
			n, _ := open(t, containerd.New(), t.TempDir(), "docker-archive:"+containerdtest.DockerArchive(t, image))
			for _, share := range []string{"", "a task"} {
				start := n.sh(c.script)
				start.Share, start.Network, start.MemoryBytes, start.WorkDir = share, c.network, 100<<20, t.TempDir()
				r := n.session.Run(start)
				wantExit(t, r, 0)
				if got := string(r.Stdout); got != c.want {
					t.Errorf("shared %q: got\n%s, want\n%s", share, got, c.want)
				}
			}
		})
	}
}

// TestHostsFileGetsHostname: only the machine's resolver may know the machine's name. Then its hosts file lacks it.
func TestHostsFileGetsHostname(t *testing.T) {
	for hosts, want := range map[string]string{
		"":                                    "10.0.0.5\tc1\n",
		"127.0.0.1 localhost\n":               "127.0.0.1 localhost\n10.0.0.5\tc1\n",
		"127.0.0.1 localhost # c1":            "127.0.0.1 localhost # c1\n10.0.0.5\tc1\n",
		"c1 c2\n":                             "c1 c2\n10.0.0.5\tc1\n",
		"127.0.1.1\tc1.example.org C1 # me\n": "127.0.1.1\tc1.example.org C1 # me\n",
	} {
		got, unchanged := containerd.WithHost([]byte(hosts), "c1", "10.0.0.5")
		if string(got) != want || unchanged != (hosts == want) {
			t.Errorf("%q: %q, same %v; want %q", hosts, got, unchanged, want)
		}
	}
}

// TestPooledSymlinkedResolvConf: a pooled container starts even if a link in the image places a name file in /run, as
// images made from a machine's files do.
func TestPooledSymlinkedResolvConf(t *testing.T) {
	image := containerdtest.Busybox(t)
	image.Links["etc/resolv.conf"] = "../run/systemd/resolve/stub-resolv.conf"
	n, _ := open(t, containerd.New(), t.TempDir(), "docker-archive:"+containerdtest.DockerArchive(t, image))
	wantExit(t, n.session.Run(n.pooled("ls -A /run")), 0)
}
