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
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// inside is the supervisor, as process 1 of its container. It has its own thread.
type inside struct {
	socket int
	in     inbox
	homes  map[uint32]string // by user
	traces *traces
	set    string // settings at the start
	woken  int    // readable after a signal, such as SIGCHLD
}

// Main runs the supervisor as process 1 of a container. Its one argument is the path of the socket. It
// returns when the driver closes the connection, and the container ends with it. It must be started as
// another user than the programs. It refuses to run as any process but 1, since it kills every process that
// it can when a program ends.
func Main(args []string) int {
	if len(args) != 1 || os.Getpid() != 1 {
		fmt.Fprintln(os.Stderr, "the supervisor runs only in containers: the containerd driver starts it")
		return 2
	}
	runtime.LockOSThread() // confine changes this thread, which also forks the programs
	s := &inside{homes: map[uint32]string{}}
	if err := s.serve(args[0]); err != nil {
		fmt.Fprintln(os.Stderr, "supervisor:", err)
		return 1
	}
	return 0
}

func (s *inside) serve(path string) error {
	if err := confine(); err != nil {
		return err
	}
	if err := os.Chdir("/"); err != nil { // its directory may be unmounted later
		return err
	}
	var err error
	if s.traces, err = openTraces(); err != nil {
		return err
	}
	if s.set, err = settings(); err != nil {
		return err
	}
	if s.woken, err = wakeBySignals(); err != nil {
		return err
	}
	if s.socket, err = unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
		return fmt.Errorf("make a socket: %w", err)
	}
	if err := unix.Connect(s.socket, &unix.SockaddrUnix{Name: path}); err != nil {
		return fmt.Errorf("connect to the driver: %w", err)
	}
	if err := write(s.socket, frame(frameHello, []byte(version))); err != nil {
		return err
	}
	for {
		kind, body, ok, err := s.in.next()
		switch {
		case err != nil:
			return err
		case !ok:
			err = s.in.fill(s.socket)
		case kind == frameProgram:
			err = s.run(body)
		case kind == frameSignal: // the program has already ended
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

// needed are the capabilities that the supervisor uses.
const needed = 1<<unix.CAP_KILL | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETUID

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
	given := data[0].Permitted
	if given&^(needed|1<<unix.CAP_SETPCAP) == 0 { // the programs get no capabilities
		for _, c := range []uintptr{unix.CAP_KILL, unix.CAP_SETGID, unix.CAP_SETUID, unix.CAP_SETPCAP} {
			if err := unix.Prctl(unix.PR_CAPBSET_DROP, c, 0, 0, 0); err != nil {
				return fmt.Errorf("drop capability %d: %w", c, err)
			}
		}
		given = needed
	}
	data = [2]unix.CapUserData{{Effective: needed, Permitted: given}}
	if err := unix.Capset(&head, &data[0]); err != nil {
		return fmt.Errorf("set capabilities: %w", err)
	}
	return nil
}

// run runs one program until all its processes have ended.
func (s *inside) run(body []byte) error {
	var p Program
	files := s.in.files
	s.in.files = nil
	if err := json.Unmarshal(body, &p); err != nil || len(files) != 2 || len(p.Args) == 0 {
		return errFrame
	}
	pid, pidfd, err := s.start(&p, files)
	for _, fd := range files {
		_ = unix.Close(fd)
	}
	if err != nil {
		return write(s.socket, frame(frameRefused, []byte(fmt.Sprintf("exec: %q: %v", p.Args[0], err))))
	}
	if err := write(s.socket, frame(frameBegan, nil)); err != nil {
		return err
	}
	f := &family{program: pid}
	if err := s.watch(pidfd, f); err != nil {
		return err
	}
	_ = unix.Close(pidfd)
	end, err := f.toEnd()
	if err != nil {
		return err
	}
	if end.Left == "" {
		end.Left = s.traces.found()
	}
	if now, err := settings(); err != nil || now != s.set { // outranks connections, which may be the machine's
		end.Left = "other settings of the supervisor"
	}
	text, err := json.Marshal(end)
	if err != nil {
		return err
	}
	return write(s.socket, frame(frameEnd, text))
}

// wakeBySignals returns a descriptor that is readable after a signal. It catches all signals, so that a
// program's signals to the supervisor have no effect.
func wakeBySignals() (int, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return -1, fmt.Errorf("make an eventfd: %w", err)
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

// watch passes signals on until the program has ended. Meanwhile it reaps the program's orphans: zombies
// count against its limit of processes.
func (s *inside) watch(pidfd int, f *family) error {
	for {
		fds := []unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}, {Fd: int32(s.socket), Events: unix.POLLIN},
			{Fd: int32(s.woken), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, -1); err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		if fds[1].Revents != 0 {
			if err := s.in.fill(s.socket); err != nil {
				return err
			}
			for {
				kind, body, ok, err := s.in.next()
				if err != nil {
					return err
				}
				if !ok {
					break
				}
				if kind != frameSignal || len(body) != 1 {
					return errFrame
				}
				_ = unix.PidfdSendSignal(pidfd, syscall.Signal(body[0]), nil, 0) // an ended program needs none
			}
		}
		if fds[0].Revents != 0 || f.over {
			return nil
		}
		if fds[2].Revents != 0 {
			var count [8]byte
			_, _ = unix.Read(s.woken, count[:])
			if err := f.reap(); err != nil {
				return err
			}
		}
	}
}

// family is a program with all its descendants. As process 1 the supervisor is the parent of all orphans, so
// if it has no children, no process is left.
type family struct {
	program int
	over    bool // the program has been waited for
	end     End
}

// wait waits for one child, with the options of wait4(2). It returns 0 if none has ended.
func (f *family) wait(options int) (int, error) {
	for {
		var status unix.WaitStatus
		var used unix.Rusage
		pid, err := unix.Wait4(-1, &status, options, &used)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || pid == 0 {
			return 0, err
		}
		f.end.CPU += time.Duration(used.Utime.Nano() + used.Stime.Nano())
		f.end.MaxRSS = max(f.end.MaxRSS, used.Maxrss<<10)
		if pid == f.program {
			f.end.Status, f.over = uint32(status), true
		}
		return pid, nil
	}
}

// reap waits for all ended children.
func (f *family) reap() error {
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

// toEnd waits for the program, which has ended, and kills and reaps its remaining descendants.
func (f *family) toEnd() (*End, error) {
	for {
		options := 0
		if f.over && f.end.Left == "" {
			options = unix.WNOHANG
		}
		pid, err := f.wait(options)
		switch {
		case errors.Is(err, unix.ECHILD):
			if !f.over {
				return nil, errors.New("the program is not a child of the supervisor")
			}
			return &f.end, nil
		case err != nil:
			return nil, err
		case pid == 0: // some descendants are still running
			f.end.Left = "processes"
		}
		if f.end.Left != "" {
			_ = unix.Kill(-1, unix.SIGKILL) // repeat it: they may have forked
		}
	}
}

// start forks a program. It searches PATH as a shell does, as the program's user.
func (s *inside) start(p *Program, files []int) (pid, pidfd int, err error) {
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
		var tried error
		pid, tried = syscall.ForkExec(path, p.Args, attr)
		switch {
		case tried == nil && pidfd < 0:
			return 0, 0, errors.New("the kernel does not support pidfds: update it to Linux 5.4 or later")
		case tried == nil:
			return pid, pidfd, nil
		case path == p.Args[0]:
			return 0, 0, tried
		case !errors.Is(tried, syscall.ENOENT) && !errors.Is(tried, syscall.ENOTDIR):
			err = tried // such as EACCES: another directory may have it
		}
	}
	return 0, 0, err
}

// environment returns the program's environment. If it has no HOME, that of the image's user is added.
func (s *inside) environment(p *Program) []string {
	for _, e := range p.Env {
		if strings.HasPrefix(e, "HOME=") {
			return p.Env
		}
	}
	home, ok := s.homes[p.UID]
	if !ok {
		home = homeOf(p.UID)
		s.homes[p.UID] = home
	}
	return append(p.Env, "HOME="+home)
}

// homeOf looks up a user's home in the image; "/" if the image does not have the user.
func homeOf(uid uint32) string {
	text, err := os.ReadFile("/etc/passwd")
	if err != nil {
		return "/"
	}
	for line := range strings.Lines(string(text)) {
		// name:password:uid:gid:comment:home:shell, see passwd(5)
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) >= 6 && f[2] == fmt.Sprint(uid) && f[5] != "" {
			return f[5]
		}
	}
	return "/"
}
