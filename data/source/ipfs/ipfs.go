// Package ipfs reads files by CID from gateways, block by block. It requests only raw blocks (the trustless gateway
// protocol) and verifies each by its CID. A gateway can therefore withhold content but never change it. If a gateway
// fails or sends a corrupt block, the next one is tried.
package ipfs

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/data/source/unixfs"
	"github.com/sheaf-run/agent/sheaf"
)

// Provide is the [source.Provider] of ipfs://. Its settings are the URLs of gateways, a []string.
func Provide(env source.Env) (open source.Opener, roots []sheaf.NodeSource, err error) {
	urls, _ := env.Settings.([]string)
	if len(urls) > 0 {
		roots = []sheaf.NodeSource{{Scheme: "ipfs", Shared: true}}
	}
	open, err = Opener(urls, env.Throttle)
	return open, roots, err
}

// Opener opens ipfs://CID and ipfs://CID/path through gateways, which are tried in turn. throttle may be nil.
func Opener(gatewayURLs []string, throttle *httpio.Throttle) (source.Opener, error) {
	g := &gatewayClient{client: newClient(), throttle: cmp.Or(throttle, &httpio.Throttle{})}
	for _, raw := range gatewayURLs {
		u, err := url.Parse(raw)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" ||
			u.Fragment != "" {
			return nil, sheaf.Invalid.Errorf("gateway %q is not a valid URL", raw).WithField("client.ipfs.gateways").
				WithHint("write https://HOST or http://127.0.0.1:8080")
		}
		u.Path = strings.TrimSuffix(u.Path, "/")
		g.urls = append(g.urls, u)
	}
	return func(rawURL string) (source.Source, error) {
		root, subPath, err := parse(rawURL)
		if err != nil {
			return nil, err
		}
		if len(g.urls) == 0 {
			return nil, sheaf.Denied.New("the configuration of this client names no gateway to IPFS").WithField("source").
				WithHint(`add ipfs { gateways = ["http://127.0.0.1:8080"] } to its client block`)
		}
		return unixfs.New(g, root, subPath)
	}, nil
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
