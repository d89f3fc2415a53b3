package federation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// serverInfo is how a server introduces itself to another one.
type serverInfo struct {
	Name          string   `json:"name"` // of its region in the federation
	Region        string   `json:"region"`
	Cluster       string   `json:"cluster,omitempty"`
	Server        string   `json:"server"`
	Address       string   `json:"address"`
	Version       string   `json:"version,omitempty"`
	Leader        bool     `json:"leader,omitempty"`
	Authoritative string   `json:"authoritative"`
	Keys          []string `json:"keys,omitempty"`        // IDs of its gossip keys; the first one encrypts
	Authorities   []string `json:"authorities,omitempty"` // IDs of the CAs that sign its region's certificates
	Refused       string   `json:"refused,omitempty"`     // in a response: why it does not accept the other server
}

// localInfo returns this server's info. The caller must hold f.mu.
func (f *Federation) localInfo() serverInfo {
	c := serverInfo{
		Name: f.conf.Name, Region: f.conf.Region, Cluster: f.conf.Cluster(), Server: f.conf.Server, Address: f.address,
		Version: f.conf.Version,
		Leader:  f.isLeader, Authoritative: f.conf.Authoritative,
	}
	for _, key := range f.conf.Keys {
		c.Keys = append(c.Keys, gossip.KeyID(key))
	}
	if f.conf.Trust != nil {
		c.Authorities = f.conf.Trust.OwnCAIDs()
	}
	return c
}

// accept checks another server's info against its certificate and everything known about the regions. If the info contradicts nothing,
// accept records its region. The caller must hold f.mu.
func (f *Federation) accept(c serverInfo, h pki.Holder) (*region, error) {
	if err := errors.Join(sheaf.CheckName("region", c.Name), sheaf.CheckName("server", c.Server)); err != nil {
		return nil, err
	}
	own, home := f.localInfo(), f.regions[f.conf.Name]
	home.cluster, home.caIDs = own.Cluster, own.Authorities
	if c.Authoritative != own.Authoritative {
		return nil, conflict("set authoritative to the same region everywhere", "region %q has authoritative = %q, and region %q has %q",
			c.Name, c.Authoritative, own.Name, own.Authoritative)
	}
	if !sameKeys(c.Keys, own.Keys) {
		return nil, conflict("use the same key_file in all regions",
			"region %q encrypts the federation's gossip with %s, and region %q with %s", c.Name, keyIDs(c.Keys), own.Name, keyIDs(own.Keys))
	}
	r := f.regions[c.Name]
	if r != nil && r.cluster != "" && c.Cluster != "" && r.cluster != c.Cluster {
		hint := "give one of them another name in its federation block"
		if !r.self && !r.reachable {
			hint += " or, if the first one is gone permanently, run `agent region remove " + c.Name + "` in the other regions"
		}
		return nil, conflict(hint, "two clusters use the federation name %q: it belongs to cluster %s, and server %s is in cluster %s",
			c.Name, r.cluster, c.Server, c.Cluster)
	}
	for _, other := range f.regions {
		if other != r && f.isRenamed(other, c, h) {
			f.log.Info("a region has another name now", "before", other.name, "region", c.Name, "cluster", c.Cluster)
			f.remove(other)
			continue
		}
		if other != r && c.Cluster != "" && other.cluster == c.Cluster {
			return nil, conflict("set the same name on all servers of a cluster", "cluster %s uses two federation names, %q and %q",
				c.Cluster, other.name, c.Name)
		}
		if other != r && f.conf.Trust != nil && other.sharesCA(h) {
			return nil, conflict("create a CA for each region: agent tls init",
				"regions %q and %q share a CA and the region %s in their certificates, so each could enter the other's cluster",
				other.name, c.Name, h.Region)
		}
	}
	if f.conf.Trust != nil {
		if h.Region != c.Region || h.Name != c.Server {
			return nil, conflict("create its own with `agent tls cert`", "server %s of region %s has a certificate for %s",
				c.Server, c.Region, h)
		}
		if r != nil && r.region != "" && !r.ownsCertificate(h) {
			return nil, conflict("create one with the CA of that region",
				"the certificate of server %s, %s, comes from another CA or region than those of the other servers of %q",
				c.Server, h, c.Name)
		}
	}
	if r == nil {
		if len(f.regions) >= maxRegions {
			return nil, sheaf.TooMany.New("there are too many regions").WithLimit(fmt.Sprint(maxRegions))
		}
		r = &region{name: c.Name, servers: map[string]*server{}}
		f.regions[c.Name] = r
	}
	if !r.self {
		r.region, r.lastContact = c.Region, time.Now()
		if c.Cluster != "" {
			r.cluster = c.Cluster
		}
		if f.conf.Trust != nil {
			r.caIDs = append([]string{h.CAID}, c.Authorities[:min(len(c.Authorities), maxCAs)]...)
		}
	}
	return r, nil
}

// isRenamed reports whether c comes from a region that was known by another name: no server uses the old name any
// more.
func (f *Federation) isRenamed(r *region, c serverInfo, h pki.Holder) bool {
	return !r.self && !r.reachable && c.Cluster != "" && r.cluster == c.Cluster && (f.conf.Trust == nil || r.ownsCertificate(h))
}

// maxCAs is how many CAs a region may have: usually one, and two while one is being replaced.
const maxCAs = 8

// sameKeys reports whether each side can decrypt the gossip of the other.
func sameKeys(a, b []string) bool {
	if len(a) == 0 || len(b) == 0 {
		return len(a) == len(b)
	}
	return slices.Contains(a, b[0]) && slices.Contains(b, a[0])
}

// keyIDs returns the IDs of gossip keys for a message.
func keyIDs(ids []string) string {
	if len(ids) == 0 {
		return "no key"
	}
	return "key " + strings.Join(ids, " or ")
}

func conflict(hint, format string, args ...any) error {
	return sheaf.Conflict.Errorf(format, args...).WithField("federation").WithHint(hint)
}

// maxLogged limits the conflicts that are remembered because they were logged. Then they are logged again.
const maxLogged = 256

// recordConflict records a conflict between this server and the one at an address, and logs it unless it is known already. It
// belongs to the region of that name, or to this one if there is none. The caller must hold f.mu.
func (f *Federation) recordConflict(name, address string, err error) {
	r := f.regions[name]
	if r == nil {
		r = f.regions[f.conf.Name]
	}
	if len(f.logged) >= maxLogged {
		clear(f.logged)
	}
	if msg := err.Error(); !f.logged[msg] {
		f.logged[msg] = true
		f.log.Error("two servers cannot be in one federation", "region", name, "error", withHint(err))
	}
	r.conflict, r.conflictTime, r.conflictAddress = err, time.Now(), address
	f.refresh()
}
