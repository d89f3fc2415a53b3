package launch

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
)

// Daemon is a program that serves this process in the background, and may have to log in for any request.
type Daemon struct {
	conn      *Connection
	show      func(line string)
	attending sync.Mutex
}

// StartDaemon starts a program, and waits until it prints a line to stdout. The program reads the terminal, if there is one. cmd.Env has
// only additional variables. show gets what it prints while a request waits.
func StartDaemon(ctx context.Context, cmd *exec.Cmd, show func(line string)) (*Daemon, error) {
	if terminal, err := os.OpenFile(Terminal, os.O_RDWR, 0); err == nil {
		cmd.Stdin = terminal
	}
	if cmd.Err != nil {
		return nil, cmd.Err
	}
	shield(cmd)
	conn, err := startConnection(cmd)
	if err != nil {
		return nil, err
	}
	d := &Daemon{conn: conn, show: show}
	stop := context.AfterFunc(ctx, func() { terminateGroup(cmd.Process) })
	defer stop()
	output := bufio.NewReader(conn.stdout)
	if err := d.Attend(ctx, func() error { _, err := output.ReadSlice('\n'); return err }); err != nil {
		failure := conn.close(exitTimeout)
		return nil, cmp.Or(ctx.Err(), failure, errors.New("it has exited"))
	}
	go func() { _, _ = io.Copy(io.Discard, output) }() // Stop ends it
	return d, nil
}

// Attend makes a request, during which the program's messages are shown, and it may prompt. One of several concurrent requests is enough
// for that, because they wait for the same login.
func (d *Daemon) Attend(ctx context.Context, request func() error) error {
	if !d.attending.TryLock() {
		return request()
	}
	defer d.attending.Unlock()
	a := attendant{show: d.show}
	if info, err := d.conn.stderr.Stat(); err == nil {
		a.skip = info.Size()
	}
	finish := a.attend(d.conn)
	err := request()
	return cmp.Or(finish(ctx, err == nil || !d.waitExit()), err)
}

// waitExit reports whether the program is about to exit. Its connections end before it is reaped.
func (d *Daemon) waitExit() bool {
	ctx, cancel := context.WithTimeout(context.Background(), attendPoll)
	defer cancel()
	select {
	case <-d.conn.exited:
	case <-ctx.Done():
	}
	return d.HasExited()
}

// HasExited reports whether the program has ended by itself.
func (d *Daemon) HasExited() bool {
	select {
	case <-d.conn.exited:
		return true
	default:
		return false
	}
}

// PID returns the ID of the program's process and group.
func (d *Daemon) PID() int { return d.conn.cmd.Process.Pid }

// Stop ends the program with its children.
func (d *Daemon) Stop() {
	if !d.HasExited() {
		terminateGroup(d.conn.cmd.Process)
	}
	_ = d.conn.close(killDelay) // it ends by the signal
}
