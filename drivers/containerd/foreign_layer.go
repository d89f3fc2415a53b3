package containerd

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/containerd/containerd/v2/core/remotes"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// externalClient returns a client without credentials that is subject to the address guard.
func (r *registries) externalClient() *http.Client {
	return &http.Client{Transport: r.limitStalls(&http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: r.dialer().DialContext, DisableCompression: true,
		TLSHandshakeTimeout: dialTimeout, ResponseHeaderTimeout: headerTimeout,
	})}
}

// Fetcher downloads foreign layers, whose descriptors have URLs, itself: containerd would use http.DefaultClient and so
// bypass the address guard. As in containerd, the registry is the fallback if no URL has the layer.
func (r *resolver) Fetcher(ctx context.Context, ref string) (remotes.Fetcher, error) {
	registry, err := r.Resolver.Fetcher(ctx, ref)
	if err != nil {
		return nil, err
	}
	return remotes.FetcherFunc(func(ctx context.Context, desc v1.Descriptor) (io.ReadCloser, error) {
		for _, url := range desc.URLs {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			if err != nil || req.URL.Scheme != "http" && req.URL.Scheme != "https" {
				continue
			}
			resp, err := r.external.Do(req)
			if err != nil {
				return nil, err
			}
			if resp.StatusCode == http.StatusOK {
				return resp.Body, nil // containerd verifies the digest
			}
			_ = resp.Body.Close()
			if resp.StatusCode != http.StatusNotFound {
				return nil, fmt.Errorf("download layer %s from %s: %s", desc.Digest, req.URL.Host, resp.Status)
			}
		}
		desc.URLs = nil
		return registry.Fetch(ctx, desc)
	}), nil
}
