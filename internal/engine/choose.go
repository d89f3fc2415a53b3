package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// Variable overrides the choice of an engine: docker, podman or none.
const Variable = "SHEAF_ENGINE"

// programs are the engines, in the order of preference.
var programs = []string{"docker", "podman"}

// Registry is Sheaf's own access to registries.
type Registry interface {
	// Resolve returns the digest of a reference. With a digest, it checks that the reference's repository has that one.
	Resolve(ctx context.Context, ref, digest string) (string, error)
}

// Launcher is what starts containers without an engine: containerd, Apptainer, runc or crun.
type Launcher interface {
	// Probe returns why no container can start, or nil.
	Probe(context.Context) error
	// CachedDigest returns the digest of the launcher's own copy of an image, or "".
	CachedDigest(ctx context.Context, ref string) string
}

// Options are what an engine needs from the command.
type Options struct {
	Registry Registry
	// CacheDir keeps what registries have replied about the engine's images; "" keeps nothing.
	CacheDir string
	// Progress gets the lines of a pull.
	Progress func(line string)
	Warn     func(message string)
	// NoPull is for a command that runs nothing.
	NoPull bool
}

// Choose returns the engine for a command with these references, and the reason. It returns nil if the launcher will do, or if no engine
// is installed. The launcher comes first, because a task through an engine costs four times the CPU.
func Choose(ctx context.Context, launcher Launcher, refs []string, options Options) (_ *Engine, reason string, _ error) {
	switch name := os.Getenv(Variable); {
	case name == "none":
		return nil, "", nil
	case slices.Contains(programs, name):
		e, err := open(ctx, name, options)
		return e, Variable + " is " + name, err
	case name != "":
		return nil, "", sheaf.Invalid.Errorf("%s is %q", Variable, name).WithHint("set it to docker, podman or none")
	}
	c := &chooser{launcher: launcher, options: options}
	for _, program := range programs {
		if _, err := exec.LookPath(program); err == nil {
			c.installed = append(c.installed, program)
		}
	}
	if len(c.installed) == 0 {
		return nil, "", nil
	}
	return c.choose(ctx, refs)
}

type chooser struct {
	launcher  Launcher
	options   Options
	installed []string
}

func (c *chooser) choose(ctx context.Context, refs []string) (_ *Engine, reason string, _ error) {
	var holders []string // the engines with a pulled copy
	for _, program := range slices.Clone(c.installed) {
		for _, ref := range refs {
			img, err := inspect(ctx, program, ref)
			if errors.Is(err, errNoResponse) {
				c.options.Warn(fmt.Sprintf("%v, so its images are not used: restart it, or set %s=none", err, Variable))
				c.installed = slices.DeleteFunc(c.installed, func(p string) bool { return p == program })
				break
			}
			if err != nil {
				continue
			}
			if !c.isPulledCopy(ctx, img, ref) {
				e, err := open(ctx, program, c.options)
				return e, "it has its own " + ref, err
			}
			holders = append(holders, program)
		}
	}
	if launcherErr := c.launcher.Probe(ctx); launcherErr != nil {
		failures := []error{launcherErr}
		for _, program := range slices.Compact(append(holders, c.installed...)) {
			e, err := open(ctx, program, c.options)
			if err == nil {
				return e, launcherErr.Error(), nil
			}
			failures = append(failures, err)
		}
		return nil, "", errors.Join(failures...)
	}
	for _, ref := range refs {
		if e := c.findPuller(ctx, ref); e != nil {
			return e, "only it can pull " + ref, nil
		}
	}
	return nil, "", ctx.Err()
}

// isPulledCopy reports whether an engine's image came from the registry, where the launcher can get it too.
func (c *chooser) isPulledCopy(ctx context.Context, img *Image, ref string) bool {
	if digests := img.digests(ref); len(digests) > 0 && slices.Contains(digests, c.launcher.CachedDigest(ctx, ref)) {
		return true
	}
	_, ok := img.findInRegistry(ctx, c.options, ref)
	return ok
}

// findPuller returns an engine that has pulled an image which the launcher cannot get, or nil. An engine may have a proxy, a mirror or a
// certificate of its own. If it fails too, the launcher explains why.
func (c *chooser) findPuller(ctx context.Context, ref string) *Engine {
	_, err := c.options.Registry.Resolve(ctx, ref, "")
	if err == nil || sheaf.ClassOf(err) == sheaf.Unavailable && c.launcher.CachedDigest(ctx, ref) != "" {
		return nil
	}
	for _, program := range c.installed {
		if e, err := open(ctx, program, c.options); err == nil {
			if _, err := e.Image(ctx, ref); err == nil {
				return e
			}
		}
	}
	return nil
}
