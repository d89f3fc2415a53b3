package run

import (
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/flagjob"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/sheaf"
)

// initialMemory is the limit that -max-memory starts with, unless -memory is set. Most commands need less, and few machines have less
// for each core.
const initialMemory sheaf.Size = 512 << 20

// checkMemory parses -memory and -max-memory.
func (f *taskFlags) checkMemory(ui *output.UI) (err error) {
	if f.memoryText != "" {
		if f.memory, err = flagjob.ParseSize("memory", f.memoryText); err != nil {
			return err
		}
		if f.memory == 0 {
			ui.Warn("-memory has no effect with the value 0")
		}
	}
	if f.maxMemoryText == "" {
		return nil
	}
	if f.maxMemory, err = flagjob.ParseMemory("max-memory", f.maxMemoryText); err == nil && f.memory == 0 {
		f.memory = min(initialMemory, f.maxMemory)
		f.memoryText = f.memory.String()
	}
	return err
}

// checkStdinForRetries rejects -retries and -max-memory for a task that reads the caller's data: its next attempt would get only the rest.
func (r *Runner) checkStdinForRetries() error {
	stdin, ok := r.UI.Stdin.(*os.File)
	if !ok || r.taskFlags.maxMemory == 0 && r.failureFlags.retries == 0 || !r.once() {
		return nil
	}
	flag := "-max-memory"
	if r.failureFlags.retries > 0 {
		flag = "-retries"
	}
	if info, err := stdin.Stat(); err == nil && info.Mode()&fs.ModeCharDevice == 0 {
		return exit.Usagef("%s runs the command again, but its stdin can be read only once\n"+
			"give the command a file to open, and redirect stdin from /dev/null", flag)
	}
	return nil
}

// describeMemoryKill returns the cause and the remedy for a task that was finally killed for memory.
func (f *taskFlags) describeMemoryKill() (cause, hint string) {
	switch {
	case f.memory == 0:
		return "killed: the machine is out of memory", "run fewer tasks concurrently with -j"
	case f.maxMemory > 0:
		return "killed: over -max-memory " + f.maxMemoryText + ", or over what the machine has", "raise -max-memory"
	}
	return "killed: over -memory " + f.memoryText, "raise -memory, or let it double as needed with -max-memory " + (8 * f.memory).String()
}
