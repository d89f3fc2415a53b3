// Package ipfs reads files by CID from gateways, block by block. It requests only raw blocks (the trustless gateway
// protocol) and verifies each by its CID. A gateway can therefore withhold content but never change it. If a gateway
// fails or sends a corrupt block, the next one is tried.
package ipfs

import (
	"cmp"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/data/source/unixfs"
	"github.com/sheaf-run/agent/sheaf"
)

// Options are the settings of ipfs:// on a node.
type Options struct {
	Gateways []string // URLs, tried in turn
	// User has a node without Gateways use those of its user. They are looked up for each source, since a daemon may start later.
	User  bool
	Cache source.Cache // nil keeps no blocks
	// Throttle is shared with the node's other sources; nil creates a new one.
	Throttle *httpio.Throttle
}

// Provide is the [source.Provider] of ipfs://. Its settings are [Options].
func Provide(env source.Env) (open source.Opener, roots []sheaf.NodeSource, err error) {
	o, _ := env.Settings.(Options)
	o.Throttle = env.Throttle
	if len(o.Gateways) > 0 || o.User {
		roots = []sheaf.NodeSource{{Scheme: "ipfs", Shared: true}}
	}
	open, err = Opener(o)
	return open, roots, err
}

// Opener opens ipfs://CID and ipfs://CID/path.
func Opener(o Options) (source.Opener, error) {
	configured, err := parseGateways(o.Gateways, "client.ipfs.gateways", "check the gateways in the client's configuration")
	if err != nil {
		return nil, err
	}
	router, throttle := newRouter(o.User), cmp.Or(o.Throttle, &httpio.Throttle{})
	return func(rawURL string) (source.Source, error) {
		root, subPath, err := parse(rawURL)
		if err != nil {
			return nil, err
		}
		gateways := configured
		switch {
		case len(gateways.urls) > 0:
		case o.User:
			if gateways, err = userGateways(); err != nil {
				return nil, err
			}
		default:
			return nil, sheaf.Denied.New("the configuration of this client names no gateway to IPFS").WithField("source").
				WithHint(`add ipfs { gateways = ["http://127.0.0.1:8080"] } to its client block`)
		}
		var blocks unixfs.Blocks = &gatewayClient{gatewayList: gateways, router: router, throttle: throttle}
		if o.Cache != nil {
			blocks = blockCache{origin: blocks, cache: o.Cache}
		}
		return unixfs.New(blocks, root, subPath)
	}, nil
}

// gatewayList has gateways, and the remedy if none of them works.
type gatewayList struct {
	urls      []*url.URL
	hint      string
	preferred *atomic.Uint32 // the gateway that last had a block
}

// parseGateways parses the URLs that are set in field.
func parseGateways(urls []string, field, hint string) (gatewayList, error) {
	list := gatewayList{hint: hint, preferred: new(atomic.Uint32)}
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" ||
			u.Fragment != "" {
			return gatewayList{}, sheaf.Invalid.Errorf("gateway %q is not a valid URL", raw).WithField(field).
				WithHintf("in %s, write https://HOST or http://127.0.0.1:8080", field)
		}
		u.Path = strings.TrimSuffix(u.Path, "/")
		list.urls = append(list.urls, u)
	}
	return list, nil
}

// parse splits a URL. CIDs are case-sensitive, so they cannot be parsed as host names.
func parse(rawURL string) (root cid.Cid, subPath string, err error) {
	rest, ok := strings.CutPrefix(rawURL, "ipfs://")
	raw, escaped, _ := strings.Cut(rest, "/")
	if !ok || strings.ContainsAny(rest, "?#") {
		return cid.Undef, "", source.InvalidURL(rawURL, "is not an ipfs URL",
			"write ipfs://CID or ipfs://CID/path, with ? as %3F and # as %23")
	}
	if root, err = unixfs.Parse(raw); err != nil {
		return cid.Undef, "", err
	}
	if subPath, err = url.PathUnescape(strings.TrimSuffix(escaped, "/")); err != nil {
		return cid.Undef, "", source.InvalidURL(rawURL, "has a malformed %-escape", "write a literal % as %25")
	}
	return root, subPath, nil
}
