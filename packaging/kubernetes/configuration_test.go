// Package kubernetes tests the configurations in the manifests of this directory.
package kubernetes

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/sheaf-run/agent/agent"
)

// TestConfigurations: agents accept the configurations of servers and clients, which are safe on a cluster's network.
func TestConfigurations(t *testing.T) {
	for name, value := range map[string]string{"POD_NAME": "sheaf-server-1", "POD_IP": "10.1.2.3"} {
		t.Setenv(name, value)
	}
	keys := t.TempDir()
	if err := os.WriteFile(filepath.Join(keys, "gossip.key"), []byte(base64.StdEncoding.EncodeToString(make([]byte, 32))),
		0o600); err != nil {
		t.Fatal(err)
	}
	manifests, err := os.ReadFile("sheaf.yaml")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]agent.Config{}
	for d := yaml.NewDecoder(bytes.NewReader(manifests)); ; {
		var object struct {
			Kind string
			Data map[string]string
		}
		if err := d.Decode(&object); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if object.Kind != "ConfigMap" {
			continue
		}
		for name, text := range object.Data {
			path := filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "/etc/sheaf/keys", keys)), 0o600); err != nil {
				t.Fatal(err)
			}
			conf, err := agent.LoadConfig([]string{path})
			if err == nil {
				conf, err = conf.Finalize() // rejects an address of a network without TLS, a gossip key and ACLs
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			found[name] = conf
		}
	}
	if c := found["server.hcl"]; c.Server == nil || c.Name != "sheaf-server-1" || c.TLS.Cert != keys+"/global-server-sheaf-server-1.pem" {
		t.Errorf("got unexpected server configuration %+v", c)
	}
	if c := found["client.hcl"]; c.Client == nil || c.Client.Drivers == nil || len(c.Client.Drivers) > 0 || c.Advertise != "10.1.2.3" {
		t.Errorf("got unexpected client configuration %+v", c)
	}
}
