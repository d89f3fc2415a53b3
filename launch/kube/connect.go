package kube

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/launch"
)

const (
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	// loginTimeout is how long a user may take to log in, as in a browser.
	loginTimeout = 10 * time.Minute
)

// connect uses the service account of a standing launcher's pod, whose image has no kubectl, unless the pool has options for that.
func (s *Supplier) connect(ctx context.Context, options []string) (*client, error) {
	if c := findServiceAccount(); c != nil && s.Command == nil && len(options) == 0 {
		return c, nil
	}
	options, namespace, err := pinContext(ctx, options)
	if err != nil {
		return nil, err
	}
	p := &proxy{options: options, say: s.Say}
	c := &client{http: &http.Client{Transport: p}, server: "http://localhost", namespace: namespace, proxy: p}
	if _, err = p.start(ctx); err == nil {
		err = c.logIn(ctx)
	}
	if err != nil {
		p.close()
		return nil, err
	}
	return c, nil
}

// logIn makes the first request, for which kubectl runs the login plugin. kubectl reports its own errors with the status 500. Any other
// status is from the cluster, and left to the requests that matter.
func (c *client) logIn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	err := c.send(ctx, http.MethodGet, c.server+"/version", nil, nil)
	if status := statusOf(err); status.Kind != "" || status.Code != 0 && status.Code != http.StatusInternalServerError {
		return nil
	} else if err != nil {
		return errors.New("kubectl cannot reach the cluster: " + err.Error() + "\ncheck that `kubectl get pods` works")
	}
	return nil
}

// pinContext returns options that fix the context, and its namespace: the user may switch both in another terminal.
func pinContext(ctx context.Context, options []string) (pinned []string, namespace string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	view := []string{"config", "view", "--minify", "-o", `jsonpath={.current-context}{"\n"}{.contexts[0].context.namespace}`}
	out, err := launch.Background(ctx, "kubectl", slices.Concat(options, view)...).Output()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, "", errors.New("kubectl is not in PATH\ninstall it, and check that `kubectl get pods` works")
	}
	name, namespace, _ := strings.Cut(string(out), "\n")
	if name == "" { // a pod has no context, but its service account
		own, _ := os.ReadFile(accountDir + "namespace") // then kubectl takes the default too
		namespace = cmp.Or(os.Getenv("POD_NAMESPACE"), string(bytes.TrimSpace(own)))
	} else {
		pinned = []string{"--context", name}
	}
	namespace = cmp.Or(namespaceOption(options), namespace, "default")
	return slices.Concat(pinned, []string{"-n", namespace}, options), namespace, nil
}

// namespaceOption returns the namespace that options of kubectl name, or "".
func namespaceOption(options []string) (namespace string) {
	for i, option := range options {
		switch {
		case (option == "-n" || option == "--namespace") && i+1 < len(options):
			namespace = options[i+1]
		case strings.HasPrefix(option, "--namespace="):
			namespace = strings.TrimPrefix(option, "--namespace=")
		case strings.HasPrefix(option, "-n"):
			namespace = strings.TrimPrefix(option[len("-n"):], "=")
		}
	}
	return namespace
}

// findServiceAccount returns nil outside of a pod that has one.
func findServiceAccount() *client {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	namespace, err := os.ReadFile(accountDir + "namespace")
	ca, _ := os.ReadFile(accountDir + "ca.crt") // then it has no certificates
	roots := x509.NewCertPool()
	if host == "" || err != nil || !roots.AppendCertsFromPEM(ca) {
		return nil
	}
	return &client{http: &http.Client{Transport: serviceAccount{&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}},
		server: "https://" + net.JoinHostPort(host, port), namespace: string(bytes.TrimSpace(namespace))}
}

// serviceAccount adds the token of this pod to requests.
type serviceAccount struct{ base http.RoundTripper }

// RoundTrip implements [http.RoundTripper].
func (a serviceAccount) RoundTrip(req *http.Request) (*http.Response, error) {
	token, err := os.ReadFile(accountDir + "token") // the kubelet renews it
	if err != nil {
		return nil, err
	}
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+string(bytes.TrimSpace(token)))
	return a.base.RoundTrip(req)
}
