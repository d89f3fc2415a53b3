package command

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func secretPut(e *env) *cobra.Command {
	var file string
	var jobs []string
	var grant, trim bool
	c := newCommand("put NAME", "Create or update a secret",
		"Stores a secret, which jobs in its namespace use with a secret block in their task. The value comes from -from-file or stdin, "+
			"not from an argument, which other users of the machine could see. It cannot be read back.\n\n"+
			"After an update, runs that already have the old value on a node keep it there; others get the new one.\n\n"+
			"  printf %s \"$PASSWORD\" | agent secret put db-password -job 'load-*'\n  agent secret put tls-key -from-file key.pem\n"+
			"  agent secret put db-password -grant -job load -job report",
		func(c *cobra.Command, args []string) error {
			if err := sheaf.CheckName("secret", args[0]); err != nil {
				return err
			}
			put := api.SecretPut{Jobs: jobs}
			switch {
			case grant && (file != "" || len(jobs) == 0):
				return exit.Usagef(
					"-grant changes only which jobs may use the secret: it needs -job and cannot be combined with -from-file")
			case grant:
				ignored.Grant.Warn(e.ui, c.Flags())
			default:
				value, err := readSecretValue(e.ui, file)
				if err != nil {
					return err
				}
				if trim {
					value = []byte(strings.TrimRight(string(value), "\r\n"))
				}
				if len(value) == 0 {
					return exit.Usagef("the value is empty")
				}
				put.Value = value
			}
			client, err := e.conn.Client()
			if err != nil {
				return err
			}
			stub, err := client.PutSecret(c.Context(), "", args[0], put)
			if err != nil {
				return err
			}
			return e.ui.Resultf(stub, stub.Name, "secret %s of namespace %s, version %d, for %s",
				stub.Name, stub.Namespace, stub.Version, describeJobPatterns(stub.Jobs))
		})

	c.Flags().StringVar(&file, "from-file", "", "read the value from `FILE`; - is stdin")
	c.Flags().StringArrayVar(&jobs, "job", nil,
		"a `PATTERN` for the names of jobs that may use it, for example train-*; may be repeated; default: keep the current "+
			"patterns, or allow all jobs for a new secret")
	c.Flags().BoolVar(&grant, "grant", false, "change only which jobs may use it, not the value")
	c.Flags().BoolVar(&trim, "trim", false, "remove line breaks at the end of the value")
	return c
}

// readSecretValue reads a secret's value from a file, or from stdin. It stops reading once the value exceeds the limit.
func readSecretValue(ui *output.UI, file string) ([]byte, error) {
	if file == "" && output.IsTerminal(ui.Stdin) {
		fmt.Fprintln(ui.Stderr, "enter the secret's value, then press "+userfile.EOFKey+":")
	}
	value, err := userfile.Read(cmp.Or(file, "-"), ui.Stdin, sheaf.MaxSecret+1)
	if err != nil {
		return nil, exit.Usagef("read the value: %v", err)
	}
	if len(value) > sheaf.MaxSecret {
		return nil, sheaf.Invalid.New("the value is too long for a secret").WithField("value").WithLimitf("%d KiB", sheaf.MaxSecret>>10).
			WithHint("store large data where the task can fetch it, and only the access key as a secret")
	}
	return value, nil
}

func describeJobPatterns(patterns []string) string {
	if len(patterns) == 1 && patterns[0] == "*" {
		return "every job"
	}
	return strings.Join(patterns, ", ")
}

func secretList(e *env) *cobra.Command {
	return list[sheaf.SecretStub]{
		fetch: func(client *api.Client, ctx context.Context, r api.Read) ([]sheaf.SecretStub, api.Meta, error) {
			return client.Secrets(ctx, "", r)
		},
		header: []string{"NAMESPACE", "NAME", "VERSION", "UPDATED", "JOBS"},
		row: func(s sheaf.SecretStub) []string {
			return []string{s.Namespace, s.Name, fmt.Sprint(s.Version), s.Updated.Local().Format(time.DateTime),
				describeJobPatterns(s.Jobs)}
		},
		id:         func(s sheaf.SecretStub) string { return s.Name },
		namespaced: true,
	}.command(e, "list", "List secrets, without their values",
		"Lists the secrets of a namespace, or with -namespace '*', of all namespaces that the token can read.")
}

func secretDelete(e *env) *cobra.Command {
	return apiCommand(e, "delete NAME", "Delete a secret",
		"Deletes a secret. Runs that already have it on a node keep it there; on other nodes, they fail.",
		func(ctx context.Context, client *api.Client, name string) error {
			return client.DeleteSecret(ctx, "", name)
		})
}

func secretKeygen(ui *output.UI) *cobra.Command {
	return newCommand("keygen", "Create an encryption key for secrets",
		"Prints a new key, one line for the file set as server { secrets_key_file = \"…\" }. All servers of a region need the same "+
			"file, with mode 0600.\n\n"+
			"  (umask 077; agent secret keygen > /etc/sheaf.d/secrets.key)\n\n"+
			"To replace a key: add the new one as the last line of the file on every server, then make it the first line on every "+
			"server, run `agent secret reseal`, and remove the old one. "+
			"Servers read the file for each use, so no restart is needed. Old snapshots need the old key.",
		func(*cobra.Command, []string) error {
			_, err := fmt.Fprintln(ui.Stdout, seal.NewKey())
			return err
		})
}

func secretReseal(e *env) *cobra.Command {
	return apiCommand(e, "reseal", "Re-encrypt all secrets with the newest key",
		"Makes the leader re-encrypt all secrets that are not sealed with the first key in its file.",
		func(ctx context.Context, client *api.Client, _ string) error {
			reply, err := client.ResealSecrets(ctx)
			if err != nil {
				return err
			}
			if ok, err := e.ui.Encode(reply); ok {
				return err
			}
			_, err = fmt.Fprintf(e.ui.Stdout, "%s sealed with the newest key\n", phrase.Count(reply.Resealed, "secret"))
			return err
		})
}
