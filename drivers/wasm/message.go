package wasm

import "encoding/binary"

// setupMessage configures a worker for its whole life.
type setupMessage struct {
	compiler bool     // may write to the first writable directory, and runs no guests
	confine  bool     // restrict access to the listed directories
	readOnly []string // directories
	writable []string
	ownDir   string // for the /tmp of its guests; a compiler has none
}

// readyMessage is a worker's first message.
type readyMessage struct {
	thread uint64 // the thread that runs guests
}

// moduleRef names a prepared module.
type moduleRef struct {
	digest string // sha256, hex
	dir    string // holds module.wasm and the compile cache
}

// loadResult is the result of a compilation.
type loadResult struct {
	fault     *fault // nil: the module can run
	minMemory uint64 // bytes
}

// fault is a sheaf.Error in a worker's message.
type fault struct{ class, msg, hint, limit string }

// runMessage is one execution.
type runMessage struct {
	number uint64 // in claims; 0 if only the worker can have it
	module moduleRef
	memory uint64 // limit of the guest's memory in bytes
	disk   uint64 // limit of its /tmp; 0 for none
	args   []string
	env    []string // NAME=value
	mounts []mount
}

type mount struct {
	source, target string
	readOnly       bool
	noSymlinks     bool
}

// The first byte of a log frame names its stream.
const (
	logStdout byte = 1
	logStderr byte = 2
)

// exitMessage describes the end of an execution.
type exitMessage struct {
	code       int64
	notStarted bool
	trapped    bool
	outOfMem   bool
	message    string
	cpuNs      uint64
	wallNs     uint64
	startedMs  uint64 // Unix time
	peak       uint64 // bytes of guest memory
}

func (s *setupMessage) append(b []byte) []byte {
	b = appendBool(b, s.compiler)
	b = appendBool(b, s.confine)
	b = appendStrings(b, s.readOnly)
	return appendString(appendStrings(b, s.writable), s.ownDir)
}

func decodeSetup(body []byte) (s setupMessage, err error) {
	d := decoder{b: body}
	s.compiler, s.confine = d.bool(), d.bool()
	s.readOnly, s.writable, s.ownDir = d.strings(), d.strings(), d.string()
	return s, d.end()
}

func (r *readyMessage) append(b []byte) []byte { return binary.AppendUvarint(b, r.thread) }

func decodeReady(body []byte) (r readyMessage, err error) {
	d := decoder{b: body}
	r.thread = d.uint()
	return r, d.end()
}

func (m *moduleRef) append(b []byte) []byte {
	return appendString(appendString(b, m.digest), m.dir)
}

func decodeModule(body []byte) (m moduleRef, err error) {
	d := decoder{b: body}
	m.digest, m.dir = d.string(), d.string()
	return m, d.end()
}

func (l *loadResult) append(b []byte) []byte {
	b = appendBool(b, l.fault != nil)
	if f := l.fault; f != nil {
		for _, s := range []string{f.class, f.msg, f.hint, f.limit} {
			b = appendString(b, s)
		}
	}
	return binary.AppendUvarint(b, l.minMemory)
}

func decodeLoadResult(body []byte) (l loadResult, err error) {
	d := decoder{b: body}
	if d.bool() {
		l.fault = &fault{class: d.string(), msg: d.string(), hint: d.string(), limit: d.string()}
	}
	l.minMemory = d.uint()
	return l, d.end()
}

func (r *runMessage) append(b []byte) []byte {
	b = binary.AppendUvarint(b, r.number)
	b = r.module.append(b)
	b = binary.AppendUvarint(b, r.memory)
	b = binary.AppendUvarint(b, r.disk)
	b = appendStrings(b, r.args)
	b = appendStrings(b, r.env)
	b = binary.AppendUvarint(b, uint64(len(r.mounts)))
	for _, m := range r.mounts {
		b = appendString(appendString(b, m.source), m.target)
		b = appendBool(appendBool(b, m.readOnly), m.noSymlinks)
	}
	return b
}

// decodeRun decodes a run. It reuses the equal strings of last, the run before it.
func decodeRun(body []byte, last *runMessage) (r runMessage, err error) {
	d := decoder{b: body}
	r.number = d.uint()
	r.module.digest, r.module.dir = d.internString(last.module.digest), d.internString(last.module.dir)
	r.memory, r.disk = d.uint(), d.uint()
	r.args, r.env = d.internStrings(last.args), d.internStrings(last.env)
	for n := d.count(); n > 0 && !d.bad; n-- {
		r.mounts = append(r.mounts, mount{source: d.string(), target: d.string(), readOnly: d.bool(), noSymlinks: d.bool()})
	}
	return r, d.end()
}

func (e *exitMessage) append(b []byte) []byte {
	b = binary.AppendVarint(b, e.code)
	b = appendBool(b, e.notStarted)
	b = appendBool(b, e.trapped)
	b = appendBool(b, e.outOfMem)
	b = appendString(b, e.message)
	for _, n := range []uint64{e.cpuNs, e.wallNs, e.startedMs, e.peak} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func decodeExit(body []byte) (e exitMessage, err error) {
	d := decoder{b: body}
	e.code = d.int()
	e.notStarted, e.trapped, e.outOfMem = d.bool(), d.bool(), d.bool()
	e.message = d.string()
	e.cpuNs, e.wallNs, e.startedMs, e.peak = d.uint(), d.uint(), d.uint(), d.uint()
	return e, d.end()
}
