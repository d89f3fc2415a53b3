package exec

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

// Isolation is what a driver keeps from its programs. With mounts, the hidden paths are masked in every view (mask.go). Without,
// Landlock denies access to them (landlock.go). Either way a program can still use the sources of its mounts and its working directory.
type Isolation struct {
	Hidden []string `json:"hidden"` // absolute; they need not exist. The first contains the state directory
	Users  bool     `json:"users"`  // every Start names a user
	// SparesAdministrators lifts Landlock for the tasks of administrators, and rejects all others if there is no Landlock.
	SparesAdministrators bool `json:"spares_administrators"`
}

// isolationVariable carries an Isolation to the driver's process.
const isolationVariable = "SHEAF_EXEC_ISOLATION"

// ExposedAttribute lists, in words, what programs can reach although the driver has an [Isolation].
const ExposedAttribute = "driver.exec.exposed"

// Setting returns the variable that [Driver.LoadIsolation] reads.
func (i Isolation) Setting() string {
	data, _ := json.Marshal(i) // strings and a bool
	return isolationVariable + "=" + string(data)
}

// LoadIsolation applies the isolation in this process's environment, if there is one. Call it before the first use.
func (d *Driver) LoadIsolation() error {
	value := os.Getenv(isolationVariable)
	if value == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(value), &d.isolation); err != nil {
		return fmt.Errorf("read %s: %w", isolationVariable, err)
	}
	d.views.isolation = d.isolation
	return nil
}

var errUsersNeedMounts = errors.New("exec.users needs private mounts: run the agent as root with CAP_SYS_ADMIN, on Linux 5.12 or later")

// describeIsolation adds how programs are isolated to a fingerprint.
func (d *Driver) describeIsolation(r *driverpb.FingerprintResponse) {
	var method, exposed string
	switch mounts := d.views.canMount(); {
	case d.isolation.Users && !mounts:
		r.Healthy, r.Reason = false, errUsersNeedMounts.Error()
		return
	case d.isolation.Users:
		method = "users"
	case mounts:
		method, exposed = "mounts", "tasks run as root, and can reach running tasks of other namespaces and the machine's disks"
	case hasLandlock():
		method, exposed = "landlock", "tasks run as the agent's user, and can reach the command lines, temporary files and secret files "+
			"of other namespaces"
	case d.isolation.SparesAdministrators:
		method = sheaf.OnlyAdministrators
	default:
		method, exposed = "none", "tasks can read the data directory and all keys (hiding them needs root, or Landlock of Linux 5.19)"
	}
	r.Attributes[sheaf.ExecIsolationAttribute] = method
	if exposed != "" {
		r.Attributes[ExposedAttribute] = exposed
	}
}

// restrictThread takes from the programs of the calling thread the means to undo their view. The thread keeps its own capabilities.
func (i *Isolation) restrictThread() error {
	if i.Users {
		return errors.Join(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), unix.Setgroups(nil))
	}
	var err error
	for _, c := range []uintptr{unix.CAP_SYS_ADMIN, unix.CAP_SYS_PTRACE, unix.CAP_PERFMON, unix.CAP_DAC_READ_SEARCH} {
		err = errors.Join(err, unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0))
	}
	return err
}

// isolate prepares the slot for an execution of a driver with an isolation. dir is its working directory on the host. It returns that
// directory in the view, and the mounts of the view.
func (t *slot) isolate(start *driverpb.Start, dir string, inPlace bool, mounts []*driverpb.Mount) (string, []*driverpb.Mount, error) {
	isolation := t.session.driver.isolation
	switch {
	case isolation.Users && start.GetUser() == 0:
		return "", nil, errors.New("the execution has no user")
	case isolation.Users && t.hostNS < 0:
		return "", nil, errUsersNeedMounts
	case t.hostNS < 0 && isolation.SparesAdministrators && !hasLandlock() && !start.GetAdministrator():
		return "", nil, errors.New("this node " + sheaf.OnlyAdministratorsReason)
	case t.hostNS < 0:
		return dir, mounts, nil
	}
	if !t.restricted {
		if err := isolation.restrictThread(); err != nil {
			return "", nil, fmt.Errorf("drop privileges: %w", err)
		}
		t.restricted = true
	}
	mounts = slices.Clip(mounts)
	if isolation.Users {
		if err := errors.Join(t.switchUser(start.GetUser()), chownSecrets(mounts, start.GetUser())); err != nil {
			return "", nil, fmt.Errorf("prepare user %d: %w", start.GetUser(), err)
		}
		for _, target := range diskTempDirs {
			if !slices.ContainsFunc(mounts, func(m *driverpb.Mount) bool { return m.GetTarget() == target }) {
				mounts = append(mounts, &driverpb.Mount{Source: t.tmp.path, Target: target})
			}
		}
	}
	if inPlace || slices.ContainsFunc(mounts, func(m *driverpb.Mount) bool {
		return m.GetSource() == m.GetTarget() && sheaf.PathWithin(dir, m.GetTarget())
	}) {
		return dir, mounts, nil
	}
	// The path is the same for all executions, so that they can share templates and views.
	target := t.fixedWorkDir()
	return target, append(mounts, &driverpb.Mount{Source: dir, Target: target}), nil
}

