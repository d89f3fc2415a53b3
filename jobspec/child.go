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
	childTime   = 5 * time.Second // CPU time
	childHeap   = 192 << 20       // soft limit of Go's garbage collector
	childData   = 512 << 20       // hard limit of the kernel
	childStack  = 64 << 20        // recursion ends here instead of at Go's default of 1 GB
	childAnswer = 4 * MaxJob      // a larger answer cannot be a valid job
	childInput  = 4 * MaxSource   // source, variables and schemas
)

// request is the input of a child.
type request struct {
	Source  Source
	Options Options
	// Dir and Home replace those of Source, because JSON strings lose bytes that are not UTF-8.
	Dir, Home []byte
}

// answer is the output of a child.
type answer struct {
	Job         *sheaf.Job
	Warnings    Warnings
	Diagnostics Diagnostics
	Fault       string // a bug: the panic of Eval
}

// IsChild reports whether a process with these arguments (os.Args) must call ChildMain.
func IsChild(args []string) bool { return len(args) > 1 && args[1] == ChildArg }

// ChildMain evaluates the request from in, writes the answer to out, and returns the exit code. It permanently limits
// the memory and CPU time of this process.
func ChildMain(_ []string, in io.Reader, out io.Writer) int {
	debug.SetMaxStack(childStack)
	debug.SetMemoryLimit(childHeap)
	if err := limitProcess(); err != nil {
		_ = json.NewEncoder(out).Encode(answer{Fault: err.Error()})
		return 0
	}
	var req request
	if err := json.NewDecoder(in).Decode(&req); err != nil {
		return 1
	}
	req.Source.Dir, req.Source.Home = string(req.Dir), string(req.Home)
	if json.NewEncoder(out).Encode(answerTo(req)) != nil {
		return 1
	}
	return 0
}

// answerTo evaluates a request. It reports a panic as a bug.
func answerTo(req request) (a answer) {
	defer func() {
		if x := recover(); x != nil {
			a = answer{Fault: fmt.Sprint(x)}
		}
	}()
	job, warnings, err := Eval(req.Source, req.Options)
	if err == nil {
		return answer{Job: job, Warnings: warnings}
	}
	if !errors.As(err, &a.Diagnostics) {
		a.Fault = err.Error()
	}
	return a
}

// runChild evaluates a jobspec in a child process. A child that ends without an answer has reached one of its limits,
// which is the fault of the source.
func runChild(ctx context.Context, src Source, opts Options) (*sheaf.Job, Warnings, error) {
	argv, err := opts.childCommand()
	if err != nil {
		return nil, nil, fmt.Errorf("find this executable: %w", err)
	}
	opts.Exec = nil
	body, err := json.Marshal(request{Source: src, Options: opts, Dir: []byte(src.Dir), Home: []byte(src.Home)})
	if err != nil {
		return nil, nil, fmt.Errorf("encode the jobspec: %w", err)
	}
	if len(body) > 2*childInput {
		return nil, nil, Diagnostics{tooMuch(src, "source, variables and schemas together are too large", fmt.Sprint(childInput))}
	}

	timed, cancel := context.WithTimeout(ctx, childPatience)
	defer cancel()
	cmd := exec.CommandContext(timed, argv[0], argv[1:]...)
	cmd.Env = []string{"GOTRACEBACK=none"}
	cmd.Dir = "/"
	cmd.Stdin = bytes.NewReader(body)
	stdout := &bounded{max: childAnswer}
	cmd.Stdout = stdout
	cmd.WaitDelay = time.Second
	err = cmd.Run()

	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return nil, nil, fmt.Errorf("evaluate %s: %w", src.Name, context.Cause(ctx))
	case timed.Err() != nil, errors.As(err, &exit) && cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime() >= childTime:
		return nil, nil, Diagnostics{tooMuch(src, "evaluating the jobspec takes too long", childTime.String())}
	case stdout.full:
		return nil, nil, Diagnostics{tooMuch(src, "the jobspec makes a job that is too large", fmt.Sprintf("%d bytes", MaxJob))}
	case errors.As(err, &exit):
		return nil, nil,
			Diagnostics{tooMuch(src, "evaluating the jobspec takes too much memory or recursion", fmt.Sprintf("%d MiB", childData>>20))}
	case err != nil:
		return nil, nil, fmt.Errorf("start the process that evaluates jobspecs: %w", err)
	}
	var a answer
	if err := json.Unmarshal(stdout.buf.Bytes(), &a); err != nil {
		return nil, nil, fmt.Errorf("read the answer of the process that evaluates jobspecs: %w", err)
	}
	if a.Fault != "" {
		return nil, nil, fmt.Errorf("evaluate %s: %s", src.Name, a.Fault)
	}
	if len(a.Diagnostics) > 0 {
		return nil, nil, a.Diagnostics
	}
	if a.Job == nil {
		return nil, nil, errors.New("the process that evaluates jobspecs gave no answer")
	}
	return a.Job, a.Warnings, nil
}

func tooMuch(src Source, msg, limit string) Diagnostic {
	return Diagnostic{File: src.Name, Problem: sheaf.Invalid.New(msg).WithLimit(limit).
		WithHint("look for for-expressions and functions that multiply lists or text, and write out what they make")}
}

// errTooLong is the error of [bounded] for a write beyond its limit.
var errTooLong = errors.New("answer is too long")

// bounded is a buffer for at most max bytes. It does not embed bytes.Buffer, because io.Copy would bypass Write and
// call its ReadFrom.
type bounded struct {
	buf  bytes.Buffer
	max  int
	full bool
}

func (b *bounded) Write(p []byte) (int, error) {
	if b.buf.Len()+len(p) > b.max {
		b.full = true
		return 0, errTooLong
	}
	return b.buf.Write(p)
}
