package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/background"
	"github.com/sheaf-run/agent/drivers/internal/residue"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// initProcess is the supervisor, as PID 1 of its container. It has its own thread.
type initProcess struct {
	socket   int
	reader   frameReader
	homes    map[uint32]string // by user
	baseline *residue.Baseline
	signalFD int // readable after a signal, such as SIGCHLD
}

// Main runs the supervisor as PID 1 of a container. Its one argument is the path of the socket. It
// returns when the driver closes the connection, and the container exits with it. It must be started as
// another user than the programs. It rejects to run as any process but 1, since it kills every process that
// it can when a program exits.
func Main(args []string) int {
	if len(args) != 1 || os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, "the supervisor runs only in containers: the containerd driver starts it")
		return 2
	}
	runtime.LockOSThread() // confine changes this thread, which also forks the programs
	s := &initProcess{homes: map[uint32]string{}}
	if err := s.serve(args[0]); err != nil {
		fmt.Fprintln(os.Stderr, "supervisor:", err)
		return 1
	}
	return 0
}

func (s *initProcess) serve(path string) error {
	if err := confine(); err != nil {
		return err
	}
	if err := os.Chdir("/"); err != nil { // its directory may be unmounted later
		return err
	}
	s.baseline = residue.NewBaseline()
	var err error
	if s.signalFD, err = newSignalFD(); err != nil {
		return err
	}
	if s.socket, err = unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
		return fmt.Errorf("create a socket: %w", err)
	}
	if err := unix.Connect(s.socket, &unix.SockaddrUnix{Name: path}); err != nil {
		return fmt.Errorf("connect to the driver: %w", err)
	}
	if err := writeFrame(s.socket, encodeFrame(frameHello, []byte(version))); err != nil {
		return err
	}
	for {
		kind, body, ok, err := s.reader.next()
		switch {
		case err != nil:
			return err
		case !ok:
			err = s.reader.fill(s.socket)
		case kind == frameProgram:
			err = s.run(body)
		case kind == frameSignal: // the program has already exited
		default:
			err = errFrame
		}
		switch {
		case errors.Is(err, io.EOF): // the driver has closed the connection
			return nil
		case err != nil:
			return err
		}
	}
}

// requiredCaps are the capabilities that the supervisor uses.
const requiredCaps = 1<<unix.CAP_KILL | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETUID

// confine drops all privileges that a program must not inherit from the calling thread. The others are lost
// when the forked process becomes the program's user and executes the program, unless that user is root.
func confine() error {
	// A program may become the supervisor's user. It must not trace the supervisor then, nor read its memory.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("hide from tracers: %w", err)
	}
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0); err != nil {
		return fmt.Errorf("clear ambient capabilities: %w", err)
	}
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&head, &data[0]); err != nil {
		return fmt.Errorf("read capabilities: %w", err)
	}
	permitted := data[0].Permitted
	if permitted&^(requiredCaps|1<<unix.CAP_SETPCAP) == 0 { // the programs get no capabilities
		for _, c := range []uintptr{unix.CAP_KILL, unix.CAP_SETGID, unix.CAP_SETUID, unix.CAP_SETPCAP} {
			if err := unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0); err != nil {
				return fmt.Errorf("drop capability %d: %w", c, err)
			}
		}
		permitted = requiredCaps
	}
	data = [2]unix.CapUserData{{Effective: requiredCaps, Permitted: permitted}}
	if err := unix.Capset(&head, &data[0]); err != nil {
		return fmt.Errorf("set capabilities: %w", err)
	}
	return nil
}

// run runs one program until all its processes have exited.
func (s *initProcess) run(body []byte) error {
	var p Program
	files := s.reader.files
	s.reader.files = nil
	if err := json.Unmarshal(body, &p); err != nil || len(files) != 2 || len(p.Args) == 0 {
		return errFrame
	}
	pid, pidfd, err := s.start(&p, files)
	_ = unix.Close(files[0])
	closeStderr := sync.OnceFunc(func() { _ = unix.Close(files[1]) })
	defer closeStderr()
	if !p.AwaitBackground { // otherwise it may get a notice
		closeStderr()
	}
	if err != nil {
		return writeFrame(s.socket, encodeFrame(frameStartFailed, []byte(fmt.Sprintf("exec: %q: %v", p.Args[0], err))))
	}
	if err := writeFrame(s.socket, encodeFrame(frameStarted, nil)); err != nil {
		return err
	}
	f := &processTree{program: pid}
	if err := s.watch(pidfd, f); err != nil {
		return err
	}
	_ = unix.Close(pidfd)
	if p.AwaitBackground {
		waiting := background.Begin(p.BackgroundTimeoutMs, func(line string) { _, _ = unix.Write(files[1], []byte(line)) })
		if err := s.awaitBackground(f, waiting); err != nil {
			return err
		}
		closeStderr()
	}
	end, err := f.drain()
	if err != nil {
		return err
	}
	if end.Left == "" {
		end.Left = s.baseline.Find()
	}
	data, err := json.Marshal(end)
	if err != nil {
		return err
	}
	return writeFrame(s.socket, encodeFrame(frameEnd, data))
}

// newSignalFD returns a descriptor that is readable after a signal. It catches all signals, so that a
// program's signals to the supervisor have no effect.
func newSignalFD() (int, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return -1, fmt.Errorf("create an eventfd: %w", err)
	}
	signals := make(chan os.Signal, 1) // one waiting signal is enough
	signal.Notify(signals)
	go func() {
		for range signals {
			_, _ = unix.Write(fd, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // fails only if it is already readable
		}
	}()
	return fd, nil
}

