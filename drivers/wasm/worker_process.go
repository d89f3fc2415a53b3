package wasm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/data/rmtree"
)

// spawner starts worker processes.
type spawner struct {
	command []string
	groups  cgroupManager

	mu       sync.Mutex
	stateDir string
}

// commandLine sets the agent's state directory as the last argument of workers, by which leftover workers are found,
// and returns their whole command line.
func (s *spawner) commandLine(stateDir string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stateDir != "" {
		s.stateDir = stateDir
	}
	return append(slices.Clone(s.command), s.stateDir)
}

// workersDir returns the parent of the workers' own directories, or "" without a state directory.
func (s *spawner) workersDir() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stateDir == "" {
		return ""
	}
	return filepath.Join(s.stateDir, "wasm-workers")
}

func (s *spawner) createOwnDir() (string, error) {
	if err := os.MkdirAll(s.workersDir(), 0o700); err != nil {
		return "", err
	}
	return os.MkdirTemp(s.workersDir(), "")
}

// workerProcess is the driver's side of a worker process. One goroutine at a time uses it; any may call kill.
type workerProcess struct {
	cmd             *exec.Cmd
	commands        *os.File
	events          *os.File
	lifeline        *os.File
	frames          *frameReader
	output          *outputBuffer
	buf             []byte
	ownDir          string       // see setupMessage
	scope           *accessScope // its access to files; nil: not confined
	loadedModules   []string     // digests of its compiled modules, in the worker's order
	oomOffset       *int32       // nil before its first execution
	oomKillsAtStart uint64       // OOM kills of the machine when it started
	cpuNs           uint64       // sum of its executions
	idleSince       time.Time    // idle since then; owned by the pool
	thread          uint64       // ID of the worker's thread that runs guests; 0 before awaitReady

	claims       *claimTable
	lastDuration time.Duration // by its last execution
	pipelined    []*execution  // sent to it behind the running one, in order; owned by the pool

	wake chan *execution // capacity 1; closed to end an idle worker
}

// workerEnv is a worker's whole environment. Two threads may run Go code: one for the guest, and one for the garbage collector. GOGC lets
// more garbage accumulate than the default: a worker holds little, and would otherwise collect at every 4 MB, which some hundred short
// executions leave behind.
var workerEnv = []string{"GOMAXPROCS=2", "GOGC=200"}

// maxCompilerCores bounds the cores of one compilation. Each needs memory for the function that it compiles.
const maxCompilerCores = 4

// spawn starts a worker. The caller must close it.
func (s *spawner) spawn(setup setupMessage) (_ *workerProcess, err error) {
	c := &workerProcess{wake: make(chan *execution, 1), oomKillsAtStart: oomKills()}
	var childFiles []*os.File
	defer func() {
		for _, f := range childFiles {
			f.Close()
		}
		if err != nil {
			c.closeFiles()
			if c.claims != nil {
				c.claims.close()
			}
			err = fmt.Errorf("start wasm worker: %w", err)
		}
	}()
	env := workerEnv
	if setup.compiler {
		env = []string{fmt.Sprint("GOMAXPROCS=", min(runtime.GOMAXPROCS(0), maxCompilerCores)), "GOGC=200"}
	} else if c.ownDir, err = s.createOwnDir(); err != nil {
		return nil, err
	}
	setup.ownDir = c.ownDir
	pipe := func(parentEnd **os.File, childReads bool) {
		r, w, e := os.Pipe()
		switch {
		case e != nil:
			err = e
		case childReads:
			*parentEnd, childFiles = w, append(childFiles, r)
		default:
			*parentEnd, childFiles = r, append(childFiles, w)
		}
	}
	var output *os.File
	pipe(&c.commands, true)
	pipe(&c.events, false)
	pipe(&c.lifeline, true)
	pipe(&output, false)
	if err != nil {
		if output != nil {
			output.Close()
		}
		return nil, err
	}
	claims, file, err := newClaimTable()
	if err != nil {
		output.Close()
		return nil, err
	}
	c.claims, childFiles = claims, append(childFiles, file)
	line := s.commandLine("")
	c.cmd = &exec.Cmd{
		Path: line[0], Args: line, Env: env, Dir: "/",
		Stdout: childFiles[3], Stderr: childFiles[3], ExtraFiles: []*os.File{childFiles[0], childFiles[1], childFiles[2], file},
		// A process group of its own: the driver decides when a worker exits, not the terminal.
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
	}
	if err = c.cmd.Start(); err != nil {
		output.Close()
		return nil, err
	}
	c.output = captureOutput(output)
	c.frames = newFrameReader(c.events, readBuffer)
	if err = c.send(kindSetup, setup.append); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *workerProcess) send(k frameKind, body func([]byte) []byte) error {
	c.buf = appendFrame(c.buf[:0], k, body)
	if n := len(c.buf); n > maxFrame {
		return fmt.Errorf("args, env and mounts take %d bytes (limit %d)", n, maxFrame)
	}
	_, err := c.commands.Write(c.buf)
	return err
}

// awaitReady waits until the worker can run guests.
func (c *workerProcess) awaitReady() error {
	k, body, err := c.frames.next()
	if err != nil {
		return err
	}
	if k != kindReady {
		return fmt.Errorf("the worker's first frame is of kind %d", k)
	}
	r, err := decodeReady(body)
	c.thread = r.thread
	return err
}

// load has the worker compile a module or read it from the cache.
func (c *workerProcess) load(ref moduleRef) (loadResult, error) {
	if err := c.send(kindLoad, ref.append); err != nil {
		return loadResult{}, err
	}
	k, body, err := c.frames.next()
	if err != nil {
		return loadResult{}, err
	}
	if k != kindLoaded {
		return loadResult{}, fmt.Errorf("unexpected response to a load: frame of kind %d", k)
	}
	return decodeLoadResult(body)
}

// kill terminates the process in any state. The events that it has written stay readable.
func (c *workerProcess) kill() { _ = c.cmd.Process.Kill() }

// close kills the process if it is running, waits for it and frees its resources.
func (c *workerProcess) close() {
	c.kill()
	_ = c.cmd.Wait() // ProcessState has the result
	c.output.wait()
	c.closeFiles()
}

func (c *workerProcess) closeFiles() {
	for _, f := range []*os.File{c.commands, c.events, c.lifeline} {
		if f != nil {
			f.Close()
		}
	}
	if c.ownDir != "" {
		_ = rmtree.Tree(c.ownDir) // otherwise the next Recover removes it
	}
}

// cpuDemand returns for how long the worker's thread has run or waited for a CPU; 0 if the kernel does not
// report it.
func (c *workerProcess) cpuDemand() time.Duration {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/schedstat", c.cmd.Process.Pid, c.thread))
	if err != nil {
		return 0
	}
	var sum time.Duration // of the first two numbers; less if the format differs
	for i, number := range strings.Fields(string(stat)) {
		if n, err := strconv.ParseInt(number, 10, 64); err == nil && i < 2 {
			sum += time.Duration(n)
		}
	}
	return sum
}

// hasModule reports whether the worker has the compiled module in memory.
func (c *workerProcess) hasModule(digest string) bool {
	return slices.Contains(c.loadedModules, digest)
}

// touchModule records that the worker runs the module. The worker updates its own list in the same way.
func (c *workerProcess) touchModule(digest string) {
	if len(c.loadedModules) > 0 && c.loadedModules[0] == digest {
		return
	}
	c.loadedModules = slices.Insert(slices.DeleteFunc(c.loadedModules, func(d string) bool { return d == digest }), 0, digest)
	c.loadedModules = c.loadedModules[:min(len(c.loadedModules), workerModules)]
}
