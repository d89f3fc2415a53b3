package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/sheaf"
)

// TLSConfig configures this agent's certificate and the CAs that it trusts.
type TLSConfig struct {
	CA   string `hcl:"ca,optional"`   // file with the trusted CAs
	Cert string `hcl:"cert,optional"` // file with this agent's certificate
	Key  string `hcl:"key,optional"`  // file with its private key
	// HTTP enables HTTPS for the API; default true.
	HTTP *bool `hcl:"http,optional"`
	// VerifyHTTPSClient requires API clients to present a certificate of the region.
	VerifyHTTPSClient bool `hcl:"verify_https_client,optional"`
}

// GossipConfig configures the gossip pool.
type GossipConfig struct {
	Key     string `hcl:"key,optional" show:"hidden"` // base64 of 16, 24 or 32 bytes
	KeyFile string `hcl:"key_file,optional"`          // file with the same content
}

const (
	// keyReloadInterval is how often the certificate and key files are checked for changes.
	keyReloadInterval = 30 * time.Second
	// expiryWarningWindow is how long before its expiry a certificate causes a warning, at each start and daily.
	expiryWarningWindow = 14 * 24 * time.Hour
	// rejectionLogInterval is the minimum time between two records of rejected connections, so that nobody can flood the log.
	rejectionLogInterval = time.Second
	// maxKeyFile bounds the size of a gossip key's file.
	maxKeyFile = 4 << 10
)

// enabled reports whether RPC uses TLS.
func (t *TLSConfig) enabled() bool { return t != nil && t.CA != "" && t.Cert != "" && t.Key != "" }

// https reports whether the HTTP API uses TLS.
func (t *TLSConfig) https() bool { return t.enabled() && (t.HTTP == nil || *t.HTTP) }

func (t *TLSConfig) check() error {
	if t == nil || t.enabled() {
		return nil
	}
	var missing []string
	for _, f := range []struct{ name, path string }{{"ca", t.CA}, {"cert", t.Cert}, {"key", t.Key}} {
		if f.path == "" {
			missing = append(missing, f.name)
		}
	}
	return sheaf.Invalid.New("the tls block lacks " + strings.Join(missing, ", ")).WithField("tls").
		WithHint("it names three files: ca, cert and key; `agent tls init` and `agent tls cert` make them")
}

// key returns the configured gossip key, or nil.
func (g *GossipConfig) key() ([]byte, error) {
	if g == nil || g.Key == "" && g.KeyFile == "" {
		return nil, nil
	}
	data, field := g.Key, "gossip.key"
	if g.KeyFile != "" {
		if g.Key != "" {
			return nil, sheaf.Invalid.New("the gossip block has both key and key_file").WithField("gossip").WithHint("set only one of them")
		}
		field = "gossip.key_file"
		b, err := readText(g.KeyFile)
		if err != nil {
			return nil, sheaf.Invalid.New("read the gossip key").WithCause(err).WithField(field).
				WithHint("`agent gossip keygen` prints one")
		}
		if len(b) > maxKeyFile {
			return nil, sheaf.TooLarge.New(g.KeyFile+" is too long for a gossip key").WithField(field).WithLimitf("%d bytes", maxKeyFile)
		}
		data = strings.TrimSpace(string(b))
	}
	key, err := gossip.ParseKey(data)
	if err != nil {
		return nil, sheaf.Invalid.New("the gossip key cannot be used").WithCause(err).WithField(field).
			WithHint("`agent gossip keygen` prints one")
	}
	return key, nil
}

// missingProtections lists the protections that the configuration is missing, each with its remedy.
func (c Config) missingProtections() []string {
	var list []string
	if !c.TLS.enabled() {
		role := "-client"
		if c.Server.Enabled {
			role = "-server"
		}
		list = append(list, fmt.Sprintf("tls { ca cert key }: run `agent tls init`, then `agent tls cert %s -region %s -name %s`",
			role, c.Region, c.Name))
	}
	if c.Gossip == nil || c.Gossip.Key == "" && c.Gossip.KeyFile == "" {
		list = append(list, "gossip { key }: run `agent gossip keygen` once, and use the same key on every agent")
	}
	if c.Federation != nil && c.Federation.KeyFile == "" {
		list = append(list, "federation { key_file }: run `agent gossip keygen` once, and use the same key in every region")
	}
	if c.ACL == nil || !c.ACL.Enabled {
		list = append(list, "acl { enabled = true }: then run `agent acl bootstrap` once")
	}
	return list
}

// checkExposure returns an error if others can reach the agent and it is unprotected.
func (c Config) checkExposure() error {
	for _, f := range []struct{ name, address string }{{"bind", c.Bind}, {"advertise", c.Advertise}} {
		if net.ParseIP(f.address) == nil {
			return sheaf.Invalid.Errorf("%q is not an IP address", f.address).WithField(f.name).
				WithHint("for example: 127.0.0.1 or 10.0.0.5")
		}
	}
	if missing := c.missingProtections(); len(missing) > 0 && !c.loopback() && !c.Insecure {
		return sheaf.Invalid.Errorf("%s can be reached by others, but the configuration lacks\n  %s",
			c.Bind, strings.Join(missing, "\n  ")).WithField("bind").
			WithHint("add the missing settings, or bind a loopback address, or use -insecure on a network you trust")
	}
	if net.ParseIP(c.Advertise).IsUnspecified() {
		return sheaf.Invalid.Errorf("others cannot dial %s", c.Advertise).WithField("advertise").
			WithHint("set advertise to this machine's own address")
	}
	return nil
}

func (c Config) loopback() bool {
	return net.ParseIP(c.Bind).IsLoopback() && net.ParseIP(c.Advertise).IsLoopback()
}

