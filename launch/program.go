package launch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/tempfile"
)

const (
	// maxOutput bounds what is read of a program's output: a line of 400 bytes for each node of the largest pool.
	maxOutput = 4 << 20
	// maxMessage is how much of the end of a scheduler's message is kept.
	maxMessage = 1000
	// stdinDelay is how long a program's children may keep its unread stdin open.
	stdinDelay = time.Second
)

// withheld lists the variables that a launched node must not inherit: the launcher's own permissions, and the size of an allocation
// in which it runs.
var withheld = []string{"SHEAF_TOKEN", "SLURM_JOB_END_TIME", "SLURM_CPUS_ON_NODE", "SLURM_MEM_PER_NODE", "SLURM_MEM_PER_CPU"}

// launchEnv returns the variables that launched programs inherit.
func launchEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool {
		key, _, _ := strings.Cut(entry, "=")
		return slices.Contains(withheld, key)
	})
}

// runProgram runs a program with the variables env, and returns its stdout. An error has the end of its stderr. The output goes to
// files, so that a process that it leaves in the background neither delays it nor dies of a closed pipe.
func runProgram(ctx context.Context, stdin string, env []string, name string, args ...string) (string, error) {
	var files [2]*os.File
	for i := range files {
		f, err := tempfile.Create("")
		if err != nil {
			return "", err
		}
		defer f.Close()
		files[i] = f
	}
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout, cmd.Stderr = files[0], files[1]
	cmd.WaitDelay = stdinDelay
	cmd.Env = env
	err := cmd.Run()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		if message := fileTail(files[1], strings.TrimSpace(stdin)); message != "" {
			return "", fmt.Errorf("%w: %s", err, message)
		}
		return "", err
	}
	out, err := io.ReadAll(io.NewSectionReader(files[0], 0, maxOutput+1))
	if len(out) > maxOutput {
		return "", fmt.Errorf("its output exceeds %d bytes", maxOutput)
	}
	return string(out), err
}

// fileTail returns the end of a file as a message, or "". It omits a secret, which a script with set -x prints: everybody who reads
// the pool sees the message.
func fileTail(f *os.File, secret string) string {
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	tail, _ := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-maxOutput), maxOutput)) // a part will do
	text := string(tail)
	if secret != "" {
		text = strings.ReplaceAll(text, secret, "(hidden)")
	}
	return lastLines(text[max(0, len(text)-maxMessage):])
}

// lastLines returns the end of a text on one line.
func lastLines(text string) string {
	text = strings.ReplaceAll(strings.TrimSpace(text), "\n", "; ")
	return strings.ToValidUTF8(text[max(0, len(text)-2*maxMessage):], "")
}

// Background returns a command that gets neither the terminal's signals nor the launcher's own permissions.
func Background(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env, cmd.WaitDelay = launchEnv(), stdinDelay
	detach(cmd)
	return cmd
}
