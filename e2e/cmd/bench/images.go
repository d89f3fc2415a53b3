package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
)

// releaseWithoutTmp is the commit of 0.5.0, whose modules have no /tmp and compile on one core.
const releaseWithoutTmp = "4ed86042d8b685617559f260dfb09e628d4fc3e5"

const (
	imagePairs      = 5
	imageContainers = 40
	imageModules    = 30_000
)

// buildArtifacts writes an image, and a module of some megabytes, to the directory $0.
const buildArtifacts = `GOOS=wasip1 GOARCH=wasm go build -o "$0/large.wasm" cmd/gofmt; ` + buildImage

// buildImage writes an image with busybox and the top directories of Debian to the directory $0.
const buildImage = `cd "$0"; mkdir -p image/root/{bin,boot,etc,home,media,mnt,opt,root,srv,usr,var}; cd image
touch root/{etc,root,usr,var}/file; cp /bin/busybox root/bin/true; tar -cf layer.tar -C root .
printf '{"os":"linux","architecture":"%s","config":{"Env":["PATH=/bin"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
  "$(go env GOARCH)" "$(sha256sum < layer.tar | cut -c1-64)" > config.json
echo '[{"Config":"config.json","RepoTags":["bench:1"],"Layers":["layer.tar"]}]' > manifest.json
tar -cf ../image.tar manifest.json config.json layer.tar`

func wallTime(u usage) float64   { return u.elapsed.Seconds() }
func machineCPU(u usage) float64 { return u.cpu.Seconds() }
func peakMemory(u usage) float64 { return float64(u.memory) }

// images measures what the features for other people's images and modules cost.
func (b *bench) images(ctx context.Context) error {
	s, err := b.newShellBench(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(s.dir)
	_, err = measureCommand(exec.CommandContext(ctx, "bash", "-ec", buildArtifacts, s.dir))
	if err == nil {
		err = errors.Join(os.WriteFile(filepath.Join(s.dir, "noop.wasm"), noopWasm, 0o644), s.buildRelease(ctx, releaseWithoutTmp, "0.5.0"))
	}
	if err == nil {
		err = s.compareModules(ctx)
	}
	if err == nil {
		err = s.compareContainers(ctx)
	}
	return err
}

func (s shellBench) compareModules(ctx context.Context) error {
	compare := func(args string) ([][2]usage, error) {
		return measurePairs(func() (own, peer *exec.Cmd) {
			const line = "export XDG_CACHE_HOME=$(mktemp -d); exec %s job run -local -q %s"
			return s.command(ctx, fmt.Sprintf(line, "$agent", args)), s.command(ctx, fmt.Sprintf(line, "./previous", args))
		})
	}
	pairs, err := compare(fmt.Sprint("-wasm noop.wasm -count ", s.scaled(imageModules)))
	if err != nil {
		return err
	}
	s.add(Figure{Key: "wasm.tmp", Name: "modules that never use /tmp, as a share of the rate of 0.5.0",
		Value: 1 / medianRatio(pairs, wallTime), Unit: "x", Target: 0.95})
	if pairs, err = compare("-wasm large.wasm"); err != nil {
		return err
	}
	s.add(Figure{Key: "wasm.compile", Name: "compile a module, in times the wall time of 0.5.0",
		Value: medianRatio(pairs, wallTime), Unit: "x", Target: 0.65, AtMost: true})
	s.add(Figure{Key: "wasm.compile.memory", Name: "compile a module, in times the memory of 0.5.0",
		Value: medianRatio(pairs, peakMemory), Unit: "x", Target: 1.4, AtMost: true})
	return nil
}

func (s shellBench) compareContainers(ctx context.Context) error {
	line := fmt.Sprint("exec $agent job run -local -q -image docker-archive:image.tar -count ", s.scaled(imageContainers))
	if _, err := exec.LookPath("apptainer"); err == nil {
		pairs, err := measurePairs(func() (own, peer *exec.Cmd) {
			return s.command(ctx, "PATH=/nonexistent; "+line+" -- true"), s.command(ctx, line+" -- true")
		})
		if err != nil {
			return err
		}
		s.add(Figure{Key: "containers.runc", Name: "containers of runc without root, in times the CPU of Apptainer",
			Value: medianRatio(pairs, machineCPU), Unit: "x", Target: 1, AtMost: true})
	}
	daemon, err := containerdtest.Start()
	if err != nil {
		return fmt.Errorf("start containerd: %w", err)
	}
	asRoot := func(flags string) *exec.Cmd {
		cmd := s.command(ctx, line+flags+" -- true")
		cmd.SysProcAttr, cmd.Env = nil, append(cmd.Env, "CONTAINERD_ADDRESS="+daemon.Address, "HOME="+s.root, "TMPDIR="+s.root)
		return cmd
	}
	pairs, err := measurePairs(func() (own, peer *exec.Cmd) { return asRoot(" -writable-root"), asRoot("") })
	if err == nil {
		s.add(Figure{Key: "containers.writable", Name: "containers with a writable root, in times the CPU of read-only ones",
			Value: medianRatio(pairs, machineCPU), Unit: "x", Target: 1.1, AtMost: true})
	}
	return errors.Join(err, daemon.Stop())
}

// measurePairs runs pairs of commands in alternating order. Their CPU time is the whole machine's, because containerd is no child.
func measurePairs(newPair func() (own, peer *exec.Cmd)) ([][2]usage, error) {
	pairs := make([][2]usage, imagePairs)
	for i := range pairs {
		var commands [2]*exec.Cmd
		commands[0], commands[1] = newPair()
		for _, k := range []int{i % 2, 1 - i%2} {
			if err := resetPeakMemory(); err != nil {
				return nil, err
			}
			before := busyTime()
			cost, err := measureCommand(commands[k])
			if err != nil {
				return nil, err
			}
			memory := commands[k].ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10
			pairs[i][k] = usage{elapsed: cost.wall, cpu: busyTime() - before, memory: memory}
		}
	}
	return pairs, nil
}

func medianRatio(pairs [][2]usage, cost func(usage) float64) float64 {
	var ratios []float64
	for _, p := range pairs {
		ratios = append(ratios, cost(p[0])/cost(p[1]))
	}
	slices.Sort(ratios)
	return quantile(ratios, 0.5)
}

// busyTime returns the time that all CPUs have spent in programs and in the kernel.
func busyTime() (sum time.Duration) {
	for _, field := range strings.Fields(readTrimmed("/proc/stat"))[1:4] { // user, nice, system
		ticks, _ := strconv.ParseInt(field, 10, 64) // the kernel writes numbers
		sum += time.Duration(ticks) * clockTick
	}
	return sum
}
