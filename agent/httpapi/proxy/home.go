package proxy

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// searchTimeout bounds the search for a run in all regions.
	searchTimeout = 1500 * time.Millisecond
	// maxCachedHomes is how many runs of other regions are cached. A full cache is emptied.
	maxCachedHomes = 1024
	// homeTTL is how long an entry stays after its last use.
	homeTTL = time.Minute
)

// homeCache maps the IDs of runs to the regions in which they were found.
type homeCache struct {
	mu   sync.Mutex
	runs map[string]homeEntry
}

type homeEntry struct {
	region  string
	expires time.Time
}

func (c *homeCache) get(run string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.runs[run]
	if time.Now().After(entry.expires) {
		delete(c.runs, run)
		return ""
	}
	c.runs[run] = homeEntry{entry.region, time.Now().Add(homeTTL)}
	return entry.region
}

func (c *homeCache) put(run, region string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs == nil || len(c.runs) >= maxCachedHomes {
		c.runs = map[string]homeEntry{}
	}
	c.runs[run] = homeEntry{region, time.Now().Add(homeTTL)}
}

// FindHome queries all other regions concurrently for a run's ID, with the caller's token, and returns the region that the run
// belongs to, or "". If a region did not respond and no other has the run, the error is NotFound and names that region.
func (p *Proxy) FindHome(ctx context.Context, run, namespace, secret string) (string, error) {
	if region := p.homes.get(run); region != "" {
		return region, nil
	}
	release, err := p.conf.AcquireSlot()
	if err != nil {
		return "", err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	path := "/v1/jobs?" + url.Values{"prefix": {run}, "per_page": {"1"}, "namespace": {namespace}}.Encode()
	var mu sync.Mutex
	var homes, unreachable []string
	var wg sync.WaitGroup
	for _, region := range p.conf.Regions.List() {
		if region.Self {
			continue
		}
		wg.Go(func() {
			resp, err := p.CallRegion(ctx, region.Name, http.MethodGet, path, secret, nil, nil)
			mu.Lock()
			defer mu.Unlock()
			var runs []sheaf.RunStub // stays empty if the caller may not see the run
			if err != nil || resp.status >= http.StatusInternalServerError {
				unreachable = append(unreachable, region.Name)
			} else if resp.Decode(&runs) == nil && len(runs) == 1 && string(runs[0].ID) == run {
				homes = append(homes, region.Name)
			}
		})
	}
	wg.Wait()
	slices.Sort(homes)
	slices.Sort(unreachable)
	switch {
	case len(homes) == 1:
		p.homes.put(run, homes[0])
		return homes[0], nil
	case len(homes) > 1:
		return "", sheaf.Conflict.Errorf("several regions have a run %q: %s", run, strings.Join(homes, ", ")).WithField("job").
			WithHint("name one with -region")
	case len(unreachable) > 0:
		return "", sheaf.NotFound.Errorf("no run or job is called %q, but not all regions have answered: %s", run,
			strings.Join(unreachable, ", ")).WithField("job").
			WithHint("`agent job list` lists the runs, and `agent region list` the regions")
	}
	return "", nil
}
