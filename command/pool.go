package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func poolCommands(e *env) *cobra.Command {
	return newGroup("pool", "Add borrowed machines as transient clients", poolToken(e), poolTokens(e), poolRevoke(e), poolJoin(e),
		poolApply(e), poolList(e), poolStatus(e), poolDelete(e), poolRun(e))
}

func poolToken(e *env) *cobra.Command {
	var req api.JoinTokenRequest
	c := apiCommand(e, "token POOL", "Create a join token",
		"Prints a token with which any number of machines join a pool. It cannot be shown again.\n\n"+
			"  (umask 077; agent pool token spot -namespace team,ci -ttl 8h > token)\n\n"+
			"Its clients run the jobs of the namespaces in -namespace, a list with commas. Whoever has the token can read the secrets "+
			"and inputs of those jobs, and forge their results.",
		func(ctx context.Context, client *api.Client, pool string) error {
			if req.TTL < sheaf.Duration(time.Millisecond) {
				return exit.Usagef("-ttl %v: must be positive", req.TTL)
			}
			namespaces := cmp.Or(e.conn.Config().Namespace, sheaf.DefaultNamespace)
			if namespaces == connection.All {
				return exit.Usagef("-namespace '*': a join token names its namespaces\nlist them with commas: -namespace team,ci")
			}
			req.Pool, req.Namespaces = pool, strings.Split(namespaces, ",")
			token, err := client.CreateJoinToken(ctx, req)
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(token, token.Token); ok {
				return err
			}
			if _, err := fmt.Fprintln(e.ui.Stdout, token.Token); err != nil {
				return err
			}
			e.ui.Hintf("token %s admits clients to pool %s until %s: agent pool join -token-file FILE", token.ID, token.Pool,
				token.Expires.Local().Format(time.DateTime))
			return nil
		})
	c.Flags().DurationVar((*time.Duration)(&req.TTL), "ttl", 24*time.Hour, "how long clients may join; those that have joined stay")
	c.Flags().StringArrayVar(&req.Servers, "server", nil,
		"`HOST:PORT` at which clients reach a server's RPC port, such as a public address; may be repeated; default: all servers")
	return c
}

func poolTokens(e *env) *cobra.Command {
	return list[sheaf.JoinToken]{
		fetch:  (*api.Client).JoinTokens,
		header: []string{"ID", "POOL", "NAMESPACES", "NODES", "EXPIRES"},
		row: func(t sheaf.JoinToken) []string {
			return []string{t.ID, t.Pool, strings.Join(t.Namespaces, ", "), fmt.Sprint(t.Nodes), t.Expires.Local().Format(time.DateTime)}
		},
		id: func(t sheaf.JoinToken) string { return t.ID },
	}.command(e, "tokens", "List join tokens",
		"Lists the join tokens without their secrets, with the number of their nodes that are ready.")
}

func poolRevoke(e *env) *cobra.Command {
	return apiCommand(e, "revoke ID", "Revoke a join token",
		"Deletes a join token. Its clients are disconnected and exit, and their work continues on other nodes.",
		func(ctx context.Context, client *api.Client, id string) error {
			if token, err := tunnel.ParseToken(id); err == nil { // keep the secret out of URLs and the audit log
				id = token.ID
			}
			return client.RevokeJoinToken(ctx, id)
		})
}

