// Package kubernetes runs tasks in pods of their own image, in a cluster where nothing is installed.
package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/shell"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/launch/kube"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// name is the value of -on, and the name of the pool.
	name        = "kubernetes"
	defaultPods = 10
	// idleTimeout is how long a pod waits for more work. It bridges the jobs of a pipeline and the delay before a retry.
	idleTimeout = time.Minute
	// leaveTimeout is how long pods without checkpoints may take to leave. One that misses it holds its quota for a further 30 s.
	leaveTimeout = 3 * time.Second
)

// clientConfig is that of each worker. It reads what a local run does.
const clientConfig = `log_level = "error"
client {
  https "*" {}
}
`

// anyPod is the template of the pool. Kubernetes says which pods are too large.
var anyPod = sheaf.PoolNode{Cores: 4096, Memory: 1 << 44, Devices: []sheaf.PoolDevice{{Kind: target.GPUKind, Count: 64}},
	Sources: []string{"https://*", "s3://*", "gs://*"}}

// flags are those of this target.
type flags struct {
	set                                *pflag.FlagSet
	kubectl, podFile, relayImage, disk string
}

// Kind adds the flags of this target, and returns its row.
func Kind(set *pflag.FlagSet) target.Kind {
	f := &flags{set: set}
	set.StringVar(&f.kubectl, "kubectl", "", "with -on kubernetes: further `OPTIONS` of kubectl, such as '--context lab -n team'")
	_ = set.SetAnnotation("kubectl", target.TakesOptions, nil) // the flag exists
	set.StringVar(&f.podFile, "pod", "", "with -on kubernetes: merge the YAML in `FILE` into each pod")
	set.StringVar(&f.relayImage, "relay-image", kube.DefaultRelayImage, "with -on kubernetes: the `IMAGE` of busybox that brings the agent")
	names := []string{"kubectl", "pod", "relay-image", "agent-binary"}
	if set.Lookup("disk") == nil { // otherwise it sets the disk in the job, which pods request
		set.StringVar(&f.disk, "disk", "", "with -on kubernetes: the `SIZE` of disk for a task's inputs, outputs and /tmp")
		names = append(names, "disk")
	}
	return target.Kind{
		Traits: target.Traits{Name: name, Remote: true, UploadsDirectly: true},
		Flags:  names,
		New:    f.newTarget,
	}
}

func (f *flags) newTarget(env target.Env, settings target.Settings, _ string) (_ target.Target, err error) {
	if err := check(settings); err != nil {
		return nil, err
	}
	options, err := shell.Fields(f.kubectl, nil)
	if err != nil {
		return nil, exit.Usagef("-kubectl %q: %v\nquote its words as in a shell", f.kubectl, err)
	}
	launcher := &sheaf.PoolLauncher{Kind: sheaf.LauncherKubernetes, Config: clientConfig, Kubectl: options,
		RelayImage: f.relayImage, OpenNetwork: true}
	if launcher.Pod, err = readPatch(f.podFile); err != nil {
		return nil, exit.Usagef("-pod %q: %v", f.podFile, err)
	}
	pods := &kube.Supplier{Pool: name, LeaveTimeout: leaveTimeout, Command: &kube.Command{},
		Say: func(text string) { env.UI.Notef("%s", phrase.Escape(text)) }}
	if f.disk != "" {
		if pods.Command.Disk, err = flagjob.ParseSize("disk", f.disk); err != nil {
			return nil, err
		}
	}
	binaries, _ := f.set.GetStringArray("agent-binary") // -on ssh has added it
	if pods.Binaries, err = launch.OpenBinaries(binaries); err != nil {
		return nil, exit.Usagef("%v", err)
	}
	if settings.Task.Checkpoint {
		pods.LeaveTimeout = launch.LeaveTimeout
	}
	pool := sheaf.Pool{Name: name, Max: cmp.Or(settings.Jobs, defaultPods), Idle: sheaf.Duration(idleTimeout), Node: anyPod,
		Launcher: launcher}
	s := &supplier{image: settings.Task.Image, pool: pool, pods: pods}
	return &target.Temporary{Env: env, Supply: s.supply, ReportsWaiting: true, Size: func() int { return pool.Max },
		ImageID: func() string { return s.imageID }}, nil
}

func check(settings target.Settings) error {
	_, _, isArchive := sheaf.CutArchive(settings.Task.Image)
	switch {
	case settings.SharedFS:
		return exit.Usagef("-on kubernetes and -shared-fs cannot be combined\nmount your volume with -pod, and name its paths")
	case settings.Task.Driver == "exec":
		return exit.Usagef("-on kubernetes needs an image for its pods\nadd -image IMAGE")
	case isArchive:
		return exit.Usagef("-on kubernetes cannot load an archive\npush the image to a registry")
	}
	return nil
}

func readPatch(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	content, err := userfile.ReadFile(file, launch.MaxFile)
	if err != nil {
		return "", err
	}
	text := string(textfile.Decode(content))
	_, err = launch.ParsePodPatch(text)
	return text, err
}

// supplier adds pods to a temporary cluster.
type supplier struct {
	image string // of a command
	pool  sheaf.Pool
	pods  *kube.Supplier

	imageID string // supply sets it
}

// supply is that of [target.Temporary].
func (s *supplier) supply(ctx context.Context, a *localagent.Agent, jobs []*sheaf.Job, ready func()) error {
	images, err := s.listImages(jobs)
	if err != nil {
		return err
	}
	if err := a.Client.PutPool(ctx, s.pool); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("open a port for the pods: %w", err)
	}
	var served sync.WaitGroup
	defer served.Wait()
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	served.Go(func() { _ = a.ServeTransient(serving, listener) }) // the pods report that they cannot join
	s.pods.Client, s.pods.Servers = a.Client, []string{listener.Addr().String()}
	s.pods.Command.Images = images
	s.pods.Command.Ready = func(found map[string]kube.Image) {
		s.pin(jobs, found)
		ready()
	}
	err = s.pods.Run(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return exit.Errorf(exit.Unplaced, "-on kubernetes: %v", err)
}

// listImages returns the images that are known before anything is submitted, or why a task cannot run in a pod.
func (s *supplier) listImages(jobs []*sheaf.Job) (images []string, err error) {
	if s.image != "" {
		images = append(images, s.image)
	}
	for _, job := range jobs {
		steps := []*sheaf.Job{job}
		if job.Reduce != nil {
			steps = append(steps, job.Reducing())
		}
		for _, step := range steps {
			if step.Task.Driver == "exec" {
				return nil, exit.Errorf(exit.Unplaced, "-on kubernetes: job %s has a task without an image\nadd -image IMAGE", job.Name)
			}
			if err := sheaf.CheckPodTask(step); err != nil {
				return nil, exit.Errorf(exit.Unplaced, "-on kubernetes: job %s: %s", job.Name, phrase.WithHint(err))
			}
			image := imageOf(&step.Task)
			if image != "" && !strings.Contains(image, "${") && step.Task.Config[sheaf.RegistrySecret] == nil {
				images = append(images, image)
			}
		}
	}
	return images, nil
}

func imageOf(task *sheaf.Task) string {
	image, _ := task.Config["image"].(string)
	return sheaf.TrimImageScheme(image)
}

// pin makes the digests of the images a part of what -resume and reuse compare.
func (s *supplier) pin(jobs []*sheaf.Job, found map[string]kube.Image) {
	s.imageID = found[s.image].Digest
	for _, job := range jobs {
		for _, task := range job.Tasks() {
			if image, ok := found[imageOf(task)]; ok {
				task.Config["image"] = image.Pinned
			}
		}
	}
}
