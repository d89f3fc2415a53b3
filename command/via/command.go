package via

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/resume/statedir"
)

// minLoginDelay and maxLoginDelay bound the time before another login.
const minLoginDelay, maxLoginDelay = 250 * time.Millisecond, 15 * time.Second

// command is a command with -via. It has a login, which it renews.
type command struct {
	ui    *output.UI
	cobra *cobra.Command
	line  line
	to    destination
	dir   string
	name  string // of the mirror
	// interrupted is done after Ctrl-C. Other signals just end the process: the run continues when a laptop shuts down.
	interrupted context.Context

	connector launch.Connector
	session   *launch.Session // nil without a login
	client    *host.Client
}

func newCommand(ui *output.UI, c *cobra.Command, value string) (_ *command, err error) {
	cmd := &command{ui: ui, cobra: c, line: parseLine(c, ui.Args)}
	if cmd.to, err = parseDestination(value); err != nil {
		return nil, err
	}
	if cmd.dir, err = workingDir(); err != nil {
		return nil, err
	}
	origin, err := statedir.Locate()
	if err != nil {
		return nil, err
	}
	if cmd.name, err = mirrorName(origin.Path); err != nil {
		return nil, err
	}
	if cmd.connector.Binaries, err = launch.OpenBinaries(cmd.line.values(binaryFlag)); err != nil {
		return nil, exit.Usagef("%v", err)
	}
	cmd.connector.HasOneHost = true
	cmd.connector.OnCopy = func(string) { ui.Progressf("copying the agent to %s, which keeps it", cmd.hostName()) }
	cmd.connector.OnMessage = func(line string) { ui.Notef("%s", line) }
	output.IgnoreSIGPIPE() // the run must be stopped after `| head`
	signal.Reset(syscall.SIGTERM)
	cmd.interrupted = c.Context()
	context.AfterFunc(cmd.interrupted, func() { signal.Reset(os.Interrupt) }) // a second Ctrl-C ends the process
	return cmd, nil
}

func (c *command) hostName() string { return phrase.Escape(c.to.login) }

// jobCommand returns a command line of `agent job` for a run on the host.
func (c *command) jobCommand(verb string, run host.Run) string {
	id := "."
	if run.Status != nil {
		id = string(run.Status.ID)
	}
	return phrase.Escape(phrase.ShellJoin([]string{"agent", "job", verb, "-via", c.to.typed, id}))
}

// newID returns the ID of a command on the host.
func newID() string { return time.Now().UTC().Format("20060102-150405.000000-") + rand.Text()[:8] }

func (c *command) login(ctx context.Context, mayPrompt bool) (err error) {
	c.session, err = c.connector.Open(ctx, c.to.login, mayPrompt, c.to.spareCache(), host.ServeArgs(c.to.base, c.name)...)
	if err == nil {
		c.client, err = host.NewClient(c.session)
	}
	return err
}

func (c *command) close() {
	if c.session != nil {
		_ = c.session.Close() // all that matters was confirmed
	}
}

// do calls step with a login, and again with a new one whenever the connection breaks. When ctx is done, it logs out.
func (c *command) do(ctx context.Context, step func() error) error {
	if c.session == nil {
		if err := c.login(ctx, true); ctx.Err() != nil {
			return &exit.Error{Code: exit.Interrupted}
		} else if err != nil {
			return exit.Errorf(exit.Failure, "cannot use host %s: %v", c.hostName(), err)
		}
	}
	for breaks := 0; ; breaks++ {
		began, session := time.Now(), c.session
		stop := context.AfterFunc(ctx, func() { _ = session.Close() })
		err := step()
		if !stop() {
			return &exit.Error{Code: exit.Interrupted}
		}
		if !errors.Is(err, host.ErrBroken) {
			return err
		}
		cause := session.Close()
		if launch.HasFailedOnHost(cause) {
			return exit.Errorf(exit.Failure, "cannot use host %s: %v", c.hostName(), cause)
		}
		if time.Since(began) > maxLoginDelay {
			breaks = 0
		}
		if err := c.loginAgain(session.MayHavePrompted(), breaks); err != nil {
			return err
		}
	}
}

// loginAgain waits for a new login. It tries by itself only while that cannot lock the account.
func (c *command) loginAgain(mayPrompt bool, retry int) error {
	ctx := c.interrupted
	if !mayPrompt && ctx.Err() == nil {
		c.ui.Hintf("lost the connection to %s; logging in again", c.hostName())
	}
	for reported := ""; ; retry++ {
		err := wait.Sleep(ctx, wait.Backoff(minLoginDelay, maxLoginDelay, retry))
		if err == nil && mayPrompt {
			retry, err = 0, c.awaitEnter(ctx)
		}
		if err != nil {
			return &exit.Error{Code: exit.Code(err), Msg: fmt.Sprintf(
				"lost the connection to %s, where a run that has started continues\nto follow it, repeat the command", c.hostName())}
		}
		if err = c.login(ctx, mayPrompt); err == nil {
			return nil
		}
		mayPrompt = mayPrompt || launch.IsDenied(err)
		if ctx.Err() == nil && (mayPrompt || err.Error() != reported) {
			reported = err.Error()
			c.ui.Hintf("%s", reported)
		}
	}
}

// awaitEnter fails without a terminal.
func (c *command) awaitEnter(ctx context.Context) error {
	terminal, err := os.Open(launch.Terminal)
	if err != nil {
		return err
	}
	c.ui.Notef("lost the connection to %s; press Enter to log in again", c.hostName())
	entered := make(chan error, 1)
	go func() {
		defer terminal.Close()
		_, err := bufio.NewReader(terminal).ReadString('\n')
		entered <- err
	}()
	select {
	case err := <-entered:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
