// Package output prints the results of commands as tables, JSON (-json), templates (-t) or IDs (-q), and prints hints, warnings
// and errors. Results go to stdout, everything else to stderr.
package output

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"charm.land/lipgloss/v2"
	"golang.org/x/term"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Styles for [UI.Color].
var (
	Plain  = lipgloss.NewStyle()
	Red    = Plain.Foreground(lipgloss.Red)
	Green  = Plain.Foreground(lipgloss.Green)
	Yellow = Plain.Foreground(lipgloss.Yellow)
	Dim    = Plain.Faint(true)
)

// UI holds the streams and the output format of a command.
type UI struct {
	Stdin  io.Reader
	Stdout io.Writer // results
	Stderr io.Writer // progress, hints and warnings

	// Args is the command line as it was typed, without the program.
	Args []string
	// Program is the name by which that was started, and Renamer, if set, puts it into the command lines of a message.
	Program string
	Renamer func(string) string

	JSON     bool   // -json
	Template string // -t
	Quiet    bool   // -q
	NoColor  bool
	// Relayed means that stderr is a file which another command shows on a terminal.
	Relayed bool

	// Rewriter, if set, adapts the command lines in hints, warnings and errors, so that they work when pasted.
	Rewriter func(string) string
	// Reader decides the words of remedies.
	sheaf.Reader
	// FormatUsed records that the command supports -json and -t.
	FormatUsed bool

	ignoredFlags []string // already reported
}

// Printf prints to stdout.
func (ui *UI) Printf(format string, args ...any) { fmt.Fprintf(ui.Stdout, format, args...) }

// Println prints a line to stdout.
func (ui *UI) Println(args ...any) { fmt.Fprintln(ui.Stdout, args...) }

// Color styles the first line of s if w is a terminal.
func (ui *UI) Color(w io.Writer, s string, style lipgloss.Style) string {
	if ui.NoColor || !IsTerminal(w) {
		return s
	}
	first, _, _ := strings.Cut(s, "\n")
	return style.Render(first) + s[len(first):]
}

// Rewrite applies the Rewriter and the Renamer to a message.
func (ui *UI) Rewrite(message string) string {
	if ui.Rewriter != nil {
		message = Adapt(message, ui.Rewriter)
	}
	return ui.Rename(message)
}

// Rename applies only the Renamer.
func (ui *UI) Rename(message string) string {
	if ui.Renamer == nil {
		return message
	}
	return Adapt(message, ui.Renamer)
}

// Hintf is like Notef, but -q hides it. It is for progress, counts and suggested commands.
func (ui *UI) Hintf(format string, args ...any) {
	if !ui.Quiet {
		ui.Notef(format, args...)
	}
}

// Notef prints a fact about the items, files, variables or results of this run to stderr. -q does not hide it.
func (ui *UI) Notef(format string, args ...any) {
	fmt.Fprintln(ui.Stderr, ui.Color(ui.Stderr, ui.Rewrite(fmt.Sprintf(format, args...)), Dim))
}

// Advise prints the remedies for warnings to stderr.
func (ui *UI) Advise(remedies []sheaf.Remedy) {
	for _, r := range slices.Compact(slices.Clone(remedies)) {
		if advice := r.For(ui.Reader); advice != "" {
			ui.Notef("  %s", phrase.Escape(advice))
		}
	}
}

// Warn prints each warning to stderr.
func (ui *UI) Warn(warnings ...string) {
	for _, w := range warnings {
		fmt.Fprintln(ui.Stderr, ui.Color(ui.Stderr, "warning: "+ui.Rewrite(w), Yellow))
	}
}

// Progressf is like Hintf, but prints only to a terminal.
func (ui *UI) Progressf(format string, args ...any) {
	if ui.Relayed || IsTerminal(ui.Stderr) {
		ui.Hintf(format, args...)
	}
}

// Warnf prints a formatted warning.
func (ui *UI) Warnf(format string, args ...any) { ui.Warn(fmt.Sprintf(format, args...)) }

// WarnEscaped prints warnings that come from an agent. It skips empty ones.
func (ui *UI) WarnEscaped(warnings ...string) {
	for _, w := range warnings {
		if w != "" {
			ui.Warn(phrase.Escape(w))
		}
	}
}

// WarnLines prints a warning of several lines that contains the user's text, which it escapes. It ignores an empty message.
func (ui *UI) WarnLines(message string) {
	if message == "" {
		return
	}
	lines := strings.Split(message, "\n")
	for i, line := range lines {
		lines[i] = phrase.Escape(line)
	}
	ui.Warn(strings.Join(lines, "\n"))
}

// MarkIgnored notes that a flag has no effect, and reports whether that is new.
func (ui *UI) MarkIgnored(flag string) bool {
	if slices.Contains(ui.ignoredFlags, flag) {
		return false
	}
	ui.ignoredFlags = append(ui.ignoredFlags, flag)
	return true
}

// Error prints an error and its hint to stderr, after a prefix.
func (ui *UI) Error(prefix string, err error) {
	message := prefix + ui.Rename(err.Error())
	e, ok := errors.AsType[*sheaf.Error](err)
	if ok && e.Hint != "" {
		message += "\n  " + ui.Rewrite(e.HintFor(ui.Reader))
	}
	fmt.Fprintln(ui.Stderr, ui.Color(ui.Stderr, message, Red))
}

// Confirm prompts the user, and returns an error unless the answer is yes. Without a terminal, the error suggests -yes.
func (ui *UI) Confirm(question string) error {
	in, ok := ui.Stdin.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		return exit.Usagef("%s nothing was changed\nto do it, add -yes", question)
	}
	fmt.Fprint(ui.Stderr, question+" [y/N] ")
	answer, err := bufio.NewReader(in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	if answer != "y" && answer != "yes" {
		return exit.Usagef("nothing was changed")
	}
	return nil
}

// PromptSecret reads a line from the terminal without showing it. Stdin must be a terminal.
func (ui *UI) PromptSecret(ctx context.Context, prompt string) ([]byte, error) {
	fd := int(ui.Stdin.(*os.File).Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return nil, err
	}
	fmt.Fprint(ui.Stderr, prompt)
	defer fmt.Fprintln(ui.Stderr)
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(fd)
		done <- err
	}()
	select {
	case err := <-done:
		return line, err
	case <-ctx.Done():
		return nil, errors.Join(ctx.Err(), term.Restore(fd, state))
	}
}

// IsTerminal reports whether a stream is an interactive terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb"
}

// IgnoreSIGPIPE makes writes to a closed stdout or stderr fail instead of killing the process. It catches the signal, because
// tasks would inherit an ignored one.
func IgnoreSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// counterInterval is the time between the lines of a Counter.
const counterInterval = 3 * time.Second

// Counter returns a function that shows the progress of work that may take long. format has a %s for the count.
func (ui *UI) Counter(format string) func(count int) {
	last := time.Now()
	return func(count int) {
		if now := time.Now(); now.Sub(last) >= counterInterval {
			last = now
			ui.Progressf(format, phrase.Comma(count))
		}
	}
}
