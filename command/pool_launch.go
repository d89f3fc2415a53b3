package command

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/launch/kube"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// launchTokenTTL is the lifetime of the join tokens that a launcher creates. One that it has passed on is valid for at least a day.
const launchTokenTTL = 48 * time.Hour

func poolApply(e *env) *cobra.Command {
	var ifMissing bool
	c := apiCommand(e, "apply FILE", "Create or change a pool",
		"Stores the pools of a file, or of stdin for -. The leader then computes how many nodes each should have. "+
			"Applying a pool again resumes its paused launcher.\n\n"+
			"  pool \"spot\" {\n    max = 20\n    node {\n      cores  = 8\n      memory = \"32GiB\"\n    }\n"+
			"    launcher \"slurm\" { sbatch = [\"-p\", \"short\"] }\n  }",
		func(ctx context.Context, client *api.Client, file string) error {
			src, err := userfile.Read(file, e.ui.Stdin, launch.MaxFile+1)
			if err != nil {
				return exit.Usagef("%v", err)
			}
			if len(src) > launch.MaxFile {
				return exit.Usagef("%q is larger than the limit of %s", file, phrase.Bytes(int64(launch.MaxFile)))
			}
			pools, err := launch.ParsePools(file, textfile.Decode(src))
			if err != nil {
				return err
			}
			for _, pool := range pools {
				namespace := e.conn.Config().Namespace
				if len(pool.Namespaces) == 0 && namespace != "" {
					pool.Namespaces = []string{namespace}
				}
				if ifMissing {
					if _, err := client.Pool(ctx, pool.Name); err == nil {
						continue
					} else if sheaf.ClassOf(err) != sheaf.NotFound {
						return err
					}
				}
				if err := client.PutPool(ctx, pool); err != nil {
					return fmt.Errorf("pool %s: %w", pool.Name, err)
				}
				if err := e.ui.Resultf(pool.WithDefaults(), pool.Name, "stored pool %s", pool.Name); err != nil {
					return err
				}
				if pool.HasPods() && !pool.Launcher.OpenNetwork {
					e.ui.Hintf(`its tasks have their pod's network; those that state network = "none" need open_network in the launcher`)
				}
			}
			return nil
		})
	c.Flags().BoolVar(&ifMissing, "if-missing", false, "leave pools unchanged that are stored already")
	return c
}

func poolList(e *env) *cobra.Command {
	return list[sheaf.PoolStatus]{
		fetch: func(client *api.Client, ctx context.Context, _ api.Read) ([]sheaf.PoolStatus, api.Meta, error) {
			pools, err := client.Pools(ctx)
			return pools, api.Meta{}, err
		},
		header: []string{"NAME", "NODES", "DESIRED", "MAX", "STATUS"},
		row: func(p sheaf.PoolStatus) []string {
			return []string{p.Name, fmt.Sprint(len(p.Nodes)), fmt.Sprint(p.Desired), fmt.Sprint(p.Max), p.Summary}
		},
		id:      func(p sheaf.PoolStatus) string { return p.Name },
		unpaged: true,
	}.command(e, "list", "List pools", "Lists the stored pools, with the number of nodes that each has and should have.")
}

func poolStatus(e *env) *cobra.Command {
	return apiCommand(e, "status POOL", "Show the demand of a pool",
		"Shows how many nodes a pool should have, what its launcher is doing, and why waiting runs do not count for it.",
		func(ctx context.Context, client *api.Client, name string) error {
			p, err := client.Pool(ctx, name)
			if err != nil {
				return err
			}
			template := fmt.Sprintf("%s, %s; %s", phrase.Count(p.Node.Cores, "core"), p.Node.Memory, strings.Join(p.Node.Drivers, ", "))
			rows := [][]string{
				{"name", p.Name},
				{"status", p.Summary},
				{"nodes", fmt.Sprint(len(p.Nodes))},
				{"desired", fmt.Sprint(p.Desired)},
				{"max", fmt.Sprint(p.Max)},
				{"namespaces", strings.Join(p.Namespaces, ", ")},
				{"template", template},
				{"group", p.Group},
			}
			if r := p.Report; r != nil {
				rows = append(rows, []string{"launches", fmt.Sprintf("%d queued, %d starting", r.Queued, r.Starting)})
			}
			for _, x := range p.Excluded {
				rows = append(rows, []string{"left out", fmt.Sprintf("run %s: %s", x.Run, x.Reason)})
			}
			return e.ui.ResultTable(p, rows, p.Name)
		})
}

