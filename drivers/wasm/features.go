package wasm

import (
	"encoding/binary"
	"strings"

	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
)

// A feature that modules must not use, and how to build one without it. RATIONALE.md has the reasons.
type feature struct{ name, hint string }

var (
	exceptions = feature{"exceptions", "build it without them: with C++, -fno-exceptions; with C, without setjmp and " +
		"-mexception-handling; with Rust, panic = \"abort\""}
	tailCalls = feature{"tail calls", "build it without them: with clang, -mno-tail-call; with Rust, -C target-feature=-tail-call"}
	threads   = feature{"threads", "build it without them: for wasm32-wasip1 instead of wasm32-wasip1-threads, and without -pthread " +
		"and -matomics; partitions run in parallel instead"}
)

func (f feature) fault() *fault {
	x := invalidModule("the module uses %s, which are not supported", f.name)
	x.hint = f.hint
	return x
}

// The IDs of sections, the kinds of imports, and the flags of limits.
const (
	importSection, memorySection, tagSection = 2, 5, 13

	functionImport, tableImport, memoryImport, globalImport, tagImport = 0, 1, 2, 3, 4

	hasMaximum, isShared = 1, 2
)

// checkFeatures finds what a module's sections say against running it, which takes no time beside a compilation. It leaves everything
// malformed to wazero.
func checkFeatures(code []byte) *fault {
	var foreign *fault // a feature explains more than the imports that come with it
	for r := (reader{code[min(len(code), 8):]}); len(r.rest) > 0; {
		id := r.number()
		switch section := (reader{r.bytes()}); id {
		case tagSection:
			return exceptions.fault()
		case memorySection:
			if section.number() > 0 && section.limits()&isShared != 0 {
				return threads.fault()
			}
		case importSection:
			var used *fault
			if used, foreign = checkImports(&section); used != nil {
				return used
			}
		}
	}
	return foreign
}

// checkImports returns a feature that the imports need, and the first function that is not from WASI.
func checkImports(r *reader) (used, foreign *fault) {
	for count := r.number(); count > 0 && len(r.rest) > 0; count-- {
		module, name := string(r.bytes()), string(r.bytes())
		if len(r.rest) == 0 {
			break
		}
		switch r.number() {
		case functionImport:
			r.number()
			if module == "wasi" && name == "thread-spawn" {
				return threads.fault(), nil
			} else if foreign == nil && module != wasi_snapshot_preview1.ModuleName {
				foreign = missingImport(module, name)
			}
		case tableImport:
			r.number()
			r.limits()
		case memoryImport:
			if r.limits()&isShared != 0 {
				return threads.fault(), nil
			}
		case globalImport:
			r.number()
			r.number()
		case tagImport:
			return exceptions.fault(), nil
		default:
			return nil, foreign
		}
	}
	return nil, foreign
}

// disabledFeature returns the feature for which wazero has rejected an instruction. Only its message says that.
func disabledFeature(message string) (feature, bool) {
	for word, f := range map[string]feature{"tail-call": tailCalls, "exception-handling": exceptions, `"threads"`: threads} {
		if strings.Contains(message, word) {
			return f, true
		}
	}
	return feature{}, false
}

// reader reads the binary format. After an error it is empty, and returns zeros.
type reader struct{ rest []byte }

func (r *reader) number() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		r.rest = nil
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

func (r *reader) bytes() (b []byte) {
	if n := r.number(); n <= uint64(len(r.rest)) {
		b, r.rest = r.rest[:n], r.rest[n:]
		return b
	}
	r.rest = nil
	return nil
}

// limits returns the flags of the limits of a memory or a table.
func (r *reader) limits() uint64 {
	flags := r.number()
	if r.number(); flags&hasMaximum != 0 {
		r.number()
	}
	return flags
}
