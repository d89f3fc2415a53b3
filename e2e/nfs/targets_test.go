//go:build vm

package nfs

import (
	"os/exec"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

func (s *site) daemon(m Machine, uid int, args ...string) *harness.Process {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(s.env[:len(s.env):len(s.env)], "HOME="+s.local)
	m.Enter(cmd, uid)
	p := harness.StartDaemon(s, cmd)
	s.Cleanup(func() { p.Stop() })
	return p
}

// startNode starts a cluster on B, and returns the command that uses it from A.
func (s *site) startNode(uid int) string {
	address, err := harness.Call(s.daemon(B, uid, harness.Binary, "dev", "-open", "-log-level", "info").WaitReady)
	if err != nil {
		s.Fatal(err)
	}
	s.env = append(s.env, "SHEAF_ADDR="+address)
	// The cluster listens only on loopback. The mounts of A keep their own connections.
	Server.Root(s, "mount --bind /machines/%s.net /machines/%s.net", B, A)
	s.Cleanup(func() { Server.Root(s, "umount /machines/%s.net", A) })
	return "agent run -on cluster -shared-fs"
}

// A node reported success for a cut output. Only the machine that has written gets the error.
func TestFullQuotaOnNode(t *testing.T) {
	each(t, versions, func(s *site) { s.checkQuota(s.startNode(sshtest.User)) })
}

// A root agent's "permission denied" gave no reason.
func TestRootSquash(t *testing.T) {
	each(t, versions, func(s *site) {
		s.run(A, "echo one >a; chmod 700 .; exits 3 "+s.startNode(0)+" a -- cat {}", "root_squash")
	})
}

const slurmConfig = `ClusterName=test
SlurmctldHost=alpha
AuthInfo=socket=/tmp/munge
StateSaveLocation=/run/slurmctld
SlurmdSpoolDir=/run/slurmd
ProctrackType=proctrack/linuxproc
MessageTimeout=100
ReturnToService=2
NodeName=beta CPUs=2 RealMemory=2000
PartitionName=all Nodes=ALL Default=YES
`

// A is the login node, and B the compute node.
func TestSlurm(t *testing.T) {
	Server.Root(t, "echo '%s' >/etc/slurm/slurm.conf; munged --force --pid-file /run/munged.pid --socket /tmp/munge", slurmConfig)
	harness.WriteFile(t, "/etc/slurm/cgroup.conf", "CgroupPlugin=cgroup/v1\n") // unused, but v2 does not load without D-Bus
	each(t, versions, func(s *site) {
		s.daemon(A, 0, "slurmctld", "-Dc")
		s.daemon(B, 0, "slurmd", "-Dc")
		const run = `agent run '?' -on slurm -nodes 1 -resume -o out -- 'hostname | cat - {} >{out}'`
		s.run(A, `until [ "$(sinfo -ho %T)" = idle ]; do sleep 1; done; echo one >a; echo two >b`)
		s.run(A, run)
		s.run(B, "echo new >b")
		s.run(A, run, "1 of 2 items done")
		s.want("out/?", "beta one beta new")
		s.run(A, `while [ "$(squeue -h)" ]; do sleep 1; done`)
	})
}

// An ordinary user's image is unpacked into the home by one machine, and used by both.
func TestContainers(t *testing.T) {
	image := containerdtest.DockerArchive(t, containerdtest.Busybox(t))
	each(t, versions, func(s *site) {
		Server.Root(s, "install %s %s/image.tar", image, s.local)
		const run = `agent run '?' -image docker-archive:$LOCAL/image.tar -resume -o out -- busybox cp {} {out}`
		s.run(A, "echo one >a; echo two >b; "+run)
		s.run(B, "echo new >b; "+run, "1 of 2 items done")
		s.want("out/?", "one new")
	})
}

// sheaf.map repeats only the call whose file another machine has edited.
func TestPythonMap(t *testing.T) {
	Server.Root(t, "cp -r /root/sheaf /usr/lib/python3/dist-packages; python3 -m compileall /usr/lib/python3/dist-packages/sheaf")
	each(t, cached, func(s *site) {
		s.run(A, `echo one >a.txt; echo two >b.txt
			echo 'import sheaf; print(*sheaf.map(lambda name: open(name + ".txt").read(3), ["a", "b"], resume="key"))' >map.py
			python3 map.py`, "one two")
		s.run(B, "echo new >b.txt")
		s.run(A, "python3 map.py", "one new", "1 of 2")
	})
}
