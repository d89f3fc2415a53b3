package launch

import (
	"context"
	"errors"
	"strings"
	"sync"
)

// Session is the stdin and stdout of an agent on a host.
type Session struct {
	pipe
	close func() error
}

// Open logs in to a host, and runs its agent with args. ctx bounds only the start. The host keeps the binary, in the directory spare if
// its cache is unusable. If mayPrompt is set, ssh may ask for a password or to confirm a key.
func (c *Connector) Open(ctx context.Context, host string, mayPrompt bool, spare string, args ...string) (*Session, error) {
	conn, facts, err := c.login(ctx, host, mayPrompt && canPrompt())
	if err != nil {
		return nil, err
	}
	err = conn.during(ctx, func() error {
		started, err := c.startAgent(conn, host, facts, "serve", append([]string{spare}, args...))
		if err == nil && !started {
			return errors.New("the agent cannot be stored there: ~/.cache is full, read-only or noexec\n" +
				"free some space, or name another disk, as in HOST:/scratch/me")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &Session{pipe{conn}, sync.OnceValue(func() error { return conn.close(exitTimeout) })}, nil
}

// MayHavePrompted reports whether the login may have asked the user.
func (s *Session) MayHavePrompted() bool { return s.mayHavePrompted }

// Close logs out, and returns the error of ssh or of the agent. It may be called more than once.
func (s *Session) Close() error { return s.close() }

// IsDenied reports whether a host has rejected the credentials of a login. More attempts might lock the account.
func IsDenied(err error) bool {
	e, ok := errors.AsType[*exitError](err)
	return ok && (strings.Contains(e.message, "Permission denied (") || strings.Contains(e.message, "authentication failures"))
}

// HasFailedOnHost reports whether an error of [Session.Close] is that of an agent which cannot run, or which has crashed.
func HasFailedOnHost(err error) bool {
	const crashed, notExecutable, notFound = 2, 126, 127
	e, ok := errors.AsType[*exitError](err)
	return ok && (e.code == crashed || e.code == notExecutable || e.code == notFound)
}
