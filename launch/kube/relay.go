package kube

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/internal/pod/relay"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/launch"
)

const (
	// uploadTimeout bounds one attempt at sending the agent, at 100 kB/s. uploadAttempts ride out a cut connection.
	uploadTimeout, uploadAttempts = 10 * time.Minute, 3
	// quietFailures is how many attempts to connect may fail in a row before the user learns of it.
	quietFailures = 3
)

var errRelayLost = errors.New("the relay's pod is lost")

// relayJob is the gateway of a launcher outside of Kubernetes: the Job of package relay.
type relayJob struct {
	kubectl
	session *session

	deleteJob func() error // open sets it
	pod       string       // start does
}

func (r *relayJob) open(ctx context.Context, t *template) (owner list, err error) {
	r.deleteJob, err = launch.StartWatchdog(`kubectl "$@"`,
		append(slices.Clone(r.args), "delete", "job", r.session.name, "--wait=false", "--ignore-not-found", "--request-timeout=10s")...)
	if err != nil {
		return nil, err
	}
	if owner, err = r.session.createOwner(ctx, t.newRelayJob()); err != nil {
		return nil, fmt.Errorf("create a Job: %w", err)
	}
	return owner, nil
}

func (r *relayJob) close() {
	if r.deleteJob != nil {
		_ = r.deleteJob() // the relay ends by itself too
	}
}

// start waits for the relay's pod, and sends it the agent.
func (r *relayJob) start(ctx context.Context) (e endpoints, _ error) {
	p, err := r.session.awaitPod(ctx, r.session.name, func(p podStatus) bool { return !p.isPending() })
	if err == nil && p.hasEnded() {
		err = errors.New(p.failure())
	}
	if err != nil {
		return e, fmt.Errorf("the relay cannot start: %w\n"+
			"if the cluster cannot pull busybox, name a copy with -relay-image, or with relay_image in a pool", err)
	}
	r.pod = p.name()
	e.agent, e.rpc = net.JoinHostPort(p.Status.PodIP, relay.AgentPort), net.JoinHostPort(p.Status.PodIP, relay.RPCPort)
	for range uploadAttempts {
		if err = r.sendAgent(ctx, &e); err == nil || ctx.Err() != nil {
			break
		}
	}
	if err != nil {
		return e, fmt.Errorf("send the agent to the relay: %w", err)
	}
	_, err = r.call(ctx, nil, "patch", "job", r.session.name, "-p", `{"spec":{"activeDeadlineSeconds":null}}`)
	return e, err
}

// sendAgent also describes that agent in e.
func (r *relayJob) sendAgent(ctx context.Context, e *endpoints) error {
	out, err := r.call(ctx, nil, "exec", r.pod, "--", "uname", "-m")
	if err != nil {
		return err
	}
	machine := strings.TrimSpace(string(out))
	e.arch = cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[machine], machine)
	agent, err := launch.AgentFor(r.session.Binaries, machine)
	if err != nil {
		return err
	}
	var packed bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(zip, sum), agent)
	if err = errors.Join(err, zip.Close()); err != nil {
		return err
	}
	e.agentSum = sum.Sum(nil)
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	_, err = r.run(ctx, &packed, "exec", "-i", r.pod, "--", "sh", "-ec", "cd "+pod.Root+"; gunzip > $$; chmod 555 $$; mv $$ agent")
	return err
}

// execPipe is the input and output of a process, which closing it kills.
type execPipe struct {
	io.Reader
	io.Writer
	kill func()
}

func (p execPipe) Close() error {
	p.kill()
	return nil
}

// forward keeps one `kubectl exec` running for all pods, until ctx is done or the relay is lost.
func (r *relayJob) forward(ctx context.Context, dial func() (net.Conn, error)) error {
	for failures := 0; ; failures++ {
		attempt, kill := context.WithCancel(ctx)
		var stderr bytes.Buffer
		cmd := r.command(attempt, "exec", "-i", r.pod, "--", pod.AgentFile, "plugin", relay.PipeName)
		cmd.Stderr = &stderr
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		if errors.Join(inErr, outErr) == nil && cmd.Start() == nil && relay.Forward(execPipe{out, in, kill}, dial) {
			failures = 0
		}
		kill()
		_ = cmd.Wait() // stderr has the reason
		if failures > 0 && r.isLost(ctx) {
			return errRelayLost
		} else if failures == quietFailures && ctx.Err() == nil {
			r.session.Say("waiting for the connection to Kubernetes: " + lastLine(stderr.Bytes()))
		}
		if err := wait.Sleep(ctx, wait.Backoff(50*time.Millisecond, 2*time.Second, failures)); err != nil {
			return err
		}
	}
}

// isLost reports whether Kubernetes says that the relay's pod is gone, or on a node that is.
func (r *relayJob) isLost(ctx context.Context) bool {
	pods, err := r.session.listPods(ctx, r.session.name)
	return err == nil && (len(pods) == 0 || pods[0].hasEnded() || pods[0].isLeaving() || pods[0].isUnready())
}
