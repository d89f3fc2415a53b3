package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"runtime"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/internal/network/peeruid"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// servesOnlyOwner reports whether nothing but the kernel can tell the agent's callers apart. Only Linux does.
func (a *Agent) servesOnlyOwner() bool {
	if a.opts.Dev {
		return !a.opts.Open
	}
	return runtime.GOOS == "linux" && a.conf.loopback() && !a.conf.Insecure && (a.conf.ACL == nil || !a.conf.ACL.Enabled)
}

// checkOwner rejects connections of other users than this process's own and root.
func (a *Agent) checkOwner(c net.Conn) error {
	uid, err := peeruid.Lookup(c)
	if err == nil && (uid == 0 || uid == os.Geteuid()) {
		return nil
	}
	owners, remedy := "root", "set acl { enabled = true } (with tokens) or insecure = true (everyone) in its configuration"
	if self := os.Geteuid(); self != 0 {
		owners = userName(self) + " and root"
	}
	if a.opts.Dev {
		remedy = "start it with -acl (with tokens) or -open (everyone)"
	}
	if err != nil {
		return sheaf.Denied.Errorf("this agent answers only %s, and cannot tell who sent the request", owners).WithCause(err).
			WithHint("send it directly from this machine, not from a container or another machine; or " + remedy)
	}
	return sheaf.Denied.Errorf("this agent answers only %s, not %s", owners, userName(uid)).
		WithHint("start your own with `agent dev`, or use sudo; to let others use this one, " + remedy)
}

// acceptTimeout is how long an agent that was dialed may take to accept. Until then the connection has no owner.
const acceptTimeout = 5 * time.Second

// checkDialed is like checkOwner for a connection that this agent has opened. Gossip could lead it to the agent of another user.
func (a *Agent) checkDialed(ctx context.Context, c net.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, acceptTimeout)
	defer cancel()
	for retry := 0; ; retry++ {
		err := a.checkOwner(c)
		if !errors.Is(err, peeruid.ErrUnknown) || wait.Sleep(ctx, wait.Backoff(100*time.Microsecond, acceptTimeout/50, retry)) != nil {
			return err
		}
	}
}

// ownerListener drops the connections of other users.
type ownerListener struct {
	net.Listener
	check func(net.Conn) error
}

func (l ownerListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.check(c) == nil {
			return c, err
		}
		_ = c.Close()
	}
}

// userName returns a user's name, or the ID if the user has none.
func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return fmt.Sprintf("user %d", uid)
}
