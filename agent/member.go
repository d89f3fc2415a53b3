package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// checkInterval is how often a member looks for a reason to check in, and a server fetches the CAs of the regions.
	checkInterval = 30 * time.Second
	// firstRetryDelay follows a check-in that has failed; it doubles up to checkInterval.
	firstRetryDelay = 250 * time.Millisecond
	// quietRetries are not logged: servers start and elect at their own pace.
	quietRetries = 5
	// sessionGrace is how long a client is without a leader before it asks whether it was removed. An election takes less.
	sessionGrace = 3 * time.Second
	// addressInterval is how often a client checks that it still has the address that it has found.
	addressInterval = 5 * time.Second
)

// Member returns the identity that a configuration with a cluster block gives its machine.
func (c Config) Member() *membership.Member {
	m := &membership.Member{Dir: membership.Dir(c.DataDir), Name: c.Name, Role: sheaf.MemberRole(c.Cluster.Role)}
	if m.Certificate = c.certificateRequest(); c.Cluster.isServer() {
		m.Endpoints = c.Endpoints()
	}
	return m
}

// Renew must precede New. It makes sure that a member has a valid certificate, and waits for the servers if it needs them. It returns
// early if ctx is done.
func Renew(ctx context.Context, conf Config, log *slog.Logger) error {
	if conf.Cluster == nil {
		return nil
	}
	final, err := conf.Finalize()
	if err != nil {
		return err
	}
	m := final.Member()
	if conf.findsAddress() { // nothing else would keep a copy of this machine out
		if err := m.Dir.ClaimHost(); err != nil {
			return err
		}
	}
	for retry := 0; ; retry++ {
		expires, err := m.RenewOwn()
		if err != nil || m.Role == sheaf.MemberServer || time.Until(expires) > min(time.Minute, m.Certificate.Validity/3) {
			return err
		}
		if _, err = m.CheckIn(ctx); err == nil || sheaf.ClassOf(err) != sheaf.Unavailable { // New reports a clock that is wrong
			return err
		}
		log.Warn("waiting for a server to renew the certificate", "expiry", expires, "error", err)
		if wait.Sleep(ctx, wait.Backoff(firstRetryDelay, checkInterval, retry)) != nil {
			return nil
		}
	}
}

// stayMember renews the certificate, and keeps the files that name servers, keys and regions up to date, until ctx is done.
func (a *Agent) stayMember(ctx context.Context) {
	m := a.conf.Member()
	if err := errors.Join(m.Dir.ClaimHost(a.conf.Advertise, a.conf.Bind), a.endStart()); err != nil { // it has bound its address
		a.log.Warn("cannot record the start of this member", "error", err)
	}
	interval := min(checkInterval, m.Certificate.Validity/12)
	var known []string // the servers in gossip at the last check-in
	disconnected := make(chan struct{}, 1)
	if a.server == nil {
		go a.watchSession(ctx, disconnected)
	}
	for failures := 0; ctx.Err() == nil; {
		changed, servers, delay := a.watchMembers(), serverAddresses(a.gossip.Servers()), interval
		if a.server != nil || len(servers) == 0 || !slices.Equal(servers, known) || failures > 0 ||
			membership.IsDue(a.keys.Expires(), time.Now(), m.Certificate.Validity) {
			if err := a.checkIn(ctx, m); err == nil {
				known, failures = servers, 0
			} else if failures++; ctx.Err() == nil {
				delay = wait.Backoff(firstRetryDelay, interval, failures-1)
				if failures > quietRetries {
					a.log.Warn("cannot check in with the servers, which renews certificates", "expiry", a.keys.Expires(), "error", err)
				}
			}
		}
		select {
		case <-ctx.Done():
		case <-disconnected:
			known = nil
		case <-changed:
			_ = wait.Sleep(ctx, wait.Jitter(firstRetryDelay)) // members come in bursts; the loop checks ctx
		case <-time.After(wait.Jitter(delay)):
		}
	}
}

// ErrMoved ends an agent whose machine has got another address. A new agent takes that.
var ErrMoved = errors.New("this machine has another address")

// watchAddress returns ErrMoved once the address that the agent has found is gone, and another one reaches the servers.
func (a *Agent) watchAddress(ctx context.Context) error {
	for wait.Sleep(ctx, addressInterval) == nil {
		if membership.HasAddress(a.conf.Advertise) {
			continue
		}
		if address, err := membership.Dir(a.conf.DataDir).OwnAddress(); err == nil && address != a.conf.Advertise {
			a.log.Warn("restarting: this machine has another address", "address", address, "former", a.conf.Advertise)
			return ErrMoved
		}
	}
	return nil
}

// watchSession notifies disconnected while the client has no session, which is all that a removed client notices.
func (a *Agent) watchSession(ctx context.Context, disconnected chan<- struct{}) {
	for failures := 0; wait.Sleep(ctx, wait.Jitter(wait.Backoff(sessionGrace, checkInterval, failures))) == nil; {
		grace, cancel := context.WithTimeout(ctx, sessionGrace)
		if a.clients[0].AwaitSession(grace) {
			failures = 0
		} else {
			failures++
			wait.Notify(disconnected)
		}
		cancel()
	}
}

// watchMembers returns a channel that is closed when the servers or the regions may have changed.
func (a *Agent) watchMembers() <-chan struct{} {
	if a.server != nil {
		return a.server.Snapshot().WatchMembers()
	}
	return a.gossip.Changed()
}

func serverAddresses(servers []gossip.Member) (addresses []string) {
	for _, s := range servers {
		addresses = append(addresses, s.Address)
	}
	return addresses
}

func (a *Agent) checkIn(ctx context.Context, m *membership.Member) error {
	if _, err := m.RenewOwn(); err != nil {
		return err
	}
	if err := a.Reload(); err != nil { // a server does not wait for the others
		return err
	}
	reply, err := m.CheckIn(ctx, serverAddresses(a.gossip.Servers())...)
	if sheaf.ClassOf(err) == sheaf.Denied { // by a leader with a quorum. A removed server would go on answering that there is none
		a.log.Error("stopping: the servers refuse this machine", "error", err, "remedy", "agent cluster join -again")
		a.leftOnce.Do(func() { close(a.left) })
	}
	if err != nil {
		return err
	}
	if others := slices.DeleteFunc(a.gossip.Servers(), func(s gossip.Member) bool { return s.Name == m.Name }); len(others) == 0 &&
		!(a.server != nil && a.server.IsLeader()) {
		err = a.gossip.ReplaceKeys(reply.Keyring) // it may have missed a rotation; one that gossips takes part in them
	}
	return errors.Join(err, m.FollowAuthority(ctx), a.Reload())
}
