package kube

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/internal/pod/relay"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/launch"
)

const (
	// uploadTimeout bounds one attempt at sending the agent, at 100 kB/s. uploadAttempts ride out a cut connection.
	uploadTimeout, uploadAttempts = 10 * time.Minute, 3
	// relayLease is how long the relay's Job lasts unless this process extends it, until the relay has the agent.
	relayLease = 15 * time.Minute
)

var errRelayLost = errors.New("the relay's pod is lost")

// relayJob is the gateway of a launcher outside of Kubernetes: the Job of package relay.
type relayJob struct {
	*session
	executor executor

	endWatchdog func(isNeeded bool) error // open sets it
	stopLease   func()
	pod         string // start does
	agent       *launch.Binary
	hasAgent    atomic.Bool
	agentSent   chan struct{} // wakes up extendLease
}

func (r *relayJob) open(ctx context.Context, t *template) (owner list, err error) {
	r.endWatchdog, err = launch.StartOptionalWatchdog(`kubectl "$@"`,
		append(slices.Clone(r.proxy.options), "delete", "job", r.name, "--wait=false", "--ignore-not-found", "--request-timeout=10s")...)
	if err != nil {
		return nil, err
	}
	if len(r.Binaries) > 0 {
		go func() { _, _ = r.Binaries[0].Packed() }() // while the pod starts; start reports an error
	}
	if owner, err = r.createObject(ctx, t.newRelayJob()); err != nil {
		return nil, fmt.Errorf("create a Job: %w", err)
	}
	ctx, r.stopLease = context.WithCancel(context.WithoutCancel(ctx))
	go r.extendLease(ctx)
	return owner, nil
}

// extendLease removes the Job's deadline once the relay has the agent, which ends by itself without its pipe. A pipe outlasts the user's
// login, but an extension needs that.
func (r *relayJob) extendLease(ctx context.Context) {
	for began := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-r.agentSent:
		case <-time.After(relayLease / 3):
		}
		var deadline any
		err := r.retry(ctx, func() error {
			if deadline = nil; r.isSending() {
				deadline = int((time.Since(began) + relayLease).Seconds())
			}
			return r.call(ctx, http.MethodPatch, "jobs/"+r.name, nil, object{"spec": object{"activeDeadlineSeconds": deadline}}, nil)
		})
		if err == nil && deadline == nil {
			return
		} else if err != nil && ctx.Err() == nil {
			r.Say("extend the deadline of the relay's Job: " + err.Error())
		}
	}
}

func (r *relayJob) close() {
	if r.stopLease != nil {
		r.stopLease()
	}
	if r.endWatchdog != nil {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		_ = r.endWatchdog(r.remove(ctx, "jobs", r.name) != nil) // the relay ends by itself too
	}
}

// start waits for the relay's pod. The workers may start before it has the agent: they retry their download.
func (r *relayJob) start(ctx context.Context) (e endpoints, _ error) {
	p, err := r.awaitPod(ctx, r.name, func(p podStatus) bool { return p.hasEnded() || !p.isPending() && p.Status.PodIP != "" })
	if p.isRejected() {
		return e, nodeRejectionError{errors.New("the relay cannot start: " + p.failure())}
	}
	if err == nil && p.hasEnded() {
		err = errors.New(p.failure())
	}
	if err != nil {
		return e, fmt.Errorf("the relay cannot start: %w\n"+
			"if the cluster cannot pull busybox, name a copy with -relay-image, or with relay_image in a pool", err)
	}
	r.pod = p.name()
	e.agent, e.rpc = net.JoinHostPort(p.Status.PodIP, relay.AgentPort), net.JoinHostPort(p.Status.PodIP, relay.RPCPort)
	out, err := r.runInRelay(ctx, callTimeout, nil, "uname -m")
	if err != nil {
		return e, fmt.Errorf("run a command in the relay: %w", err)
	}
	machine := strings.TrimSpace(string(out))
	e.arch = archOf(machine)
	if r.agent, err = launch.AgentFor(r.Binaries, machine); err != nil {
		return e, err
	}
	e.agentSum, err = r.agent.SHA256()
	return e, err
}

// archOf returns Kubernetes' name for what `uname -m` prints.
func archOf(machine string) string {
	return cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[machine], machine)
}

// runInRelay runs a script that may be repeated.
func (r *relayJob) runInRelay(ctx context.Context, timeout time.Duration, input []byte, script string) (out []byte, err error) {
	for range uploadAttempts {
		err = r.retry(ctx, func() error {
			attempt, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			if out, err = r.executor.run(attempt, r.pod, bytes.NewReader(input), "sh", "-ec", script); err != nil && r.isLost(ctx) {
				return errRelayLost
			}
			return err
		})
		if err == nil || ctx.Err() != nil || isTransient(err) || errors.Is(err, errRelayLost) {
			break
		}
	}
	return out, err
}

func (r *relayJob) isSending() bool { return !r.hasAgent.Load() }

func (r *relayJob) sendAgent(ctx context.Context) error {
	packed, err := r.agent.Packed()
	if err == nil {
		_, err = r.runInRelay(ctx, uploadTimeout, packed,
			fmt.Sprintf("cd %s; head -c %d | gunzip > $$; chmod 555 $$; mv $$ agent", pod.Root, len(packed)))
	}
	if err != nil {
		return fmt.Errorf("send the agent to the relay: %w", err)
	}
	r.hasAgent.Store(true)
	wait.Notify(r.agentSent)
	return nil
}

// forward sends the agent, and then keeps one pipe open for all pods, until ctx is done or the relay is lost.
func (r *relayJob) forward(ctx context.Context, dial func() (net.Conn, error)) error {
	if err := r.sendAgent(ctx); err != nil {
		return err
	}
	for failures := 0; ; failures++ {
		pipe, err := r.executor.start(ctx, r.pod, pod.AgentFile, "plugin", relay.PipeName)
		if err == nil {
			if err = relay.Forward(pipe, dial); err == nil {
				failures = 0
			}
			_ = pipe.Close() // Forward has usually done so
		}
		if failures > 0 && r.isLost(ctx) {
			return errRelayLost
		} else if failures == quietFailures && ctx.Err() == nil {
			r.Say("waiting for the connection to Kubernetes: " + err.Error())
		}
		if err := wait.Sleep(ctx, wait.Backoff(50*time.Millisecond, 2*time.Second, failures)); err != nil {
			return err
		}
	}
}

// isLost reports whether Kubernetes says that the relay's pod is gone, or on a node that is.
func (r *relayJob) isLost(ctx context.Context) bool {
	pods, err := r.listPods(ctx, r.name)
	return err == nil && (len(pods) == 0 || pods[0].hasEnded() || pods[0].isLeaving() || pods[0].hasLostNode())
}
