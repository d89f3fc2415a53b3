package kube

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestNamespaceOfContext: a key "namespace" in an extension, as Gardener writes one, became a part of the namespace.
func TestNamespaceOfContext(t *testing.T) {
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("kubectl is not in PATH")
	}
	file := filepath.Join(t.TempDir(), "config")
	err := os.WriteFile(file, []byte(`current-context: work
contexts: [{name: bare, context: {cluster: c}}, {name: work, context: {cluster: c, namespace: team}}]
clusters: [{name: c, cluster: {server: "http://127.0.0.1:1", extensions: [{name: login, extension: {namespace: garden}}]}}]
`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for want, options := range map[string][]string{"team": nil, "default": {"--context", "bare"}} {
		if _, got, err := pinContext(t.Context(), append(options, "--kubeconfig", file)); got != want {
			t.Errorf("%q: got %q and %v, want %q", options, got, err, want)
		}
	}
}
