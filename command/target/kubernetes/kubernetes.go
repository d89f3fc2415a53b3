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

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/execution/cluster"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target/temporary"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/userfiles/userfile"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/launch/kube"
	"github.com/sheaf-run/agent/sheaf"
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
var anyPod = sheaf.PoolNode{Cores: 4096, Memory: 1 << 44, Devices: []sheaf.PoolDevice{{Kind: request.GPUKind, Count: 64}},
	Sources: []string{"https://*", "s3://*", "gs://*"}}

// flags are those of this target.
type flags struct {
	set                                *pflag.FlagSet
	kubectl, podFile, relayImage, disk string
}

// Kind adds the flags of this target, and returns its row.
func Kind(set *pflag.FlagSet) execution.Kind {
	f := &flags{set: set}
	set.StringVar(&f.kubectl, "kubectl", "", "with -on kubernetes: further `OPTIONS` of kubectl, such as '--context lab -n team'")
	_ = set.SetAnnotation("kubectl", request.TakesOptions, nil) // the flag exists
	set.StringVar(&f.podFile, "pod", "", "with -on kubernetes: merge the YAML in `FILE` into each pod")
	set.StringVar(&f.relayImage, "relay-image", kube.DefaultRelayImage, "with -on kubernetes: the `IMAGE` of busybox that brings the agent")
	set.StringVar(&f.disk, "disk", "", "with -on kubernetes: the `SIZE` of disk for a task's inputs, outputs and /tmp")
	return execution.Kind{
		Traits: request.Traits{Name: name, Remote: true, MayHavePods: true},
		Flags:  []string{"kubectl", "pod", "relay-image", "disk", "agent-binary"},
		New:    f.newTarget,
	}
}

func (f *flags) newTarget(env execution.Env, req *request.Request, _ string) (_ execution.Target, err error) {
	if err := check(req); err != nil {
		return nil, err
	}
	launcher := &sheaf.PoolLauncher{Kind: sheaf.LauncherKubernetes, Config: clientConfig, Kubectl: strings.Fields(f.kubectl),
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
	if req.Failure.Checkpoint {
		pods.LeaveTimeout = launch.LeaveTimeout
	}
	req.Remote.Direct = req.Output.Bucket != nil // all other bytes cross one connection
	pool := sheaf.Pool{Name: name, Max: cmp.Or(req.Tasks.Jobs, defaultPods), Idle: sheaf.Duration(idleTimeout), Node: anyPod,
		Launcher: launcher}
	s := &supplier{req: req, pool: pool, pods: pods}
	return podsTarget{cluster.NewTemporary(env, req, temporary.Options{Supply: s.supply, ReportsWaiting: true}), pool.Max}, nil
}

func check(req *request.Request) error {
	switch {
	case req.Remote.SharedFS:
		return exit.Usagef("-on kubernetes and -shared-fs cannot be combined\nmount your volume with -pod, and name its paths")
	case req.Jobspec.File != "":
	case !req.Image.IsSet():
		return exit.Usagef("-on kubernetes needs an image for its pods\nadd -image IMAGE")
	case req.Image.Archive != "":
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
	text := string(dialect.ToUTF8(content))
	_, err = launch.ParsePodPatch(text)
	return text, err
}

// podsTarget is a temporary cluster that knows its size before it has nodes.
type podsTarget struct {
	*cluster.Target
	pods int
}

func (t podsTarget) Concurrency() int { return t.pods }

// supplier adds pods to a temporary cluster.
type supplier struct {
	req  *request.Request
	pool sheaf.Pool
	pods *kube.Supplier
}

// supply is that of [temporary.Options].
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
	if s.req.Image.IsSet() {
		images = append(images, s.req.Image.Name)
	}
	for _, job := range jobs {
		steps := []*sheaf.Job{job}
		if job.Reduce != nil {
			steps = append(steps, job.Reducing())
		}
		for _, step := range steps {
			if step.Task.Driver == request.Exec {
				return nil, exit.Errorf(exit.Unplaced, "-on kubernetes: job %s has a task without an image\nadd -image IMAGE", job.Name)
			}
			if err := sheaf.CheckPodTask(step); err != nil {
				return nil, exit.Errorf(exit.Unplaced, "-on kubernetes: job %s: %s", job.Name, phrase.WithHint(err))
			}
			if image := imageOf(&step.Task); !strings.Contains(image, "${") && step.Task.Config[sheaf.RegistrySecret] == nil {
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
	s.req.Image.ID = found[s.req.Image.Name].Digest
	for _, job := range jobs {
		for _, task := range job.Tasks() {
			if image, ok := found[imageOf(task)]; ok {
				task.Config["image"] = image.Pinned
			}
		}
	}
}
