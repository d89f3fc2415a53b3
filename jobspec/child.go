package jobspec

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime/debug"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// ChildArg is the first argument of the child process that evaluates a jobspec.
const ChildArg = "jobspec-eval"

// Limits on the child. A typical jobspec takes milliseconds and a few megabytes.
const (
	childCPULimit    = 5 * time.Second // CPU time
	childHeapLimit   = 192 << 20       // soft limit of Go's garbage collector
	childDataLimit   = 512 << 20       // hard limit of the kernel
	childStackLimit  = 64 << 20        // recursion ends here instead of at Go's default of 1 GB
	maxChildResponse = 4 * MaxJob      // a larger response cannot be a valid job
	maxChildRequest  = 4 * MaxSource   // source, variables and schemas
)

// exitCPULimit is the exit code of a child that has used up its CPU time. Go's runtime exits with 2 when memory or stack run out.
const exitCPULimit = 3

// childRequest is the input of a child.
type childRequest struct {
	Source  Source
	Options Options
	MaxJobs int
	// Dir and Home replace those of Source, because JSON strings lose bytes that are not UTF-8.
	Dir, Home []byte
}

// childResponse is the output of a child.
type childResponse struct {
	Jobs        []*sheaf.Job
	Warnings    Warnings
	Diagnostics Diagnostics
	Fault       string // a bug: the panic of Eval
}

// IsChild reports whether a process with these arguments (os.Args) must call ChildMain.
func IsChild(args []string) bool { return len(args) > 1 && args[1] == ChildArg }

// ChildMain evaluates the request from in, writes the response to out, and returns the exit code. It permanently limits
// the memory and CPU time of this process.
func ChildMain(_ []string, in io.Reader, out io.Writer) int {
	debug.SetMaxStack(childStackLimit)
	debug.SetMemoryLimit(childHeapLimit)
	if err := limitProcess(); err != nil {
		_ = json.NewEncoder(out).Encode(childResponse{Fault: err.Error()})
		return 0
	}
	var req childRequest
	if err := json.NewDecoder(in).Decode(&req); err != nil {
		return 1
	}
	req.Source.Dir, req.Source.Home = string(req.Dir), string(req.Home)
	if json.NewEncoder(out).Encode(handleChildRequest(req)) != nil {
		return 1
	}
	return 0
}

// handleChildRequest evaluates a request. It reports a panic as a bug.
func handleChildRequest(req childRequest) (a childResponse) {
	defer func() {
		if x := recover(); x != nil {
			a = childResponse{Fault: fmt.Sprint(x)}
		}
	}()
	jobs, warnings, err := evalJobs(req.Source, req.Options, req.MaxJobs)
	if err == nil {
		return childResponse{Jobs: jobs, Warnings: warnings}
	}
	if !errors.As(err, &a.Diagnostics) {
		a.Fault = err.Error()
	}
	return a
}

// runChild evaluates a jobspec in a child process. A child that exits without a response has reached one of its limits, which is
// the fault of the source.
func runChild(ctx context.Context, src Source, opts Options, limit int) ([]*sheaf.Job, Warnings, error) {
	argv, err := opts.childCommand()
	if err != nil {
		return nil, nil, fmt.Errorf("find this executable: %w", err)
	}
	opts.Exec = nil
	body, err := json.Marshal(childRequest{Source: src, Options: opts, MaxJobs: limit, Dir: []byte(src.Dir), Home: []byte(src.Home)})
	if err != nil {
		return nil, nil, fmt.Errorf("encode the jobspec: %w", err)
	}
	if len(body) > 2*maxChildRequest {
		return nil, nil,
			Diagnostics{limitDiagnostic(src, "source, variables and schemas together are too large", fmt.Sprint(maxChildRequest))}
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, childTimeout)
	defer cancel()
	cmd := exec.CommandContext(timeoutCtx, argv[0], argv[1:]...)
	cmd.Env = []string{"GOTRACEBACK=none"}
	cmd.Dir = "/"
	cmd.Stdin = bytes.NewReader(body)
	stdout := &limitedBuffer{max: maxChildResponse}
	cmd.Stdout = stdout
	cmd.WaitDelay = time.Second
	err = cmd.Run()

	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return nil, nil, fmt.Errorf("evaluate %s: %w", src.Name, context.Cause(ctx))
	case timeoutCtx.Err() != nil,
		errors.As(err, &exit) && (exit.ExitCode() == exitCPULimit || exit.UserTime()+exit.SystemTime() >= childCPULimit):
		return nil, nil, Diagnostics{limitDiagnostic(src, "evaluating the jobspec takes too long", childCPULimit.String())}
	case stdout.full:
		return nil, nil, Diagnostics{limitDiagnostic(src, "the jobspec makes a job that is too large", fmt.Sprintf("%d bytes", MaxJob))}
	case errors.As(err, &exit):
		return nil, nil,
			Diagnostics{limitDiagnostic(src, "evaluating the jobspec takes too much memory or recursion",
				fmt.Sprintf("%d MiB", childDataLimit>>20))}
	case err != nil:
		return nil, nil, fmt.Errorf("start the process that evaluates jobspecs: %w", err)
	}
	var a childResponse
	if err := json.Unmarshal(stdout.buf.Bytes(), &a); err != nil {
		return nil, nil, fmt.Errorf("read the response of the process that evaluates jobspecs: %w", err)
	}
	if a.Fault != "" {
		return nil, nil, fmt.Errorf("evaluate %s: %s", src.Name, a.Fault)
	}
	if len(a.Diagnostics) > 0 {
		return nil, nil, a.Diagnostics
	}
	if len(a.Jobs) == 0 {
		return nil, nil, errors.New("the process that evaluates jobspecs returned no job")
	}
	return a.Jobs, a.Warnings, nil
}

func limitDiagnostic(src Source, msg, limit string) Diagnostic {
	return Diagnostic{File: src.Name, Problem: sheaf.Invalid.New(msg).WithLimit(limit).
		WithHint("look for for-expressions and functions that multiply lists or text, and write out what they make")}
}

// errTooLong is the error of [limitedBuffer] for a write beyond its limit.
var errTooLong = errors.New("response is too long")

// limitedBuffer is a buffer for at most max bytes. It does not embed bytes.Buffer, because io.Copy would bypass Write and
// call its ReadFrom.
type limitedBuffer struct {
	buf  bytes.Buffer
	max  int
	full bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.buf.Len()+len(p) > b.max {
		b.full = true
		return 0, errTooLong
	}
	return b.buf.Write(p)
}
