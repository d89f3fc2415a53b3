package localagent

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/containerexec"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/engine"
	"github.com/sheaf-run/agent/internal/localexec"
)

// chooseEngine compares the engines with a driver, set up as in a local agent.
func chooseEngine(ctx context.Context, driver string, refs []string, options engine.Options) (_ *Engine, reason string, _ error) {
	fetcher := containerd.NewFetcher()
	fetcher.UseUserLogins()
	options.Registry = registry{fetcher}
	withoutDaemon := containerexec.New()
	withoutDaemon.CacheDir = localexec.CacheDir("images")
	withoutDaemon.AllowOCIRuntime()
	if driver == containerd.Name {
		return engine.Choose(ctx, containerdLauncher{containerd.New()}, refs, options)
	}
	return engine.Choose(ctx, withoutDaemon, refs, options)
}

// registry implements [engine.Registry].
type registry struct{ fetcher *containerd.Fetcher }

func (r registry) Resolve(ctx context.Context, ref, digest string) (string, error) {
	source, err := r.fetcher.Source(ref, &driverpb.PrepareRequest{PinnedDigest: digest})
	if err != nil {
		return "", err
	}
	img, err := source.Resolve(ctx, nil) // only an archive needs a store
	if err != nil {
		return "", err
	}
	return img.Digest, nil
}

// containerdLauncher implements [engine.Launcher].
type containerdLauncher struct{ *containerd.Driver }

func (l containerdLauncher) Probe(ctx context.Context) error {
	health, err := l.Fingerprint(ctx)
	if err == nil && !health.GetHealthy() {
		return errors.New(health.GetReason())
	}
	return err
}
