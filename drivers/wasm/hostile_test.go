package wasm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

func prepare(t testing.TB, d *Driver, stateDir, module string) (*driverpb.PrepareResponse, error) {
	t.Helper()
	return d.Prepare(context.Background(), &driverpb.PrepareRequest{
		Run: "run", ConfigJson: moduleConfig(t, module), StateDir: stateDir, MemoryBytes: 128 << 20,
	})
}

// Prepare rejects each of these with its error and a hint how to build a proper module.
func TestPrepareRejectsInvalidModules(t *testing.T) {
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	wasi := func(name string) []wasmImport { return []wasmImport{{"wasi_snapshot_preview1", name, 0}} }
	for name, c := range map[string]struct {
		module        []byte
		wantMsg, hint string
	}{
		"empty":               {nil, "the module is empty", "GOOS=wasip1"},
		"cut in its header":   {noopModule[:6], "truncated", "GOOS=wasip1"},
		"cut in a section":    {noopModule[:len(noopModule)-5], "truncated or corrupt", "GOOS=wasip1"},
		"cut after a section": {noopModule[:14], "truncated or corrupt", "GOOS=wasip1"},
		"an ELF":              {self[:4096], "an ELF program", "GOOS=wasip1"},
		"text form":           {[]byte("(module)"), "WebAssembly's text form", "wasi-sdk"},
		"a component":         {[]byte("\x00asm\x0d\x00\x01\x00"), "component", "wasm32-wasip1"},
		"another version":     {[]byte("\x00asm\x02\x00\x00\x00"), "version 0x2", "GOOS=wasip1"},
		"no _start":           {guest{export: "main"}.bytes(), "no function _start", "GOOS=wasip1"},
		"a library":           {guest{export: "_initialize"}.bytes(), "a library", "c-shared"},
		"_start with a value": {guest{params: true}.bytes(), "takes or returns", "GOOS=wasip1"},
		"an import of nobody": {guest{imports: []wasmImport{{"env", "no_such", 0}}}.bytes(), "env.no_such", "link the library"},
		"an unknown of WASI":  {guest{imports: wasi("fd_teleport")}.bytes(), "wasi_snapshot_preview1.fd_teleport", "GOOS=wasip1"},
		"another signature":   {guest{imports: wasi("proc_exit")}.bytes(), "proc_exit with another signature", "GOOS=wasip1"},
		"a memory of nobody":  {guest{imports: []wasmImport{{"env", "memory", 2}}}.bytes(), "memory env.memory", "GOOS=wasip1"},
		"built for browsers":  {guest{imports: []wasmImport{{"gojs", "runtime.wasmExit", 0}}}.bytes(), "gojs.runtime.wasmExit", "GOOS=js"},
		"a tail call":         {guest{body: []byte{0x12, 0}}.bytes(), "uses tail calls", "-mno-tail-call"},
		"a tag":               {section(noopModule, 13, []byte{0, 0}), "uses exceptions", "-fno-exceptions"},
		"a throw of C++":      {guest{imports: []wasmImport{{"env", "__cxa_throw", 0}}}.bytes(), "__cxa_throw", "-fno-exceptions"},
		"a thread":            {guest{imports: []wasmImport{{"wasi", "thread-spawn", 0}}}.bytes(), "uses threads", "-pthread"},
		"an atomic fence":     {guest{memory: [2]byte{1, 1}, body: []byte{0xfe, 3, 0}}.bytes(), "uses threads", "-matomics"},
		"built by Emscripten": {guest{imports: []wasmImport{{"a", "b", 0}}}.bytes(), "a.b", "Emscripten's JavaScript"},
		"a bad body":          {guest{body: []byte{0xff, 0xff}}.bytes(), "not valid", "GOOS=wasip1"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := prepare(t, newDriver(t, Options{}), newState(t), writeFile(t, "m.wasm", c.module))
			e, ok := errors.AsType[*sheaf.Error](err)
			if !ok || e.Class != sheaf.Invalid || e.Field != "config.module" {
				t.Fatalf("prepare = %v, want a sheaf.Error of class invalid", err)
			}
			if !strings.Contains(e.Msg, c.wantMsg) || !strings.Contains(e.Hint, c.hint) {
				t.Errorf("got message %q, hint %q; want %q and %q in them", e.Msg, e.Hint, c.wantMsg, c.hint)
			}
		})
	}
}

