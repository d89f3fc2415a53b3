package client

import (
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/data/source/builtin"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/data/source/https"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/internal/schemes"
	"github.com/sheaf-run/agent/sheaf"
)

// sources configures the sources that jobs may read on this node, and sets c.nodeSources. Data from other machines goes through
// the cache. results opens the results of other runs. hosts records hosts that ask for fewer requests.
func (c *Client) sources(results *results.Reader, hosts *httpio.Throttle) (source.Config, *cache.Cache, error) {
	s := source.Config{StagingDir: c.dir}
	for _, r := range c.cfg.FileRoots {
		s.Files = append(s.Files, source.Root{Path: r.Path, Shared: r.Shared})
		c.nodeSources = append(c.nodeSources, sheaf.NodeSource{Scheme: "file", Root: r.Path, Shared: r.Shared, Writable: r.Writable})
		if r.Writable {
			c.nodeSources = append(c.nodeSources, sheaf.NodeSource{Scheme: "car", Root: r.Path, Shared: r.Shared, Writable: true})
		}
	}
	dir := filepath.Join(c.dir, "cache")
	kept, err := cache.Open(dir, c.cfg.CacheBytes)
	if err != nil {
		return s, nil, err
	}
	settings := map[string]any{
		"s3":    c.buckets(hosts),
		"https": https.Options{Hosts: c.cfg.Web, Keep: kept, Limits: archive.Limits{Bytes: c.cfg.CacheBytes, Dir: dir}},
		"ipfs":  c.cfg.Gateways,
	}
	s.Others = map[string]source.Opener{"job": cached(kept, results.Open)}
	for _, scheme := range schemes.All {
		if provide := builtin.Providers[scheme.Name]; provide != nil {
			open, roots, err := provide(source.Env{Files: s.Files, Throttle: hosts, Settings: settings[scheme.Name]})
			if err != nil {
				return s, nil, err
			}
			s.Others[scheme.Name], c.nodeSources = cached(kept, open), append(c.nodeSources, roots...)
		}
	}
	c.nodeSources = append(c.nodeSources, sheaf.NodeSource{Scheme: "job", Shared: true})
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
