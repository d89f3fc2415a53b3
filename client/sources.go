package client

import (
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/data/source/car"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/data/source/https"
	"github.com/sheaf-run/agent/data/source/ipfs"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// sources configures the sources that jobs may read on this node. Data from other machines goes through the
// cache. results opens the results of other runs. hosts records hosts that ask for fewer requests.
func (c *Client) sources(results *results.Reader, hosts *httpio.Throttle) (source.Config, *cache.Cache, error) {
	s := source.Config{StagingDir: c.dir}
	for _, r := range c.cfg.FileRoots {
		s.Files = append(s.Files, source.Root{Path: r.Path, Shared: r.Shared})
	}
	kept, err := cache.Open(filepath.Join(c.dir, "cache"), c.cfg.CacheBytes)
	if err != nil {
		return s, nil, err
	}
	web, err := https.Opener(https.Options{Hosts: c.cfg.Web, Keep: kept,
		Limits: archive.Limits{Bytes: c.cfg.CacheBytes, Dir: filepath.Join(c.dir, "cache")}, Throttle: hosts})
	if err != nil {
		return s, nil, err
	}
	gateways, err := ipfs.Opener(c.cfg.Gateways, hosts)
	if err != nil {
		return s, nil, err
	}
	s.Others = map[string]source.Opener{
		"s3":    cached(kept, s3.Opener(c.buckets(hosts))),
		"https": cached(kept, web),
		"ipfs":  cached(kept, gateways),
		"car":   cached(kept, car.Opener(s.Files)),
		"job":   cached(kept, results.Open),
	}
	results.Cache = kept
	return s, kept, nil
}

// buckets returns the configured buckets. They record in hosts the services that ask for fewer requests.
func (c *Client) buckets(hosts *httpio.Throttle) []s3.Bucket {
	all := slices.Clone(c.cfg.Buckets)
	for i := range all {
		all[i].Throttle = hosts
	}
	return all
}

// places configures where this node may publish results.
func (c *Client) places(hosts *httpio.Throttle) publish.Config {
	p := publish.Config{Buckets: c.buckets(hosts)}
	for _, r := range c.cfg.FileRoots {
		if r.Writable {
			p.Dirs = append(p.Dirs, r.Path)
		}
	}
	return p
}

// cached opens sources whose files go through a cache.
func cached(c *cache.Cache, open source.Opener) source.Opener {
	return func(rawURL string) (source.Source, error) {
		s, err := open(rawURL)
		if err != nil {
			return nil, err
		}
		return &cache.Source{Source: s, URL: rawURL, Cache: c}, nil
	}
}

// readable describes the node's sources to the servers.
func (c Config) readable() []sheaf.NodeSource {
	var all []sheaf.NodeSource
	for _, r := range c.FileRoots {
		all = append(all, sheaf.NodeSource{Scheme: "file", Root: r.Path, Shared: r.Shared, Writable: r.Writable})
		if r.Writable {
			all = append(all, sheaf.NodeSource{Scheme: "car", Root: r.Path, Shared: r.Shared, Writable: true})
		}
	}
	for _, b := range c.Buckets {
		all = append(all, sheaf.NodeSource{Scheme: "s3", Root: b.Pattern, Shared: true, Writable: b.Writable})
	}
	for _, h := range c.Web {
		all = append(all, sheaf.NodeSource{Scheme: "https", Root: h.Pattern, Shared: true})
	}
	if len(c.Gateways) > 0 {
		all = append(all, sheaf.NodeSource{Scheme: "ipfs", Shared: true})
	}
	return append(all, sheaf.NodeSource{Scheme: "job", Shared: true})
}