func TestPrepareRejectsLocations(t *testing.T) {
	dir := t.TempDir()
	fifo := filepath.Join(dir, "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	huge := filepath.Join(dir, "huge")
	if err := os.WriteFile(huge, noopModule, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(huge, maxModuleBytes+1); err != nil {
		t.Fatal(err)
	}
	d, state := newDriver(t, Options{}), newState(t)
	for location, want := range map[string]struct {
		class   sheaf.Class
		wantMsg string
	}{
		"s3://bucket/program.wasm":  {sheaf.Unsupported, "s3://"},
		"https://host/program.wasm": {sheaf.Unsupported, "https://"},
		"ipfs://not-a-cid":          {sheaf.Unsupported, "ipfs://"},
		"HTTP://host.invalid/":      {sheaf.Unsupported, "http://"},
		"program.wasm":              {sheaf.Invalid, "not absolute"},
		"file://host/program.wasm":  {sheaf.Invalid, "no file on this node"},
		"/none/${partition.index}":  {sheaf.Invalid, "${partition.index}"},
		filepath.Join(dir, "none"):  {sheaf.Invalid, "does not exist"},
		dir:                         {sheaf.Invalid, "not a file"},
		fifo:                        {sheaf.Invalid, "not a file"},
		huge:                        {sheaf.TooLarge, "256 MiB"},
		"file:///%zz":               {sheaf.Invalid, "no URL"},
	} {
		config := []byte(`{"module": "` + location + `"}`)
		_, err := d.Prepare(context.Background(), &driverpb.PrepareRequest{ConfigJson: config, StateDir: state})
		if sheaf.ClassOf(err) != want.class || !strings.Contains(err.Error(), want.wantMsg) {
			t.Errorf("%s: %v (class %s), want %q of class %s", location, err, sheaf.ClassOf(err), want.wantMsg, want.class)
		}
		if e, ok := errors.AsType[*sheaf.Error](err); !ok || e.Field != "config.module" || e.Hint == "" {
			t.Errorf("%s: got %#v, want field config.module and a hint", location, err)
		}
	}
}

func TestPrepareChecksTheRun(t *testing.T) {
	d, state := newDriver(t, Options{}), newState(t)
	big := writeFile(t, "big.wasm", guest{memory: [2]byte{100, 0}}.bytes())
	for name, c := range map[string]struct {
		req     *driverpb.PrepareRequest
		wantMsg string
	}{
		"another digest": {&driverpb.PrepareRequest{PinnedDigest: "sha256:00"}, "was submitted with sha256:00"},
		"a network":      {&driverpb.PrepareRequest{Network: "host"}, "have none"},
		"little memory":  {&driverpb.PrepareRequest{MemoryBytes: 1 << 20}, "needs 6553600 bytes"},
	} {
		c.req.ConfigJson, c.req.StateDir = moduleConfig(t, big), state
		if _, err := d.Prepare(context.Background(), c.req); sheaf.ClassOf(err) != sheaf.Invalid ||
			!strings.Contains(err.Error(), c.wantMsg) {
			t.Errorf("%s: %v, want %q of class invalid", name, err, c.wantMsg)
		}
	}
	p, err := prepare(t, d, state, big)
	if err != nil {
		t.Fatal(err)
	}
	req := driverpb.PrepareRequest{ConfigJson: moduleConfig(t, big), StateDir: state, PinnedDigest: p.Digest, MemoryBytes: 100 * wasmPage,
		Network: "none"}
	if _, err := d.Prepare(context.Background(), &req); err != nil {
		t.Errorf("with its own digest and just enough memory: %v", err)
	}
}

// A module whose compilation takes all memory, or never ends, terminates its compiler and not the driver. Here
// another program replaces the compiler.
func TestPrepareOutlivesItsCompiler(t *testing.T) {
	module := writeFile(t, "m.wasm", noopModule)
	for script, wantMsg := range map[string]string{
		"exit 3":                                "crashed its compiler",
		"echo 'fatal error: out of memory' >&2": "too much memory",
		"kill -SEGV $$":                         "crashed its compiler",
		`printf '\377\377\377\377\377\377' >&4`: "crashed its compiler",
	} {
		d := newDriver(t, Options{Worker: []string{"/bin/sh", "-c", script}})
		if _, err := prepare(t, d, newState(t), module); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), wantMsg) {
			t.Errorf("%s: %v, want %q of class invalid", script, err, wantMsg)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	d := newDriver(t, Options{Worker: []string{"/bin/sh", "-c", "exec sleep 3600"}})
	got := make(chan error)
	go func() {
		_, err := d.Prepare(ctx, &driverpb.PrepareRequest{ConfigJson: moduleConfig(t, module), StateDir: newState(t)})
		got <- err
	}()
	cancel()
	if err := <-got; !errors.Is(err, context.Canceled) {
		t.Errorf("prepare after cancel: got %v, want context.Canceled", err)
	}
}
