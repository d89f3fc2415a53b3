package builtin_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/builtin"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

// The test binary serves plugins the way the agent does.
func TestMain(m *testing.M) {
	if handled, code := builtin.PluginMain(os.Args[1:]); handled {
		os.Exit(code)
	}
	os.Exit(m.Run())
}

func TestEveryDriver(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	schemas := schema.BuiltIn()
	for _, name := range schema.Names() {
		t.Run(name, func(t *testing.T) {
			block := schemas[name]
			if block.Driver != name || len(block.Attributes) == 0 {
				t.Errorf("got schema %+v, want the driver's name and attributes", block)
			}
			for i, a := range block.Attributes {
				if a.Name == "" || a.Kind == "" || a.Doc == "" {
					t.Errorf("got attribute %+v, want a name, a kind and a doc", a)
				}
				if slices.ContainsFunc(block.Attributes[:i], func(b sheaf.ConfigAttribute) bool { return a.Name == b.Name }) {
					t.Errorf("got attribute %q twice, want once", a.Name)
				}
			}
			d, err := builtin.New(name)
			if err != nil {
				t.Fatal(err)
			}
			if fp, err := d.Fingerprint(t.Context()); err != nil || fp.GetName() != name {
				t.Errorf("in-process fingerprint: got %v, %v, want name %q", fp, err, name)
			}

			h := plugin.NewHost(plugin.Config{Name: name, Command: []string{self, "plugin", name}, SocketDir: t.TempDir()})
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- h.Run(ctx) }()
			if fp, err := h.Fingerprint(t.Context()); err != nil || fp.GetName() != name {
				t.Errorf("plugin fingerprint: got %v, %v, want name %q", fp, err, name)
			}
			cancel()
			<-ended
		})
	}
}

func TestUnknownDriverListsKnownDrivers(t *testing.T) {
	_, err := builtin.New("qemu")
	e, ok := errors.AsType[*sheaf.Error](err)
	if !ok || e.Class != sheaf.Invalid || !strings.Contains(e.Msg, `"qemu"`) {
		t.Fatalf("got error %#v, want class invalid with the driver's name", err)
	}
	for _, name := range schema.Names() {
		if !strings.Contains(e.Hint, name) {
			t.Errorf("got hint %q, want it to list %q", e.Hint, name)
		}
	}
}

func TestPluginMainIgnoresOtherCommands(t *testing.T) {
	for _, args := range [][]string{nil, {"plugin"}, {"job", "run"}, {"exec", "plugin"}} {
		if handled, _ := builtin.PluginMain(args); handled {
			t.Errorf("%q: got handled, want it ignored", args)
		}
	}
	if handled, code := builtin.PluginMain([]string{"plugin", "no-such-driver"}); !handled || code == 0 {
		t.Errorf("unknown plugin: got handled %v with code %d, want handled with a failure", handled, code)
	}
}
