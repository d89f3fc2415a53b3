package supervisor

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The supervisor itself is tested inside containers, in drivers/containerd.

func pair(t *testing.T) (int, int) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return fds[0], fds[1]
}

func TestFrames(t *testing.T) {
	a, b := pair(t)
	defer unix.Close(b)
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	long := bytes.Repeat([]byte("x"), 100_000)
	sent := make(chan error, 1)
	go func() {
		err := writeFrame(a, encodeFrame(frameProgram, long), int(null.Fd()), int(null.Fd()))
		for _, c := range encodeFrame(frameSignal, []byte{9}) { // byte by byte, as they may arrive
			err = errors.Join(err, writeFrame(a, []byte{c}))
		}
		sent <- errors.Join(err, unix.Close(a))
	}()
	var in frameReader
	var kinds []byte
	for {
		kind, body, ok, err := in.next()
		if err != nil {
			t.Fatal(err)
		}
		if ok {
			kinds = append(kinds, kind)
			if kind == frameProgram && !bytes.Equal(body, long) {
				t.Errorf("a program of %d bytes, want %d", len(body), len(long))
			}
			continue
		}
		if err := in.fill(b); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
	if string(kinds) != "ps" || len(in.files) != 2 {
		t.Errorf("kinds %q with %d files, want ps with 2", kinds, len(in.files))
	}
	for _, fd := range in.files {
		_ = unix.Close(fd)
	}
}

// TestAcceptNoSupervisor: a supervisor that cannot run is noticed, and not waited for.
func TestAcceptNoSupervisor(t *testing.T) {
	l, err := Listen(filepath.Join(t.TempDir(), "socket"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ended := exec.Command("/bin/true")
	if err := ended.Run(); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Accept(ended.Process.Pid, time.Hour); !errors.Is(err, ErrNoSupervisor) {
		t.Errorf("accept: got %v, want ErrNoSupervisor", err)
	}
}

func TestFrameTooLong(t *testing.T) {
	in := frameReader{buf: []byte{frameProgram, 0xff, 0, 0, 0}}
	if _, _, _, err := in.next(); !errors.Is(err, errFrame) {
		t.Errorf("frame of 4 GB: got %v, want errFrame", err)
	}
}

// TestForeignPeersAreRejected: Accept ignores connections of other processes than the container's PID 1, and reports a
// supervisor of another version.
func TestForeignPeersAreRejected(t *testing.T) {
	path := filepath.Join(t.TempDir(),
		"a-directory-whose-name-makes-the-path-longer-than-a-socket-may-be-"+string(bytes.Repeat([]byte("x"), 60)))
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		pid   int
		hello string
		good  bool
	}{{os.Getpid(), version, true}, {os.Getpid(), "sheaf supervisor 0", false}, {1, version, false}} {
		l, err := Listen(filepath.Join(path, "socket"))
		if err != nil {
			t.Fatal(err)
		}
		dir, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
		if err == nil {
			err = unix.Connect(fd, &unix.SockaddrUnix{Name: filepath.Join("/proc/self/fd", strconv.Itoa(int(dir.Fd())), "socket")})
		}
		if err == nil {
			err = writeFrame(fd, encodeFrame(frameHello, []byte(c.hello)))
		}
		if err != nil {
			t.Fatal(err)
		}
		timeout := time.Minute
		if c.pid == 1 {
			timeout = time.Millisecond // no other process will connect
		}
		conn, err := l.Accept(c.pid, timeout)
		if (err == nil) != c.good {
			t.Errorf("process %d with %q: %v, want good %v", c.pid, c.hello, err, c.good)
		}
		if conn != nil {
			conn.Close()
			conn.Close()
		}
		l.Close()
		_, _ = unix.Close(fd), dir.Close()
		if _, err := os.Lstat(filepath.Join(path, "socket")); err == nil {
			t.Error("the socket still exists, want it removed")
		}
	}
}

// TestMainIsForContainers: outside a container the supervisor must reject to run, since it kills every
// process that it can.
func TestMainIsForContainers(t *testing.T) {
	if code := Main([]string{filepath.Join(t.TempDir(), "socket")}); code != 2 {
		t.Errorf("outside a container: got exit code %d, want 2", code)
	}
}
