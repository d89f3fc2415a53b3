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
// the cache. results opens the results of other runs. throttle records the hosts that throttle this node.
func (c *Client) sources(results *results.Reader, throttle *httpio.Throttle) (source.Config, *cache.Cache, error) {
	s := source.Config{StagingDir: c.dir}
	if c.cfg.Shell != nil {
		s.TaskEnv = c.cfg.Shell.Env
	}
	for _, r := range c.cfg.FileRoots {
		s.Files = append(s.Files, source.Root{Path: r.Path})
		c.nodeSources = append(c.nodeSources, sheaf.NodeSource{Scheme: "file", Root: r.Path, Shared: r.Shared, Writable: r.Writable})
		if r.Writable {
			c.nodeSources = append(c.nodeSources, sheaf.NodeSource{Scheme: "car", Root: r.Path, Shared: r.Shared, Writable: true})
		}
	}
	dir := filepath.Join(c.dir, "cache")
	fileCache, err := cache.Open(dir, c.cfg.CacheBytes)
	if err != nil {
		return s, nil, err
	}
	settings := map[string]any{
		"s3":    c.buckets(throttle),
		"https": https.Options{Hosts: c.cfg.Web, Cache: fileCache, Limits: archive.Limits{Bytes: c.cfg.CacheBytes, Dir: dir}},
		"ipfs":  c.cfg.Gateways,
	}
	s.Others = map[string]source.Opener{"job": withCache(fileCache, results.Open), "upload": results.OpenUpload}
	for _, scheme := range schemes.All {
		if provide := builtin.Providers[scheme.Name]; provide != nil {
			open, roots, err := provide(source.Env{Files: s.Files, Throttle: throttle, Settings: settings[scheme.Name]})
			if err != nil {
				return s, nil, err
			}
			s.Others[scheme.Name], c.nodeSources = withCache(fileCache, open), append(c.nodeSources, roots...)
		}
	}
	c.nodeSources = append(c.nodeSources, sheaf.NodeSource{Scheme: "job", Shared: true}, sheaf.NodeSource{Scheme: "upload", Shared: true})
	results.Cache = fileCache
	return s, fileCache, nil
}

// buckets returns the configured buckets. They record in throttle the services that throttle this node.
func (c *Client) buckets(throttle *httpio.Throttle) []s3.Bucket {
	all := slices.Clone(c.cfg.Buckets)
	for i := range all {
		all[i].Throttle = throttle
	}
	return all
}

// publishConfig configures where this node may publish results.
func (c *Client) publishConfig(throttle *httpio.Throttle) publish.Config {
	p := publish.Config{Buckets: c.buckets(throttle)}
	for _, r := range c.cfg.FileRoots {
		if r.Writable {
			p.Dirs = append(p.Dirs, r.Path)
		}
	}
	return p
}

// withCache opens sources whose files go through a cache.
func withCache(c *cache.Cache, open source.Opener) source.Opener {
	return func(rawURL string) (source.Source, error) {
		s, err := open(rawURL)
		if err != nil {
			return nil, err
		}
		return &cache.Source{Source: s, URL: rawURL, Cache: c}, nil
	}
}
