package wasm

import (
	"fmt"
	"testing"

	"github.com/tetratelabs/wazero"
)

// A guest gets exactly the config of its own run, whatever ran before.
func TestConfigCache(t *testing.T) {
	runs := []runMessage{
		{args: []string{"a"}, env: []string{"I=1", "RUN=x"}},
		{args: []string{"a"}, env: []string{"I=2", "RUN=x"}},
		{args: []string{"a"}, env: []string{"I=2", "RUN=x", "SECRET=s"}},
		{args: []string{"a"}, env: []string{"I=3", "RUN=x"}},
		{args: []string{"b"}, env: []string{"I=3", "RUN=x"}},
		{args: []string{"b"}, env: []string{"I=3", "RUN"}},
		{args: []string{"b"}, env: []string{"RUN=", "I=3"}},
		{args: []string{"b"}, env: []string{"I=1", "I=2"}},
		{args: []string{"b"}, env: []string{"I=3", "I=2"}},
		{args: []string{"b"}},
		{},
		{env: []string{"I=1"}},
	}
	base := wazero.NewModuleConfig()
	var c configCache
	for i, r := range runs {
		var first configCache
		got, want := fmt.Sprintf("%+v", c.get(base, &r)), fmt.Sprintf("%+v", first.get(base, &r))
		if got != want {
			t.Errorf("run %d gets %s, want %s", i, got, want)
		}
	}
}
