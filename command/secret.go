package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/seal"
	"github.com/sheaf-run/agent/sheaf"
)

const secretNamespaceHelp = "the secret's `NAMESPACE`; SHEAF_NAMESPACE, else default"

func (e *env) secretPut() *cobra.Command {
	var namespace, file string
	var jobs []string
	var grant, trim bool
	c := &cobra.Command{
		Use: "put NAME", Short: "Create or update a secret",
		Long: "Stores a secret, which jobs in its namespace use with a secret block in their task. The value comes from -from-file or stdin, " +
			"not from an argument, which other users of the machine could see. It cannot be read back.\n\n" +
			"After an update, runs that already have the old value on a node keep it there; others get the new one.\n\n" +
			"  printf %s \"$PASSWORD\" | agent secret put db-password -job 'load-*'\n  agent secret put tls-key -from-file key.pem\n  agent secret put db-password -grant -job load -job report\n\n" +
			exitHelp,
		Args: args(1, "the secret's name"),
		RunE: func(c *cobra.Command, given []string) error {
			if err := sheaf.CheckName("secret", given[0]); err != nil {
				return err
			}
			put := api.SecretPut{Jobs: jobs}
			switch {
			case grant && (file != "" || len(jobs) == 0):
				return usage("-grant changes only which jobs may use the secret: it needs -job and cannot be combined with -from-file")
			case grant:
				e.idle(c, "with -grant", "trim")
			default:
				value, err := e.secretValue(file)
				if err != nil {
					return err
				}
				if trim {
					value = []byte(strings.TrimRight(string(value), "\r\n"))
				}
				if len(value) == 0 {
					return usage("the value is empty")
				}
				put.Value = value
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			stub, err := client.PutSecret(c.Context(), namespace, given[0], put)
			if err != nil {
				return err
			}
			if ok, err := e.shaped(stub, stub.Name); ok {
				return err
			}
			_, err = fmt.Fprintf(e.out, "secret %s of namespace %s, version %d, for %s\n",
				stub.Name, stub.Namespace, stub.Version, jobsText(stub.Jobs))
			return err
		},
	}
	c.Flags().StringVar(&namespace, "namespace", "", secretNamespaceHelp)
	c.Flags().StringVar(&file, "from-file", "", "read the value from `FILE`; - is stdin")
	c.Flags().StringArrayVar(&jobs, "job", nil,
		"a `PATTERN` for the names of jobs that may use it, for example train-*; may be repeated; default: keep the current patterns, or allow all jobs for a new secret")
	c.Flags().BoolVar(&grant, "grant", false, "change only which jobs may use it, not the value")
	c.Flags().BoolVar(&trim, "trim", false, "remove line breaks at the end of the value")
	return c
}

// secretValue reads a secret's value, and stops reading once it exceeds the limit.
func (e *env) secretValue(file string) ([]byte, error) {
	in := e.in
	if f, ok := e.in.(*os.File); ok && file == "" && terminal(f) {
		fmt.Fprintln(e.err, "enter the secret's value, then press "+endOfInput+":")
	}
	if file != "" && file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, usage("read the value: %v", err)
		}
		defer f.Close()
		in = f
	}
	value, err := io.ReadAll(io.LimitReader(in, sheaf.MaxSecret+1))
	if err != nil {
		return nil, fmt.Errorf("read the value: %w", err)
	}
	if len(value) > sheaf.MaxSecret {
		return nil, sheaf.Invalid.New("the value is too long for a secret").WithField("value").WithLimitf("%d KiB", sheaf.MaxSecret>>10).
			WithHint("store large data where the task can fetch it, and only the access key as a secret")
	}
	return value, nil
}

func jobsText(patterns []string) string {
	if len(patterns) == 1 && patterns[0] == "*" {
		return "every job"
	}
	return strings.Join(patterns, ", ")
}

func (e *env) secretList() *cobra.Command {
	var namespace string
	var p pageFlags
	c := &cobra.Command{
		Use: "list", Short: "List secrets, without their values",
		Long: "Lists the secrets of a namespace, or with -namespace '*', of all namespaces that the token can read.\n\n" + exitHelp,
		Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			e.connect.Namespace = namespace
			return list[sheaf.SecretStub]{
				namespaced: true,
				page:       &p, heading: []string{"NAMESPACE", "NAME", "VERSION", "UPDATED", "JOBS"},
				read: func(ctx context.Context, client *api.Client) ([]sheaf.SecretStub, error) {
					return pages(e, p, nil, func(r api.Read) ([]sheaf.SecretStub, api.Meta, error) {
						return client.Secrets(ctx, namespace, r)
					})
				},
				id: func(s sheaf.SecretStub) string { return s.Name },
				row: func(s sheaf.SecretStub) []string {
					return []string{s.Namespace, s.Name, fmt.Sprint(s.Version), s.Updated.Local().Format("2006-01-02 15:04:05"),
						jobsText(s.Jobs)}
				},
			}.run(c.Context(), e)
		},
	}
	c.Flags().StringVar(&namespace, "namespace", "", secretNamespaceHelp)
	p.bind(c)
	return c
}

func (e *env) secretDelete() *cobra.Command {
	var namespace string
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a secret",
		Long: "Deletes a secret. Runs that already have it on a node keep it there; on other nodes, they fail.\n\n" + exitHelp,
		Args: args(1, "the secret's name"),
		RunE: func(c *cobra.Command, given []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			return client.DeleteSecret(c.Context(), namespace, given[0])
		},
	}
	c.Flags().StringVar(&namespace, "namespace", "", secretNamespaceHelp)
	return c
}

func (e *env) secretKeygen() *cobra.Command {
	return &cobra.Command{
		Use: "keygen", Short: "Create an encryption key for secrets",
		Long: "Prints a new key, one line for the file set as server { secrets_key_file = \"…\" }. All servers of a region need the same file, with mode 0600.\n\n" +
			"  (umask 077; agent secret keygen > /etc/sheaf.d/secrets.key)\n\n" +
			"To replace a key: add the new one as the last line of the file on every server, then make it the first line on every server, run `agent secret reseal`, and remove the old one. " +
			"Servers read the file for each use, so no restart is needed. Old snapshots need the old key.\n\n" + exitHelp,
		Args: args(0, "no arguments"),
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprintln(e.out, seal.NewKey())
			return err
		},
	}
}

func (e *env) secretReseal() *cobra.Command {
	return &cobra.Command{
		Use: "reseal", Short: "Re-encrypt all secrets with the newest key",
		Long: "Makes the leader re-encrypt all secrets that are not sealed with the first key in its file.\n\n" + exitHelp,
		Args: args(0, "no arguments"),
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := e.client()
			if err != nil {
				return err
			}
			got, err := client.ResealSecrets(c.Context())
			if err != nil {
				return err
			}
			if ok, err := e.shaped(got); ok {
				return err
			}
			_, err = fmt.Fprintf(e.out, "%s sealed with the newest key\n", counted(got.Resealed, "secret"))
			return err
		},
	}
}
