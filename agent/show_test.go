package agent

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestShowHidesSecrets: the configuration goes into debug bundles, which may be shared.
func TestShowHidesSecrets(t *testing.T) {
	c := Config{
		Name: "n", Join: []string{"a:1"}, Gossip: &GossipConfig{Key: "precious-1"},
		Client: &ClientConfig{S3: []S3Config{{Pattern: "logs-*", AccessKey: "precious-2", SecretKeyFile: "/k"}},
			Plugins: []PluginConfig{{Name: "p", Config: map[string]string{"password": "precious-3"}}}},
	}
	b, err := json.Marshal(c.Show())
	if err != nil {
		t.Fatal(err)
	}
	if data := string(b); strings.Contains(data, "precious") || strings.Contains(data, "password") {
		t.Error("want no secrets, got", data)
	}
	const want = `{"client":{"plugin":[{"config":"(hidden)","name":"p"}],"s3":[{"access_key":"(hidden)","bucket":"logs-*",` +
		`"secret_key_file":"/k"}]},"gossip":{"key":"(hidden)"},"join":["a:1"],"name":"n"}`
	if string(b) != want {
		t.Errorf("got %s, want %s", b, want)
	}
}
