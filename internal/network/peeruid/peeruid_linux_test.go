package peeruid

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// otherUID is another user than the one who runs the tests.
const otherUID = 65533

// The environment variables that make the test binary connect to an address and wait for its input to end, or accept
// connections and print their owners.
const (
	dialed   = "PEERUID_DIAL"
	accepted = "PEERUID_ACCEPT"
)

func TestMain(m *testing.M) {
	if os.Getenv(accepted) != "" {
		if err := printOwners(); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if address := os.Getenv(dialed); address != "" {
		c, err := net.Dial("tcp", address)
		if err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		fmt.Println(c.LocalAddr())
		_, _ = os.Stdin.Read(make([]byte, 1))
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// accept lets dial connect to a new listener, and returns the listener's end of the connection.
func accept(t *testing.T, address string, dial func(addr *net.TCPAddr)) net.Conn {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dial(l.Addr().(*net.TCPAddr))
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// dialAs connects as another user, until the test ends.
func dialAs(t *testing.T, uid uint32) func(*net.TCPAddr) {
	return func(addr *net.TCPAddr) {
		t.Helper()
		cmd := exec.Command("/proc/self/exe") // others may lack access to the path of the test binary
		cmd.Env = []string{dialed + "=" + addr.String()}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			in.Close()
			if err := cmd.Wait(); err != nil {
				t.Errorf("connect as user %d: %v", uid, err)
			}
		})
		if output, err := bufio.NewReader(out).ReadString('\n'); err != nil {
			t.Fatalf("connect as user %d: %q, %v", uid, output, err)
		}
	}
}

// direct connects from this process, until the test ends.
func direct(t *testing.T) func(*net.TCPAddr) {
	return func(addr *net.TCPAddr) {
		t.Helper()
		c, err := net.Dial("tcp", addr.String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
	}
}

// mapped connects by IPv4 from an IPv6 socket, as Java does.
func mapped(t *testing.T) func(*net.TCPAddr) {
	return func(addr *net.TCPAddr) {
		t.Helper()
		fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(fd) })
		to := &unix.SockaddrInet6{Port: addr.Port}
		copy(to.Addr[:], addr.IP.To16())
		if err := unix.Connect(fd, to); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLookup(t *testing.T) {
	needs.Root(t) // to connect as another user
	self := os.Getuid()
	for _, c := range []struct {
		name, listen string
		dial         func(*net.TCPAddr)
		want         int
	}{
		{"IPv4", "127.0.0.1:0", direct(t), self},
		{"IPv6", "[::1]:0", direct(t), self},
		{"IPv4 to a listener for both", "[::]:0", func(addr *net.TCPAddr) {
			direct(t)(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: addr.Port})
		}, self},
		{"IPv4 from an IPv6 socket", "127.0.0.1:0", mapped(t), self},
		{"another user", "127.0.0.1:0", dialAs(t, otherUID), otherUID},
		{"another user, IPv6", "[::1]:0", dialAs(t, otherUID), otherUID},
	} {
		conn := accept(t, c.listen, c.dial)
		if uid, err := Lookup(conn); err != nil || uid != c.want {
			t.Errorf("%s: user %d, %v; want %d", c.name, uid, err, c.want)
		}
		local, _ := toAddrPort(conn.LocalAddr())
		peer, _ := toAddrPort(conn.RemoteAddr())
		if s, err := searchProc(addrPair{local: peer, peer: local}); err != nil || int(s.uid) != c.want || s.state != established ||
			s.inode == 0 {
			t.Errorf("%s: /proc has %+v, %v; want user %d", c.name, s, err, c.want)
		}
	}
}

// TestClosed: a closed socket has no owner, although the kernel names root as its user, and a program that listens at
// its port is not its owner.
func TestClosed(t *testing.T) {
	for _, reset := range []bool{false, true} {
		var from *net.TCPAddr
		conn := accept(t, "127.0.0.1:0", func(addr *net.TCPAddr) {
			c, err := net.DialTCP("tcp", &net.TCPAddr{IP: addr.IP}, addr) // a bound port is not shared with other connections
			if err != nil {
				t.Fatal(err)
			}
			from = c.LocalAddr().(*net.TCPAddr)
			if reset {
				if err := c.SetLinger(0); err != nil {
					t.Fatal(err)
				}
			}
			c.Close()
		})
		if reset {
			l, err := net.ListenTCP("tcp", from)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
		}
		if uid, err := Lookup(conn); !errors.Is(err, ErrUnknown) {
			t.Errorf("closed (reset %v): got user %d, %v, want ErrUnknown", reset, uid, err)
		}
		local, _ := toAddrPort(conn.LocalAddr())
		peer, _ := toAddrPort(conn.RemoteAddr())
		if s, err := searchProc(addrPair{local: peer, peer: local}); err == nil && s.inode != 0 {
			t.Errorf("closed (reset %v): got %+v from /proc, want no inode", reset, s)
		}
	}
}

// TestFromAnotherNetwork: the caller is in another network namespace, and this one has no socket for it.
func TestFromAnotherNetwork(t *testing.T) {
	p := addrPair{local: netip.MustParseAddrPort("192.0.2.1:1000"), peer: netip.MustParseAddrPort("127.0.0.1:7610")}
	if s, err := findSocket(p); !errors.Is(err, ErrUnknown) {
		t.Errorf("got %+v, %v, want ErrUnknown", s, err)
	}
}

// printOwners prints the address of a listener, and then the owner of each connection.
func printOwners() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		fmt.Println(Lookup(c))
	}
}

// TestInUserNamespace: in a container with users of its own, a program distinguishes its own root from all users outside, which
// have no ID there.
func TestInUserNamespace(t *testing.T) {
	needs.Root(t)
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = []string{accepted + "=1"}
	only := []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: only, GidMappings: only,
		Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		t.Fatal("got no address from the listener, want one")
	}
	addr, err := net.ResolveTCPAddr("tcp", lines.Text())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, wantMsg string
		dial          func(*net.TCPAddr)
	}{
		{"its root", "0 <nil>", direct(t)},
		{"a user outside", "does not exist in this user namespace", dialAs(t, otherUID)},
	} {
		c.dial(addr)
		if lines.Scan(); !strings.Contains(lines.Text(), c.wantMsg) {
			t.Errorf("%s: %s; want %s", c.name, lines.Text(), c.wantMsg)
		}
	}
}

func BenchmarkLookup(b *testing.B) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	conn, err := l.Accept()
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	for b.Loop() {
		if _, err := Lookup(conn); err != nil {
			b.Fatal(err)
		}
	}
}
