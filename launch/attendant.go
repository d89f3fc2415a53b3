package launch

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/phrase"
)

const (
	// attendPoll is how often a login is checked for messages and prompts.
	attendPoll = 20 * time.Millisecond
	// messageDelay is how long a login must wait after a message until that is shown. The banner of a quick login is not.
	messageDelay = time.Second
)

// attendant makes a login behave as if the user had typed ssh, although that runs in the background: it shows the messages of a login that
// waits, and lends the terminal to one that prompts.
type attendant struct {
	show func(message string) // nil if there is no login
	skip int64                // the bytes of stderr that belong to earlier logins
}

// attend watches a login until finish is called. finish returns the error of ctx if the user has pressed Ctrl-C at a prompt.
func (a attendant) attend(conn *Connection) (finish func(ctx context.Context, hasSucceeded bool) error) {
	if a.show == nil {
		return func(context.Context, bool) error { return nil }
	}
	loan := &terminalLoan{group: conn.cmd.Process.Pid}
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		a.watch(conn, loan, stop)
	}()
	return func(ctx context.Context, hasSucceeded bool) error {
		close(stop)
		<-stopped
		if !hasSucceeded {
			conn.endLogin(ctx)
		}
		conn.mayHavePrompted = loan.isLent
		loan.end()
		if hasSucceeded || !conn.mayHavePrompted || !forwardInterrupt(conn.cmd.ProcessState) {
			return nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(exitTimeout): // this process ignores the signal
		}
		return ctx.Err()
	}
}

func (a attendant) watch(conn *Connection, loan *terminalLoan, stop <-chan struct{}) {
	ticker := time.NewTicker(attendPoll)
	defer ticker.Stop()
	shown, size := a.skip, a.skip
	for printed := time.Now(); ; {
		select {
		case <-stop:
			return
		case <-ticker.C:
		}
		wantsTerminal := isStopped(loan.group)
		if info, err := conn.stderr.Stat(); err == nil && min(info.Size(), a.skip+maxBanner) > size {
			size, printed = min(info.Size(), a.skip+maxBanner), time.Now()
		}
		if shown < size && (wantsTerminal || loan.isLent || time.Since(printed) >= messageDelay) {
			text, _ := io.ReadAll(io.NewSectionReader(conn.stderr, shown, size-shown)) // a part will do
			shown = size
			for line := range strings.Lines(string(text)) {
				a.show(phrase.Escape(strings.TrimRight(line, "\r\n")))
			}
		}
		if wantsTerminal {
			loan.lend()
		}
	}
}

// endLogin waits for the ssh of a failed login. If ctx is done or ssh stays, it ends that with its proxies, which may be prompting.
func (c *Connection) endLogin(ctx context.Context) {
	select {
	case <-c.exited:
		return
	case <-ctx.Done():
	case <-time.After(exitTimeout):
	}
	terminateGroup(c.cmd.Process)
	kill := time.AfterFunc(killDelay, func() { _ = c.cmd.Process.Kill() })
	defer kill.Stop()
	<-c.exited
}