func poolJoin(e *env) *cobra.Command {
	opts := joinOptions{Version: e.version}
	var tokenFile, until string
	var files []string
	var stdio bool
	c := newCommand("join", "Run a transient client",
		"Runs a client that joins a cluster with a token and expects to disappear. It needs no root, no certificate and no open port: "+
			"it dials the servers, through HTTPS_PROXY if that is set. It keeps its data under TMPDIR and removes them at exit.\n\n"+
			"  agent pool join -token-file token -idle 5m\n\n"+
			"After -idle, at -until or on SIGTERM it takes no more work, lets its tasks finish within -grace, and exits with 0.",
		func(c *cobra.Command, _ []string) (err error) {
			switch {
			case stdio == (tokenFile != ""):
				return exit.Usagef("set either -token-file or -stdio\ncreate a token with `agent pool token POOL > FILE`")
			case opts.Idle < 0 || opts.Grace < 0:
				return exit.Usagef("-idle and -grace must not be negative")
			case opts.ServerTimeout <= 0:
				return exit.Usagef("-server-timeout %v: must be positive", opts.ServerTimeout)
			}
			if opts.Until, err = parseUntil(until, time.Now()); err != nil {
				return err
			}
			if opts.Config, err = loadConfig(files); err != nil {
				return err
			}
			if opts.Logger, err = newLogger(e.ui.Stderr, opts.Config.LogLevel); err != nil {
				return err
			}
			if stdio {
				opts.Pipe = stdioPipe{e.ui.Stdin, e.ui.Stdout}
			} else {
				token, err := userfile.Read(tokenFile, e.ui.Stdin, tunnel.MaxToken)
				if err != nil {
					return exit.Usagef("-token-file: %v", redactToken(err, tokenFile))
				}
				opts.Token, opts.TokenFile = string(token), tokenFile
				if tokenFile == "-" {
					opts.TokenFile = "/dev/stdin"
				}
			}
			if opts.AnyRuntime { // without an engine, the drivers say what is missing
				opts.Engine = localagent.FindEngine(c.Context())
			}
			opts.Ready = func(name, pool string) { fmt.Fprintf(e.ui.Stderr, "ready as node %s of pool %s\n", name, pool) }
			e.hostsAgent.Store(true)
			paceCollector(usualGCPercent, true)
			output.IgnoreSIGPIPE() // the client must clean up after the end of its pipe
			restoreSignals := localagent.TerminateOnHangup()
			defer restoreSignals()
			return joinPool(c.Context(), opts)
		})
	f := c.Flags()
	f.StringVar(&tokenFile, "token-file", "", "read the join token from `FILE`; - is stdin")
	f.StringArrayVar(&files, "config", nil, "configuration `FILE` with a client block, or a folder with *.hcl files; may be repeated")
	f.DurationVar(&opts.Idle, "idle", 0, "leave after this long without work; default: never")
	f.StringVar(&until, "until", "",
		"leave at this `TIME`: a duration from now, or RFC 3339; default: shortly before a Slurm allocation ends, otherwise never")
	f.DurationVar(&opts.Grace, "grace", 20*time.Second, "when leaving, how long tasks may take to finish before they are stopped")
	f.DurationVar(&opts.ServerTimeout, "server-timeout", 10*time.Minute, "kill the tasks and fail after this long without a server")
	f.StringVar(&opts.Launch, "launch", "", "for launchers: the `NAME` of the launch that has started this client")
	f.StringVar(&opts.HostCache, "host-cache", "", "keep fetched files for later clients, in a directory for this host below `DIR`")
	f.BoolVar(&opts.InPlace, "in-place", false,
		"for launchers: give tasks this process's variables and files, and stop when the command that made the token is gone")
	f.BoolVar(&opts.Isolate, "isolate", false, "for launchers: with -in-place, give tasks only the variables of their job")
	f.BoolVar(&opts.AnyRuntime, "any-runtime", false, "for launchers: without containerd, run containers as a local run would")
	f.BoolVar(&opts.UserSources, "user-sources", false, "for launchers: let tasks read buckets and web servers with your own settings")
	f.BoolVar(&stdio, "stdio", false, "for launchers: get the token and reach the server over stdin and stdout, and stop at end of file")
	return c
}

// redactToken returns the error for a token file, without the file's name if that is the token itself.
func redactToken(err error, file string) error {
	if _, parseErr := tunnel.ParseToken(file); parseErr == nil {
		return errors.New("this is a token, not a file\n" +
			"other users can see arguments: save it in a file, or pass it on stdin with -token-file -")
	}
	return err
}

// parseUntil returns the time of -until, or zero for "".
func parseUntil(value string, now time.Time) (time.Time, error) {
	if value == "" {
		return time.Time{}, nil
	}
	until, err := time.Parse(time.RFC3339, value)
	if d, durationErr := time.ParseDuration(value); durationErr == nil {
		until, err = now.Add(d), nil
	}
	if err != nil {
		return until, exit.Usagef("invalid value %q for -until\nwrite a duration such as 2h, or a time such as 2030-01-31T18:00:00Z", value)
	}
	if !until.After(now) {
		return until, exit.Usagef("-until %s: that time has passed", value)
	}
	return until, nil
}

// stdioPipe joins stdin and stdout, which stay open until the process exits.
type stdioPipe struct {
	io.Reader
	io.Writer
}

// Close implements io.Closer.
func (stdioPipe) Close() error { return nil }
