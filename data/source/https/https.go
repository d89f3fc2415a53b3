// Package https reads inputs from web servers: a file, the members of an archive, or the files that a list or a table names.
//
// The agent's configuration determines which hosts may be used, and whether they may have private addresses. The package
// resolves a name once and dials the address that it checked. It checks each redirect in the same way. It uses
// a proxy only if told to, keeps no cookies, and never sends one host's credentials to another.
//
// A file is identified by its size and its ETag or, without one, its modification time. Every response must match, so
// a replaced file is detected and never mixed with the old one. Interrupted transfers resume where they stopped.
package https

import (
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// Host configures access to the hosts that match a pattern.
type Host struct {
	Pattern string            // matches names without port, as in path.Match; "*" is every host
	Private bool              // allow loopback and private addresses
	Proxy   bool              // use the proxy of the environment; one at a private address needs Private
	CAs     []byte            // PEM certificates, trusted instead of the system's
	Headers map[string]string // sent with each request, only to these hosts

	Namespaces sheaf.NamespacePatterns // only advertised: the caller selects the hosts of a namespace
}

// Options are shared by all sources of a node.
type Options struct {
	Hosts  []Host // the first matching pattern applies
	Cache  source.Cache
	Limits archive.Limits
	// Throttle is shared with the node's other sources; nil creates a new one.
	Throttle *httpio.Throttle

	connect connectFunc // nil is a net.Dialer
}

// Provide is the [source.Provider] of https://. Its settings are [Options].
func Provide(env source.Env) (source.Opener, []sheaf.NodeSource, error) {
	o, _ := env.Settings.(Options)
	o.Throttle = env.Throttle
	var roots []sheaf.NodeSource
	for _, h := range o.Hosts {
		roots = append(roots, sheaf.NodeSource{Scheme: "https", Root: h.Pattern, Shared: true, Namespaces: h.Namespaces.Join()})
	}
	open, err := Opener(o)
	return open, roots, err
}

// Opener opens https:// URLs. The fragment is not sent to the server; it sets options, joined by "&":
//
//	#unpack        the members of an archive
//	#list          the files of a list: a URL on each line, optionally followed by a path
//	#dir           the files below the URL that a listing names
//	#name=FILE     the file's name; default is the last part of the URL
//	#sha256=HEX    the expected digest, which also becomes the file's identity
//
// Hosts that match no pattern are Denied.
func Opener(o Options) (source.Opener, error) {
	c, err := newClient(o)
	if err != nil {
		return nil, err
	}
	return func(rawURL string) (source.Source, error) {
		r, err := parse(rawURL)
		if err != nil {
			return nil, err
		}
		if _, err := c.findHost(r.url); err != nil {
			return nil, err
		}
		s := &baseSource{client: c, cache: o.Cache, limits: o.Limits, resource: r}
		switch {
		case r.dir:
			return &dirSource{baseSource: s}, nil
		case r.list:
			return &listSource{baseSource: s}, nil
		case r.unpack:
			return &archiveSource{baseSource: s}, nil
		}
		return &fileSource{baseSource: s}, nil
	}, nil
}

// resource is a parsed URL.
type resource struct {
	url               *url.URL // without fragment
	name              string
	digest            string // "sha256:…", or "" if not given
	list, unpack, dir bool
}

// parse splits a URL and its fragment.
func parse(rawURL string) (resource, error) {
	u, err := url.Parse(rawURL)
	switch {
	case err != nil:
		return resource{}, source.InvalidURL(rawURL, "is not a URL", "write a literal % as %25")
	case u.Scheme != "https" || u.Opaque != "":
		return resource{}, source.InvalidURL(rawURL, "is not an https URL", "write https://host/path")
	case u.Hostname() == "":
		return resource{}, source.InvalidURL(rawURL, "names no host", "write https://host/path")
	case u.User != nil:
		return resource{}, source.InvalidURL("https://…@"+u.Host, "contains a user or password",
			"credentials belong in the clients' configuration")
	}
	if err := checkHost(u.Hostname()); err != nil {
		return resource{}, err
	}
	r := resource{name: path.Base(u.Path)}
	options, err := url.ParseQuery(u.EscapedFragment())
	if err != nil {
		return resource{}, source.InvalidURL(rawURL, "has a malformed fragment",
			"after # write unpack, list, name=… or sha256=…, joined by &")
	}
	for key, values := range options {
		v := values[0]
		switch {
		case len(values) > 1:
			return resource{}, source.InvalidURL(rawURL, "sets "+key+" twice", "set it once")
		case key == "list" && v == "":
			r.list = true
		case key == "dir" && v == "":
			r.dir = true
		case key == "unpack" && v == "":
			r.unpack = true
		case key == "name" && v != "":
			r.name = v
		case key == "sha256":
			if !isDigest(v) {
				return resource{}, source.InvalidURL(rawURL, "has a malformed digest", "sha256sum prints it, 64 hexadecimal digits")
			}
			r.digest = "sha256:" + strings.ToLower(v)
		default:
			return resource{}, source.InvalidURL(rawURL, fmt.Sprintf("has the unknown option %q after #", key),
				"after # write unpack, list, name=… or sha256=…, joined by &")
		}
	}
	if r.list && r.unpack {
		return resource{}, source.InvalidURL(rawURL, "cannot be both a list and an archive", "keep one of list and unpack")
	}
	if !r.list && !r.unpack && !r.dir && (strings.Contains(r.name, "/") || source.CheckPath(r.name) != nil) {
		return resource{}, source.InvalidURL(rawURL, "names no file", "add a name: …#name=data.csv")
	}
	u.Fragment, u.RawFragment = "", ""
	r.url = u
	return r, nil
}

func isDigest(s string) bool {
	return len(s) == 64 && strings.Trim(strings.ToLower(s), "0123456789abcdef") == ""
}

// baseSource has the fields and methods that all sources of this package share.
type baseSource struct {
	source.NotLocal
	client   *client
	cache    source.Cache
	limits   archive.Limits
	resource resource
}

// redact returns a URL without parts that may be secret.
func redact(u *url.URL) string {
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}).String()
}

// statusError returns the error for an unexpected response.
func statusError(u *url.URL, resp *http.Response) error {
	e := sheaf.Invalid.Errorf("%s responded with %q", redact(u), resp.Status).WithField("source").WithHint("check the URL")
	switch s := resp.StatusCode; {
	case s == http.StatusNotFound || s == http.StatusGone:
		e.Class = sheaf.NotFound
	case s == http.StatusUnauthorized || s == http.StatusForbidden:
		e.Class, e.Hint = sheaf.Denied, "add the headers that the host requires to its https block in the client's configuration"
	case isRetryableStatus(s):
		e.Class, e.Hint = sheaf.Unavailable, "try again later"
		if after := resp.Header.Get("Retry-After"); after != "" {
			e.Hint = fmt.Sprintf("try again later: it sent Retry-After: %q", after)
		}
	}
	return e
}
