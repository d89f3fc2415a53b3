package launch

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Command is the launcher that runs three shell scripts.
type Command struct {
	Node
	StartScript, ListScript, CancelScript string
}

func (c *Command) run(ctx context.Context, label, script, stdin string, env ...string) (string, error) {
	env = slices.Concat(launchEnv(), env, []string{"SHEAF_LAUNCH_GROUP=" + c.Group})
	out, err := runProgram(ctx, stdin, env, "sh", "-ec", script, label)
	if err != nil {
		return "", fmt.Errorf("%s script: %w", label, err)
	}
	return out, nil
}

// Start implements Launcher. The script gets the token on stdin.
func (c *Command) Start(ctx context.Context) (string, error) {
	token, err := c.Token(ctx)
	if err != nil {
		return "", err
	}
	name := sheaf.WithRevision(c.Group+"-"+strings.ToLower(rand.Text()[:8]), c.Revision)
	_, err = c.run(ctx, "start", c.StartScript, token+"\n", "SHEAF_LAUNCH="+name, "SHEAF_JOIN_CONFIG="+c.Config,
		"SHEAF_JOIN_ARGS="+strings.Join(append([]string{"-launch", name}, c.Args...), " "))
	return name, err
}

// List implements Launcher.
func (c *Command) List(ctx context.Context) ([]Launch, error) {
	out, err := c.run(ctx, "list", c.ListScript, "")
	if err != nil {
		return nil, err
	}
	return parseList(out, c.Group)
}

// parseList parses lines of NAME STATE [MESSAGE]. It skips the names of other groups.
func parseList(out, group string) (list []Launch, err error) {
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) == 0 || !strings.HasPrefix(f[0], group+"-") {
			continue
		}
		if len(f) < 2 || !slices.Contains([]State{Queued, Running, Done, Failed, Rejected}, State(f[1])) {
			return nil, fmt.Errorf("list script: invalid line %.200q: want NAME queued|running|done|failed|rejected [MESSAGE]",
				strings.TrimSpace(line))
		}
		list = append(list, Launch{f[0], State(f[1]), strings.Join(f[2:], " ")})
	}
	return list, nil
}

// Cancel implements Launcher.
func (c *Command) Cancel(ctx context.Context, name string) error {
	_, err := c.run(ctx, "cancel", c.CancelScript, "", "SHEAF_LAUNCH="+name)
	return err
}
