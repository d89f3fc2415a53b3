package command

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxJWTFile leaves room for the rest of a request of 64 KiB.
	maxJWTFile = 60 << 10
	// slowDownStep is added to the interval of polls when the provider demands it, as in RFC 8628.
	slowDownStep = 5 * time.Second
)

func login(e *env) *cobra.Command {
	var provider, jwtFile string
	c := apiCommand(e, "login", "Sign in with OpenID Connect",
		"Prints an address and a code. Once you have confirmed the code there, in a browser on any machine, it saves a token that "+
			"expires, and later commands use it. A program signs in with -jwt instead.\n\n"+
			"With -q, -json or -t it prints the token, and saves nothing:\n\n"+
			"  export SHEAF_TOKEN=$(agent login -jwt jwt.txt -q)",
		func(ctx context.Context, client *api.Client, _ string) error {
			if !e.ui.Structured() {
				if err := connection.CheckLoginFile(); err != nil {
					return err
				}
			}
			token, err := signIn(ctx, e.ui, client, provider, jwtFile)
			if err != nil {
				return silenceInterrupt(ctx, err)
			}
			if ok, err := e.ui.Encode(token, token.Secret); ok {
				return err
			}
			if err := connection.SaveLogin(token.Secret); err != nil {
				return err
			}
			e.ui.Printf("signed in as %s until %s, with policies %s\n", phrase.Escape(token.Name), tokenExpiry(token.Token),
				strings.Join(token.Policies, ", "))
			if e.conn.Config().Token != "" {
				e.ui.Warnf("SHEAF_TOKEN and -token take precedence over the saved token\nunset SHEAF_TOKEN")
			}
			return nil
		})
	c.Flags().StringVar(&provider, "provider", "", "`NAME` of the provider, if the cluster has several")
	c.Flags().StringVar(&jwtFile, "jwt", "", "sign in with the JWT in this `FILE` (- is stdin), such as that of a CI job")
	return c
}

func signIn(ctx context.Context, ui *output.UI, client *api.Client, provider, jwtFile string) (*api.NewToken, error) {
	if jwtFile == "" {
		return awaitApproval(ctx, ui, client, provider)
	}
	jwt, err := readText(jwtFile, ui.Stdin, maxJWTFile)
	if err != nil {
		return nil, err
	}
	jwt = strings.TrimSpace(jwt)
	if jwt == "" {
		return nil, exit.Usagef("the JWT in %q is empty", jwtFile)
	}
	reply, err := client.Login(ctx, api.LoginRequest{Provider: provider, JWT: jwt})
	return reply.Token, err
}

// awaitApproval shows a device code, and polls until the user has approved it.
func awaitApproval(ctx context.Context, ui *output.UI, client *api.Client, provider string) (*api.NewToken, error) {
	code, err := client.StartLogin(ctx, provider)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(ui.Stderr, "open %s\nand confirm the code %s\n", phrase.Escape(code.URL), phrase.Escape(code.UserCode))
	interval := time.Duration(code.Interval)
	expiry := time.Now().Add(time.Duration(code.ExpiresIn))
	warned := false
	for time.Now().Before(expiry) {
		if err := wait.Sleep(ctx, interval); err != nil {
			return nil, err
		}
		reply, err := client.Login(ctx, api.LoginRequest{Provider: code.Provider, DeviceCode: code.DeviceCode})
		switch {
		case sheaf.ClassOf(err) == sheaf.Unavailable: // the code outlasts an election
			if !warned {
				ui.Warnf("%v; trying again", err)
			}
			warned = true
		case err != nil || reply.Token != nil:
			return reply.Token, err
		case reply.SlowDown:
			interval += slowDownStep
		}
	}
	return nil, exit.Errorf(exit.TimedOut, "the code was not confirmed within %s\nrun `agent login` again", code.ExpiresIn)
}