// switchUser replaces all that the slot's programs share, if the last one had another user.
func (t *slot) switchUser(user uint32) error {
	if user == t.user {
		return nil
	}
	t.user, t.tmp.mode, t.tmp.owner, t.work.owner = 0, 0o700, user, user
	if err := errors.Join(t.tmp.recreate(), t.work.recreate(), unix.Unshare(unix.CLONE_NEWIPC)); err != nil {
		return err
	}
	// A new session keyring. This fails only where programs cannot use keyrings either.
	_, _ = unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
	name := "sheaf-" + strconv.FormatUint(uint64(user), 10)
	t.user, t.defaultEnv = user, []string{"PATH=" + localexec.DefaultPath, "HOME=/tmp", "TMPDIR=/tmp", "USER=" + name, "LOGNAME=" + name}
	// Without SHELL, each bash would search for the user in all databases of the system, and then choose this one.
	t.defaultEnv = override(append(t.defaultEnv, "SHELL=/bin/sh"), inheritedEnv())
	return nil
}

// chownSecrets gives the directories of secrets, and their files, to a user.
func chownSecrets(mounts []*driverpb.Mount, user uint32) error {
	for _, m := range mounts {
		if !m.GetSecret() {
			continue
		}
		files, err := os.ReadDir(m.GetSource())
		for _, f := range files {
			err = errors.Join(err, os.Lchown(filepath.Join(m.GetSource(), f.Name()), int(user), int(user)))
		}
		if err := errors.Join(err, os.Lchown(m.GetSource(), int(user), int(user))); err != nil {
			return err
		}
	}
	return nil
}

// asUser calls f with the file permissions of the slot's user, if it has one.
func (t *slot) asUser(f func() error) error {
	if t.user == 0 {
		return f()
	}
	// These calls affect only this thread, and cannot fail with the capabilities that the fork needs.
	_, _ = unix.Setfsgid(int(t.user)), unix.Setfsuid(int(t.user))
	defer func() { _, _ = unix.Setfsuid(0), unix.Setfsgid(0) }()
	return f()
}

// forkIsolated starts the program under the driver's isolation.
func (t *slot) forkIsolated(start *driverpb.Start, c *child, attr *syscall.ProcAttr, cfg *config, defaults []string) error {
	fork := func() error { return c.fork(start, cfg, nil, defaults, attr) }
	if t.user != 0 {
		attr.Sys.Credential = &syscall.Credential{Uid: t.user, Gid: t.user}
		for _, fd := range attr.Files {
			var st unix.Stat_t
			if unix.Fstat(int(fd), &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFIFO { // else it could not open /dev/stdout
				if err := unix.Fchown(int(fd), int(t.user), int(t.user)); err != nil {
					return fmt.Errorf("give a pipe to user %d: %w", t.user, err)
				}
			}
		}
	}
	if !t.usesLandlock(start) {
		return fork()
	}
	allowed := []string{t.tmp.path}
	if !c.inPlace {
		allowed = append(allowed, c.dir)
	}
	for _, m := range start.GetMounts() {
		allowed = append(allowed, m.GetSource())
	}
	rules, err := newRuleset(t.session.driver.isolation.Hidden, allowed)
	if err != nil {
		return fmt.Errorf("create a Landlock ruleset: %w", err)
	}
	defer closeFD(rules.fd)
	if len(c.workDir.Files) > 0 { // a work_dir may be hidden
		if err := rules.do(func() error { return c.workDir.CopyFiles(c.dir) }); err != nil {
			return err
		}
	}
	c.landlock = &rules
	return fork()
}