func poolDelete(e *env) *cobra.Command {
	return apiCommand(e, "delete POOL", "Delete a pool",
		"Deletes a pool. Its launcher cancels the queued launches and exits. Its nodes stay until they are idle, and its join tokens "+
			"until they expire.",
		func(ctx context.Context, client *api.Client, name string) error { return client.DeletePool(ctx, name) })
}

func poolRun(e *env) *cobra.Command {
	var tokenFile string
	var servers, binaries []string
	c := apiCommand(e, "run POOL", "Start the nodes that a pool needs",
		"Runs the launcher of a stored pool with your own credentials, until it is interrupted. It starts nodes while work waits, "+
			"and cancels queued launches that are no longer needed. Nodes leave by themselves when they are idle. "+
			"Stopping it cancels nothing, and the next one finds the launches again; only pods and nodes over SSH leave with it.",
		func(ctx context.Context, client *api.Client, name string) error {
			if tokenFile != "" && len(servers) > 0 {
				return exit.Usagef("-server has no effect with -token-file: the token has the addresses")
			}
			token, err := tokenFromFile(e.ui, client, tokenFile)
			if err != nil {
				return err
			}
			agents, err := launch.OpenBinaries(binaries)
			if err != nil {
				return exit.Usagef("%v", err)
			}
			pool, err := client.Pool(ctx, name)
			switch {
			case err != nil:
				return err
			case pool.HasPods() && tokenFile != "":
				return exit.Usagef("-token-file does not work for pods: each shape gets its own token\nuse a management token instead")
			case pool.HasPods():
				e.hostsAgent.Store(true) // its nodes take time to leave
				e.ui.Hintf("supplying pool %s with up to %s", name, phrase.Count(pool.Max, "pod"))
				return supplyPods(ctx, e.ui, &kube.Supplier{Client: client, Pool: name, Servers: servers, Binaries: agents})
			}
			ssh := &launch.SSH{Connector: launch.Connector{Binaries: agents, Serve: tunnel.ForwardPipe, OnCopy: func(string) {}}}
			defer ssh.Close()
			loop := launch.Loop{Client: client, Pool: name, OnEvent: func(x launch.Event) { printLaunchEvent(e.ui, x) }}
			loop.NewLauncher = func(p sheaf.PoolStatus) (launch.Launcher, error) {
				node := launch.NodeFor(p, token)
				if token == nil {
					node.Token = launch.Tokens(client,
						api.JoinTokenRequest{Pool: name, Namespaces: p.Namespaces, Servers: servers, TTL: sheaf.Duration(launchTokenTTL)})
				}
				if p.Launcher != nil && p.Launcher.Kind == sheaf.LauncherSSH {
					e.hostsAgent.Store(true) // its nodes take time to leave
				} else if len(binaries) > 0 {
					ignored.NoSSHLauncher.WarnOf(e.ui, "-agent-binary")
				}
				launcher, err := newLauncher(p, node, ssh)
				if err != nil {
					return nil, err
				}
				// A token is requested now, so that missing permissions show before the first launch.
				if _, err := node.Token(ctx); err != nil {
					return nil, err
				}
				e.ui.Hintf("supplying pool %s with up to %s; its launches are called %s", name, phrase.Count(p.Max, "node"), p.Group)
				return launcher, nil
			}
			return loop.Run(ctx)
		})
	c.Flags().StringVar(&tokenFile, "token-file", "", "give the nodes the join token in `FILE`; default: create tokens")
	c.Flags().StringArrayVar(&servers, "server", nil,
		"`HOST:PORT` at which the nodes reach a server's RPC port; may be repeated; default: all servers")
	c.Flags().StringArrayVar(&binaries, "agent-binary", nil,
		"for hosts and pods of another architecture: the agent's `FILE`; may be repeated")
	return c
}

