package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/sheaf-run/agent/e2e/rig/dockertest"
)

// releaseWithRootOverlay is the commit of 0.6.0, which gave runc one overlay for the whole image.
const releaseWithRootOverlay = "c6fc7e4c"

// engines compares the tasks of a user without root: those of runc with 0.6.0's, and those through Docker with `docker run`.
func (b *bench) engines(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	if _, err := measureCommand(exec.CommandContext(ctx, "bash", "-ec", buildImage, s.dir)); err != nil {
		return err
	}
	return errors.Join(s.compareRunc(ctx), s.compareDocker(ctx))
}

func (s shellBench) compareRunc(ctx context.Context) error {
	if err := s.buildRelease(ctx, releaseWithRootOverlay, "0.6.0"); err != nil {
		return err
	}
	const line = "PATH=/nonexistent exec %s job run -local -q -image docker-archive:image.tar -count %d -- true"
	pairs, err := measurePairs(func() (own, peer *exec.Cmd) {
		n := s.scaled(imageContainers)
		return s.command(ctx, fmt.Sprintf(line, "$agent", n)), s.command(ctx, fmt.Sprintf(line, "./previous", n))
	})
	if err == nil {
		s.add(Figure{Key: "engines.runc", Name: "containers of runc without root, in times the CPU of 0.6.0",
			Value: medianRatio(pairs, machineCPU), Unit: "x", Target: 1, AtMost: true})
	}
	return err
}

func (s shellBench) compareDocker(ctx context.Context) error {
	dir := filepath.Join(s.dir, "docker")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	daemon, err := dockertest.Start(ctx, dir, nobody)
	if err != nil {
		return err
	}
	command := func(line string) *exec.Cmd {
		return s.command(ctx, fmt.Sprintf("export PATH=%s:$PATH DOCKER_HOST=%s SHEAF_ENGINE=docker; %s", dir, daemon.Host, line))
	}
	if _, err := measureCommand(command("docker load -i image.tar")); err != nil {
		return errors.Join(err, daemon.Stop())
	}
	pairs, err := measurePairs(func() (own, peer *exec.Cmd) {
		n := s.scaled(imageContainers)
		return command(fmt.Sprintf("$agent run -q -image bench:1 -sweep n=1..%d -- true {n}", n)),
			command(fmt.Sprintf(`seq %d | xargs -n 1 -P %d docker run --rm --network host -v "$PWD:$PWD" bench:1 true`,
				n, runtime.NumCPU()))
	})
	if err == nil {
		s.add(Figure{Key: "engines.docker", Name: "tasks through Docker, in times the CPU of docker run",
			Value: medianRatio(pairs, machineCPU), Unit: "x", Target: 1.4, AtMost: true})
	}
	return errors.Join(err, daemon.Stop())
}
