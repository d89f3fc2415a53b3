package wasm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/sheaf"
)

// buildHint helps with most errors in modules.
const buildHint = "build a command for WASI preview 1: with Go, GOOS=wasip1 GOARCH=wasm go build; " +
	"with C or C++, wasi-sdk; with Rust, --target wasm32-wasip1"

// invalidModule returns a fault of the module itself.
func invalidModule(format string, args ...any) *fault {
	return &fault{class: string(sheaf.Invalid), msg: fmt.Sprintf(format, args...), hint: buildHint}
}

func (f *fault) err() error {
	return sheaf.Class(f.class).New(f.msg).WithField("config.module").WithLimit(f.limit).WithHint(f.hint)
}

// headerBytes is enough to identify a file.
const headerBytes = 64

// checkHeader identifies files that are not core modules by their first bytes.
func checkHeader(head []byte) *fault {
	magic := []byte("\x00asm")
	switch {
	case len(head) == 0:
		return invalidModule("the module is empty")
	case bytes.HasPrefix(head, magic) && len(head) < 8:
		return invalidModule("the module is truncated: it has only %d bytes", len(head))
	case bytes.HasPrefix(head, magic):
		switch version := binary.LittleEndian.Uint32(head[4:]); version {
		case 1:
			return nil
		case 0x1000d, 0x1000c, 0x1000b, 0x1000a:
			return invalidModule("the file is a WebAssembly component, not a module")
		default:
			return invalidModule("the module has version %#x, and only version 1 is supported", version)
		}
	}
	return invalidModule("the file is not a WebAssembly module but %s", describeFileType(head))
}

func describeFileType(head []byte) string {
	if format := decompress.Format(head); format != "" {
		return "a " + format + " file"
	}
	for _, k := range []struct{ prefix, name string }{
		{"\x7fELF", "an ELF program"},
		{"MZ", "a Windows program"},
		{"\xcf\xfa\xed\xfe", "a macOS program"},
		{"!<arch>", "an archive of object files"},
		{"#!", "a script"},
		{"(module", "WebAssembly's text form; convert it with wat2wasm"},
		{"PK\x03\x04", "a zip archive"},
		{"<", "a page of HTML or XML"},
	} {
		if bytes.HasPrefix(head, []byte(k.prefix)) {
			return k.name
		}
	}
	return fmt.Sprintf("something that begins with % x", head[:min(len(head), 8)])
}

// validateModule reports why a compiled module cannot run as a program.
func validateModule(c wazero.CompiledModule, host map[string]api.FunctionDefinition) *fault {
	for _, m := range c.ImportedMemories() {
		module, name, _ := m.Import()
		return invalidModule("the module imports the memory %s.%s, but must have its own memory", module, name)
	}
	for _, f := range c.ImportedFunctions() {
		module, name, _ := f.Import()
		hostFunc, ok := host[name]
		if !ok || module != wasi_snapshot_preview1.ModuleName {
			return missingImport(module, name)
		}
		if !slices.Equal(hostFunc.ParamTypes(), f.ParamTypes()) || !slices.Equal(hostFunc.ResultTypes(), f.ResultTypes()) {
			return invalidModule("the module imports the function %s.%s with another signature than it has here", module, name)
		}
	}
	start, ok := c.ExportedFunctions()["_start"]
	if !ok {
		f := invalidModule("the module exports no function _start, so it is not a program")
		if _, reactor := c.ExportedFunctions()["_initialize"]; reactor {
			f.msg = "the module is a library (it exports _initialize and no _start)"
			f.hint = "build a program: with Go, without -buildmode=c-shared; with wasi-sdk, without -mexec-model=reactor"
		}
		return f
	}
	if len(start.ParamTypes()) > 0 || len(start.ResultTypes()) > 0 {
		return invalidModule("the module's function _start takes or returns values")
	}
	return nil
}

// missingImport returns the fault of an import that nothing provides, with the tool that probably added it.
func missingImport(module, name string) *fault {
	f := invalidModule("the module imports the function %s.%s, which does not exist here", module, name)
	switch {
	case module == "wasi_unstable", module == "wasi_snapshot_preview0":
		f.hint = "the module is for a preview of WASI before preview 1; " + f.hint
	case module == "gojs", module == "go":
		f.hint = "the module is for a browser (GOOS=js); use GOOS=wasip1"
	case strings.Contains(module, ":"):
		f.hint = "the module is for the component model; " + f.hint
	case module == "env" && (strings.HasPrefix(name, "__cxa_") || strings.HasPrefix(name, "_Unwind_")):
		f.hint = "the module uses exceptions; " + exceptions.hint
	case module == "env" &&
		(strings.Contains(name, "emscripten") || strings.HasPrefix(name, "invoke_") || strings.HasPrefix(name, "__syscall_")),
		module == "a": // as Emscripten shortens names
		f.hint = "the module is for a browser, and needs Emscripten's JavaScript; build it with wasi-sdk instead"
	case module == "wbg", strings.HasPrefix(module, "__wbindgen"), strings.HasSuffix(module, ".js"):
		f.hint = "the module is for a browser, and needs JavaScript; build it without wasm-bindgen, with --target wasm32-wasip1"
	case module == "env":
		f.hint = "link the library that has this function, or leave out its callers: a module gets only the functions of WASI"
	}
	return f
}

// compileFault explains why wazero rejected a module.
func compileFault(err error) *fault {
	msg := firstLines(err.Error(), 1)
	if strings.Contains(msg, "EOF") || strings.Contains(msg, "unexpected end") {
		return invalidModule("the module is truncated or corrupt: %s", msg)
	}
	if f, ok := disabledFeature(msg); ok {
		return f.fault()
	}
	if strings.Contains(msg, "feature") && strings.Contains(msg, "disabled") {
		return invalidModule("the module uses a WebAssembly feature that is not supported: %s", msg)
	}
	return invalidModule("the module is not valid: %s", msg)
}

const (
	// trapLines and trapBytes bound the description of a trap: the cause and the innermost calls.
	trapLines = 6
	trapBytes = 1 << 10
)

// firstLines returns the first n lines of s.
func firstLines(s string, n int) string {
	lines := strings.SplitN(strings.TrimSpace(s), "\n", n+1)
	s = strings.Join(lines[:min(len(lines), n)], "\n")
	return strings.ToValidUTF8(s[:min(len(s), trapBytes)], "")
}
