package kube

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/launch"
)

// kubectl calls the user's kubectl, which knows how to log in to every cloud.
type kubectl struct {
	args []string // of each call
}

// newKubectl fixes the context and the namespace: the user may switch them in another terminal.
func newKubectl(ctx context.Context, options []string) (kubectl, error) {
	k := kubectl{options}
	out, err := k.call(ctx, nil, "config", "view", "--minify", "-o", `jsonpath={.current-context}{"\n"}{..namespace}`)
	if errors.Is(err, exec.ErrNotFound) {
		return k, errors.New("kubectl is not in PATH\ninstall it, and check that `kubectl get pods` works")
	}
	if name, namespace, _ := strings.Cut(string(out), "\n"); name != "" { // a pod has no context, but its service account
		k.args = append([]string{"--context", name, "-n", cmp.Or(namespace, "default")}, options...)
	}
	return k, nil
}

func (k kubectl) command(ctx context.Context, args ...string) *exec.Cmd {
	return launch.Background(ctx, "kubectl", slices.Concat(k.args, args)...)
}

// call is run with a timeout.
func (k kubectl) call(ctx context.Context, stdin io.Reader, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := k.run(ctx, stdin, args...)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = errors.New("the API server has not responded in " + callTimeout.String())
	}
	return out, err
}

// run returns the output of kubectl, or the last line of its errors.
func (k kubectl) run(ctx context.Context, stdin io.Reader, args ...string) ([]byte, error) {
	cmd := k.command(ctx, args...)
	cmd.Stdin = stdin
	out, err := cmd.Output()
	if x, ok := errors.AsType[*exec.ExitError](err); ok && len(x.Stderr) > 0 {
		err = errors.New(errorPrefix.ReplaceAllString(lastLine(x.Stderr), ""))
	}
	return out, err
}

func lastLine(text []byte) string {
	text = bytes.TrimSpace(text)
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

func (k kubectl) create(ctx context.Context, isDryRun bool, objects ...object) ([]byte, error) {
	var stream bytes.Buffer
	for _, x := range objects {
		if err := json.NewEncoder(&stream).Encode(x); err != nil {
			return nil, err
		}
	}
	args := []string{"create", "-f", "-", "-o", "json"}
	if isDryRun {
		args = append(args, "--dry-run=server")
	}
	return k.call(ctx, &stream, args...)
}

func (k kubectl) list(ctx context.Context, resource, labels, fields string) ([]byte, error) {
	return k.call(ctx, nil, "get", resource, "--selector="+labels, "--field-selector="+fields, "-o", "json")
}

func (k kubectl) remove(ctx context.Context, resource string, names ...string) error {
	_, err := k.call(ctx, nil, append([]string{"delete", resource, "--wait=false", "--ignore-not-found"}, names...)...)
	return err
}