// supplyPods runs the launcher "kubernetes" until it is interrupted.
func supplyPods(ctx context.Context, ui *output.UI, s *kube.Supplier) error {
	s.LeaveTimeout = launch.LeaveTimeout
	s.Say = func(text string) { fmt.Fprintln(ui.Stderr, time.Now().Format(time.DateTime), phrase.Escape(text)) }
	if err := s.Run(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

// tokenFromFile returns a function that reads a join token from a file, which may be replaced meanwhile. Without a file it returns nil.
func tokenFromFile(ui *output.UI, client *api.Client, file string) (func(context.Context) (string, error), error) {
	if file == "" {
		return nil, nil
	}
	if file == "-" {
		return nil, exit.Usagef("-token-file: a launcher reads the token for each launch\nsave it in a file")
	}
	return func(ctx context.Context) (string, error) {
		content, err := userfile.Read(file, ui.Stdin, tunnel.MaxToken)
		if err != nil {
			return "", exit.Usagef("-token-file: %v", redactToken(err, file))
		}
		token := strings.TrimSpace(string(textfile.Decode(content)))
		parsed, err := tunnel.ParseToken(token)
		if err == nil && launch.TokenEnded(ctx, client, parsed.ID) {
			return "", exit.Errorf(exit.Failure,
				"the join token in %q was revoked or has expired: write a new one there with `agent pool token`", file)
		}
		return token, err
	}, nil
}

// newLauncher returns the launcher that a pool configures.
func newLauncher(p sheaf.PoolStatus, node launch.Node, ssh *launch.SSH) (launch.Launcher, error) {
	l := p.Launcher
	switch {
	case l == nil:
		return nil, exit.Usagef("pool %s has no launcher\nadd a launcher block to its file, and apply it again", p.Name)
	case l.Kind == sheaf.LauncherCommand:
		return &launch.Command{Node: node, StartScript: l.Start, ListScript: l.List, CancelScript: l.Cancel}, nil
	case l.Kind == sheaf.LauncherSSH:
		ssh.Configure(node, l.Hosts)
		return ssh, nil
	case l.Kind == sheaf.LauncherKubernetes:
		return nil, exit.Usagef("pool %s has the launcher %q now\nstart this command again", p.Name, l.Kind)
	case l.Kind != sheaf.LauncherSlurm:
		return nil, exit.Usagef("this version has no launcher %q\nupgrade it", l.Kind)
	}
	binary, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find the agent's own binary: %w", err)
	}
	state := cmp.Or(os.Getenv("XDG_STATE_HOME"), "~/.local/state")
	dir, err := hostpath.Abs(userfile.ExpandHome(cmp.Or(l.Dir, filepath.Join(state, tunnel.TokensDir))))
	return &launch.Slurm{Node: node, Sbatch: l.Sbatch, Binary: binary, Dir: filepath.Join(dir, p.Group)}, err
}

func printLaunchEvent(ui *output.UI, x launch.Event) {
	line := strings.TrimSpace(x.Launch + " " + string(x.Kind))
	if x.Kind == launch.EventPaused {
		line = "paused"
		x.Message = "too many launches have failed; fix the cause, then apply the pool again or restart this command"
	}
	if x.Message != "" {
		line += ": " + x.Message
	}
	fmt.Fprintln(ui.Stderr, time.Now().Format(time.DateTime), phrase.Escape(line))
}
