package command

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// maxBootstrapFile limits the file with the secret of the first token, in bytes.
const maxBootstrapFile = 1024

// readText reads a text file, or stdin for "-". It rejects more than limit bytes.
func readText(file string, stdin io.Reader, limit int64) (string, error) {
	data, err := userfile.Read(file, stdin, limit+1)
	if err != nil {
		return "", exit.Usagef("read %s: %v", file, err)
	}
	if int64(len(data)) > limit {
		return "", exit.Usagef("%s has more than %d bytes", file, limit)
	}
	return string(textfile.Decode(data)), nil
}

func aclBootstrap(e *env) *cobra.Command {
	return apiCommand(e, "bootstrap [FILE]", "Create the first management token",
		"Creates the cluster's first token, which has all permissions, and prints its secret: keep it safe. With FILE (- is stdin), "+
			"the file's content becomes the secret, 36 to 128 characters.\n\n"+
			"This works once. If the token is lost, run the command again: it prints the number to write to the file "+
			"server/acl-bootstrap-reset in the leader's data directory. Then it works once more.",
		func(ctx context.Context, client *api.Client, file string) error {
			secret := ""
			if file != "" {
				content, err := readText(file, e.ui.Stdin, maxBootstrapFile)
				if err != nil {
					return err
				}
				secret = strings.TrimSpace(content)
				if secret == "" {
					return exit.Usagef("%s is empty", file)
				}
			}
			token, err := client.BootstrapACL(ctx, secret)
			if err != nil {
				return err
			}
			return printNewToken(e.ui, token)
		})
}

func aclAuthority(e *env) *cobra.Command {
	return apiCommand(e, "authority", "Show in which region access rules are written",
		"Shows the authoritative region of the federation, where policies, namespaces and global tokens are written. If this region "+
			"keeps its own rules, it lists the policies and namespaces that differ.",
		func(ctx context.Context, client *api.Client, _ string) error {
			authority, err := client.ACLAuthority(ctx)
			if err != nil {
				return err
			}
			location := "there"
			if authority.Here || !authority.Follows {
				location = "in this region"
			}
			rows := [][]string{{"authoritative region", authority.Region}, {"rules are written", location}}
			rows = appendField(rows, "problem", authority.Problem)
			err = e.ui.ResultTable(authority, rows, authority.Region)
			if err != nil || e.ui.Structured() {
				return err
			}
			if len(authority.Differences) > 0 {
				e.ui.Println()
				rows := [][]string{{"KIND", "NAME", "DIFFERENCE"}}
				for _, d := range authority.Differences {
					rows = append(rows, []string{d.Kind, d.Name, d.Why})
				}
				err = e.ui.Table(rows)
			}
			if authority.Hint != "" {
				e.ui.Hintf("%s", authority.Hint)
			}
			return err
		})
}