// watch passes signals on until the program has exited. Meanwhile it reaps the program's orphans: zombies
// count against its limit of processes.
func (s *initProcess) watch(pidfd int, f *processTree) error {
	for {
		fds := []unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}, {Fd: int32(s.socket), Events: unix.POLLIN},
			{Fd: int32(s.signalFD), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, -1); err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		if fds[1].Revents != 0 {
			signals, err := s.readSignals()
			if err != nil {
				return err
			}
			for _, f.signal = range signals {
				_ = unix.PidfdSendSignal(pidfd, f.signal, nil, 0) // an exited program needs none
			}
		}
		if fds[0].Revents != 0 || f.reaped {
			return nil
		}
		if fds[2].Revents != 0 {
			var count [8]byte
			_, _ = unix.Read(s.signalFD, count[:])
			if err := f.reap(); err != nil {
				return err
			}
		}
	}
}

// readSignals reads from the socket once, and returns the signals that the driver has sent.
func (s *initProcess) readSignals() (signals []syscall.Signal, err error) {
	if err := s.reader.fill(s.socket); err != nil {
		return nil, err
	}
	for {
		kind, body, ok, err := s.reader.next()
		if err != nil || !ok {
			return signals, err
		}
		if kind != frameSignal || len(body) != 1 {
			return nil, errFrame
		}
		signals = append(signals, syscall.Signal(body[0]))
	}
}

// processTree is a program with all its descendants. As PID 1 the supervisor is the parent of all orphans, so
// if it has no children, no process is left.
type processTree struct {
	program int
	reaped  bool           // the program has been waited for
	signal  syscall.Signal // the last one from the driver
	end     End
}

// wait waits for one child, with the options of wait4(2). It returns 0 if none has exited.
func (f *processTree) wait(options int) (int, error) {
	for {
		var status unix.WaitStatus
		var usage unix.Rusage
		pid, err := unix.Wait4(-1, &status, options, &usage)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || pid == 0 {
			return 0, err
		}
		f.end.CPU += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
		f.end.MaxRSS = max(f.end.MaxRSS, proctree.ChildPeak(usage.Maxrss))
		if pid == f.program {
			f.end.Status, f.reaped = uint32(status), true
		}
		return pid, nil
	}
}

// reap waits for all exited children.
func (f *processTree) reap() error {
	for {
		pid, err := f.wait(unix.WNOHANG)
		if pid == 0 && (err == nil || errors.Is(err, unix.ECHILD)) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// drain waits for the program, which has ended, and kills and reaps its remaining descendants.
func (f *processTree) drain() (*End, error) {
	for {
		options := 0
		if f.reaped && f.end.Left == "" {
			options = unix.WNOHANG
		}
		pid, err := f.wait(options)
		switch {
		case errors.Is(err, unix.ECHILD):
			if !f.reaped {
				return nil, errors.New("the program is not a child of the supervisor")
			}
			return &f.end, nil
		case err != nil:
			return nil, err
		case pid == 0: // some descendants are still running
			f.end.Left, f.end.Killed = "processes", true
		}
		if f.end.Left != "" {
			_ = unix.Kill(-1, unix.SIGKILL) // repeat it: they may have forked
		}
	}
}

// start forks a program. It searches PATH as a shell does, as the program's user.
func (s *initProcess) start(p *Program, files []int) (pid, pidfd int, err error) {
	null, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, 0, fmt.Errorf("open /dev/null: %w", err)
	}
	defer unix.Close(null)
	pidfd = -1
	attr := &syscall.ProcAttr{
		Dir: p.Dir, Env: s.environment(p), Files: []uintptr{uintptr(null), uintptr(files[0]), uintptr(files[1])},
		Sys: &syscall.SysProcAttr{Setsid: true, PidFD: &pidfd, Credential: &syscall.Credential{Uid: p.UID, Gid: p.GID, Groups: p.Groups}},
	}
	err = errors.New("executable file not found in $PATH")
	for _, path := range Candidates(p.Args[0], attr.Env) {
		var st unix.Stat_t
		if err := unix.Stat(path, &st); path != p.Args[0] && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR)) {
			continue // saves a fork
		}
		var execErr error
		pid, execErr = syscall.ForkExec(path, p.Args, attr)
		switch {
		case execErr == nil && pidfd < 0:
			return 0, 0, errors.New("the kernel does not support pidfds: update it to Linux 5.4 or later")
		case execErr == nil:
			return pid, pidfd, nil
		case path == p.Args[0]:
			return 0, 0, execErr
		case !errors.Is(execErr, syscall.ENOENT) && !errors.Is(execErr, syscall.ENOTDIR):
			err = execErr // such as EACCES: another directory may have it
		}
	}
	return 0, 0, err
}

// environment returns the program's environment. If it has no HOME, that of the image's user is added.
func (s *initProcess) environment(p *Program) []string {
	for _, e := range p.Env {
		if strings.HasPrefix(e, "HOME=") {
			return p.Env
		}
	}
	home, ok := s.homes[p.UID]
	if !ok {
		home = lookupHome(p.UID)
		s.homes[p.UID] = home
	}
	return append(p.Env, "HOME="+home)
}

// lookupHome looks up a user's home in the image; "/" if the image does not have the user.
func lookupHome(uid uint32) string {
	data, err := os.ReadFile("/etc/passwd")
	if err != nil {
		return "/"
	}
	for line := range strings.Lines(string(data)) {
		// name:password:uid:gid:comment:home:shell, see passwd(5)
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) >= 6 && f[2] == fmt.Sprint(uid) && f[5] != "" {
			return f[5]
		}
	}
	return "/"
}
