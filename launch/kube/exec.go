package kube

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/sheaf-run/agent/launch"
)

// The first byte of a message of the protocol names its channel.
const (
	execProtocol = "v4.channel.k8s.io"

	stdinChannel, stdoutChannel, stderrChannel, statusChannel = 0, 1, 2, 3
	// maxMessageBytes is far above what a kubelet sends at a time, and maxStderr above any message of the relay.
	maxMessageBytes, maxStderr = 1 << 20, 4096
	// handshakeTimeout is shorter than the pods' wait for their server.
	handshakeTimeout = 15 * time.Second
	// stallTimeout is how long a command may neither take input nor end. It lets the buffers on the way drain at 100 kB/s.
	stallTimeout = time.Minute
)

// executor runs commands in the relay's container. It uses a WebSocket through the proxy, which needs no further login. Where that has
// never worked, as behind an HTTP proxy or with a role that may only create pods/exec, it uses `kubectl exec`.
type executor struct {
	*client
	hasWebSocket, lacksWebSocket atomic.Bool
}

// start returns the stdin and stdout of a command. Reading ends with the command's error. Its stdin never ends.
func (e *executor) start(ctx context.Context, pod string, command ...string) (io.ReadWriteCloser, error) {
	if e.lacksWebSocket.Load() {
		return e.startKubectl(ctx, pod, command, false)
	}
	stream, err := e.dial(ctx, pod, command)
	if err == nil {
		e.hasWebSocket.Store(true)
	}
	if e.hasWebSocket.Load() || ctx.Err() != nil {
		return stream, err
	}
	return e.startKubectl(ctx, pod, command, isTransient(err) && statusOf(err).Kind != "")
}

// run returns the stdout of a command that reads exactly its input.
func (e *executor) run(ctx context.Context, pod string, input io.Reader, command ...string) ([]byte, error) {
	stream, err := e.start(ctx, pod, command...)
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	var isStalled atomic.Bool
	stall := time.AfterFunc(stallTimeout, func() {
		isStalled.Store(true)
		_ = stream.Close() // reading reports it
	})
	defer stall.Stop()
	go func() { _, _ = io.Copy(stream, watchedReader{input, stall}) }() // reading reports the error
	out, err := io.ReadAll(io.LimitReader(stream, maxMessageBytes))
	if err != nil && isStalled.Load() {
		return nil, outageError{errors.New("the connection has been silent for " + stallTimeout.String())}
	}
	if err == nil && !e.hasWebSocket.Load() {
		e.lacksWebSocket.Store(true)
	}
	return out, err
}

// watchedReader postpones a timer with each read.
type watchedReader struct {
	source io.Reader
	stall  *time.Timer
}

func (r watchedReader) Read(b []byte) (int, error) {
	r.stall.Reset(stallTimeout)
	return r.source.Read(b)
}

func (e *executor) dial(ctx context.Context, pod string, command []string) (io.ReadWriteCloser, error) {
	query := url.Values{"container": {relayContainer}, "command": command, "stdin": {"true"}, "stdout": {"true"}, "stderr": {"true"}}
	handshake, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, resp, err := websocket.Dial(handshake, e.url("pods/"+pod+"/exec", query), //nolint:bodyclose // Dial does
		&websocket.DialOptions{HTTPClient: e.http, Subprotocols: []string{execProtocol}})
	if err != nil && resp != nil && resp.Body != nil {
		body, _ := io.ReadAll(resp.Body) // Dial has kept its beginning
		return nil, readStatus(resp, body)
	} else if err != nil {
		return nil, outageError{err}
	}
	conn.SetReadLimit(maxMessageBytes)
	return &channels{ctx: ctx, conn: conn}, nil
}

// channels is a command at the other end of a WebSocket.
type channels struct {
	ctx            context.Context //nolint:containedctx // it bounds the stream
	conn           *websocket.Conn
	stdout, stderr []byte
}

func (c *channels) Write(b []byte) (int, error) {
	if err := c.conn.Write(c.ctx, websocket.MessageBinary, append([]byte{stdinChannel}, b...)); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (c *channels) Read(b []byte) (int, error) {
	for len(c.stdout) == 0 {
		_, message, err := c.conn.Read(c.ctx)
		switch {
		case err != nil:
			return 0, outageError{errors.New("the connection has ended: " + err.Error())}
		case len(message) < 2: // a channel begins with an empty message
		case message[0] == stdoutChannel:
			c.stdout = message[1:]
		case message[0] == stderrChannel && len(c.stderr) < maxStderr:
			c.stderr = append(c.stderr, message[1:]...)
		case message[0] == statusChannel:
			var result struct{ Status, Message string }
			if json.Unmarshal(message[1:], &result) == nil && result.Status == "Success" {
				return 0, io.EOF
			}
			return 0, errors.New(cmp.Or(strings.TrimSpace(string(c.stderr)), result.Message))
		}
	}
	n := copy(b, c.stdout)
	c.stdout = c.stdout[n:]
	return n, nil
}

func (c *channels) Close() error { return c.conn.CloseNow() }

// startKubectl cannot tell what an error of kubectl means. It takes it for an outage if the API server has just reported one.
func (e *executor) startKubectl(ctx context.Context, pod string, command []string, isOutage bool) (io.ReadWriteCloser, error) {
	ctx, kill := context.WithCancel(ctx)
	args := slices.Concat(e.proxy.options, []string{"exec", "-i", pod, "-c", relayContainer, "--"}, command)
	cmd := launch.Background(ctx, "kubectl", args...)
	var stderr bytes.Buffer
	output, stdout := io.Pipe()
	cmd.Stdout, cmd.Stderr = stdout, &stderr
	input, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		kill()
		return nil, err
	}
	go func() {
		err := cmd.Wait()
		if _, ok := errors.AsType[*exec.ExitError](err); ok && stderr.Len() > 0 {
			err = errors.New(strings.TrimSpace(stderr.String()))
		}
		if err != nil && isOutage {
			err = outageError{err}
		}
		_ = stdout.CloseWithError(err) // never fails
	}()
	return kubectlPipe{output, input, kill}, nil
}

// kubectlPipe is the output and input of a process. Closing it kills the process.
type kubectlPipe struct {
	*io.PipeReader
	io.Writer
	kill func()
}

func (p kubectlPipe) Close() error {
	p.kill()
	return p.PipeReader.Close()
}