// loadKeys reads the agent's TLS keys, nil without TLS, and checks that they belong to this agent.
func loadKeys(c Config) (*pki.Keys, error) {
	if !c.TLS.enabled() {
		return nil, nil
	}
	keys, err := pki.LoadKeys(pki.Files{CA: c.TLS.CA, Cert: c.TLS.Cert, Key: c.TLS.Key})
	if err != nil {
		return nil, err
	}
	id := keys.Identity()
	invalid := func(format string, args ...any) error {
		role := pki.Client
		if c.Server.Enabled {
			role = pki.Server
		}
		return sheaf.Invalid.New(fmt.Sprintf("%s is for %s, but ", c.TLS.Cert, id)+fmt.Sprintf(format, args...)).WithField("tls.cert").
			WithHintf("create one with `agent tls cert -%s -region %s -name %s`", role, c.Region, c.Name)
	}
	switch {
	case id.Region != c.Region:
		return nil, invalid("this agent is in region %q", c.Region)
	case id.Name != c.Name:
		return nil, invalid("this agent is called %q", c.Name)
	case c.Server.Enabled && id.Role != pki.Server:
		return nil, invalid("this agent is a server")
	case id.Role == pki.CLI:
		return nil, invalid("this is an agent")
	}
	return keys, nil
}

// setupTLS loads the TLS keys, or creates those of a private agent. At every start, it logs warnings about missing protection, readable
// keys and expiring certificates.
func (a *Agent) setupTLS() error {
	if a.opts.Dev && !a.opts.Open {
		return a.initPrivateKeys()
	}
	keys, err := loadKeys(a.conf)
	if err != nil {
		return err
	}
	a.keys, a.dialer = keys, wire.Dialer{Keys: keys}
	if a.servesOnlyOwner() {
		a.dialer.Admit = a.checkDialed
	} else if missing := strings.Join(a.conf.missingProtections(), "; "); missing != "" && !a.opts.Dev {
		if a.conf.loopback() {
			a.log.Warn("every user of this machine can run programs through this agent", "missing", missing)
		} else {
			a.log.Warn("INSECURE: others can reach this agent, and `insecure` disables the check for missing protection",
				"bind", a.conf.Bind, "missing", missing)
		}
	}
	if keys != nil {
		if info, err := os.Stat(keys.Files().Key); err == nil && !seal.IsPrivate(info) {
			a.log.Warn("others on this machine can read the private key; run chmod 600", "file", keys.Files().Key,
				"mode", info.Mode().Perm())
		}
		a.warnIfExpiring()
	}
	return nil
}

func (a *Agent) warnIfExpiring() {
	if end := a.keys.Expires(); time.Until(end) < expiryWarningWindow && a.conf.Cluster == nil { // members report failed renewals
		a.log.Warn("the certificate expires soon: replace the file; the agent loads it without a restart", "file", a.keys.Files().Cert,
			"ends", end)
	}
}

// newMux splits an RPC listener by protocol, over TLS unless keys is nil.
func (a *Agent) newMux(l net.Listener, keys *pki.Keys) *wire.Mux {
	if keys == nil {
		if a.servesOnlyOwner() {
			l = ownerListener{l, a.checkOwner}
		}
		return wire.NewMux(l)
	}
	start := time.Now().Add(-rejectionLogInterval)
	var last atomic.Int64 // when the last rejection was logged, since began
	return wire.NewTLSMux(l, keys, func(from net.Addr, err error) {
		now := int64(time.Since(start))
		if before := last.Load(); now-before >= int64(rejectionLogInterval) && last.CompareAndSwap(before, now) {
			a.log.Warn("rejected a connection to the RPC port", "from", from, "error", err)
		}
	})
}

// httpTLSConfig returns the TLS configuration of the HTTP listener, or nil without HTTPS.
func (a *Agent) httpTLSConfig() *tls.Config {
	if !a.conf.TLS.https() {
		return nil
	}
	return wire.AcceptHTTPS(a.keys, a.conf.TLS.VerifyHTTPSClient)
}

// hosts returns the names that the API accepts in the Host header: the DNS names in its certificate.
func (a *Agent) hosts() []string {
	if !a.conf.TLS.https() {
		return nil
	}
	var names []string
	for _, n := range a.keys.Certificate().Leaf.DNSNames {
		names = append(names, strings.ToLower(n))
	}
	return names
}

// Reload reads certificate, key and CAs again. If they are unusable, the old ones stay in use.
func (a *Agent) Reload() error {
	if a.keys == nil {
		return nil
	}
	changed, err := a.keys.Reload()
	if changed {
		a.log.Info("loaded new TLS keys", "identity", a.keys.Identity(), "ends", a.keys.Expires())
	}
	if a.trust == nil {
		return err
	}
	changed, trustErr := a.trust.Reload()
	if changed {
		a.log.Info("loaded new CAs of other regions")
		if a.conf.Cluster != nil { // elsewhere a CA that has gone was probably replaced, and connections outlast that
			a.federation.CloseUntrusted()
		}
	}
	return errors.Join(err, trustErr)
}

// reloadKeysLoop reloads changed keys until ctx is done.
func (a *Agent) reloadKeysLoop(ctx context.Context) error {
	if a.keys == nil {
		return nil
	}
	reload, warn := time.NewTicker(keyReloadInterval), time.NewTicker(24*time.Hour)
	defer reload.Stop()
	defer warn.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-reload.C:
			if err := a.Reload(); err != nil {
				a.log.Error("the new TLS keys are unusable; keeping the old ones", "error", err)
			}
		case <-warn.C:
			a.warnIfExpiring()
		}
	}
}
