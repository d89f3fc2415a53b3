package command

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

func clusterCommands(e *env) *cobra.Command {
	return newGroup("cluster", "Create a secure cluster with one command a machine",
		clusterInit(e), clusterJoin(e), clusterToken(e), clusterStatus(e), clusterRevoke(e), clusterRemove(e),
		clusterExport(e.ui), clusterImport(e.ui))
}

func clusterToken(e *env) *cobra.Command {
	var req api.ClusterTokenRequest
	c := apiCommand(e, "token ROLE", "Create a token that admits machines or a region",
		"Prints the command with which a client, a server or a region joins; -q prints only the token. It cannot be shown again.\n"+
			"Whoever has a server's token gets all keys of the cluster.",
		func(ctx context.Context, client *api.Client, role string) error {
			req.Role = sheaf.MemberRole(role)
			if err := req.Role.Check(); err != nil {
				return err
			}
			if req.TTL < 0 {
				return exit.Usagef("-ttl %v: must be positive", req.TTL)
			}
			token, err := client.CreateClusterToken(ctx, req)
			if err != nil {
				return err
			}
			command := "join"
			if req.Role == sheaf.MemberRegion {
				command = "init -region NAME -federate"
			}
			return e.ui.Resultf(token, token.Token, "echo %s | agent cluster %s %s", token.Token, command, withoutRPCPort(token.Address))
		})
	c.Flags().DurationVar((*time.Duration)(&req.TTL), "ttl", 0, "how long it admits; default: 24h for clients, otherwise 1h")
	c.Flags().Uint32Var(&req.Uses, "uses", 0, "admit at most `N`; default: any number of clients, two servers, one region")
	return c
}

func clusterStatus(e *env) *cobra.Command {
	return apiCommand(e, "status", "List the members, and the tokens that admit them",
		"Lists the members with the expiry of their certificates, and the tokens without their secrets. Also says which results have only "+
			"one copy, and why.",
		func(ctx context.Context, client *api.Client, _ string) error {
			cluster, _, err := client.Membership(ctx, api.Read{})
			if sheaf.ClassOf(err) == sheaf.Conflict && !e.ui.Structured() {
				return printCopiesOnly(ctx, e.ui, client)
			} else if err != nil {
				return err
			}
			var names []string
			table := [][]string{{"MEMBER", "ROLE", "ADDRESS", "CERTIFICATE EXPIRES"}}
			for _, m := range cluster.Members {
				names = append(names, m.Name)
				table = append(table, []string{m.Name, string(m.Role), m.Address, m.Expires.Local().Format(time.DateTime)})
				if m.Overdue {
					e.ui.Warnf("the certificate of %s has not been renewed in time\nstart its agent, or see its log", m.Name)
				}
			}
			if ok, err := e.ui.Encode(cluster, names...); ok {
				return err
			}
			if err := e.ui.Table(table); err != nil {
				return err
			}
			if report, err := client.Copies(ctx); err == nil { // the members are worth showing without it
				printCopies(e.ui, report)
			}
			if len(cluster.Tokens) == 0 {
				return nil
			}
			table = [][]string{{"TOKEN", "ROLE", "USED", "EXPIRES"}}
			for _, t := range cluster.Tokens {
				used := strconv.Itoa(t.Used)
				if t.Uses > 0 {
					used = fmt.Sprintf("%d of %d", t.Used, t.Uses)
				}
				table = append(table, []string{t.ID, string(t.Role), used, t.Expires.Local().Format(time.DateTime)})
			}
			e.ui.Println()
			return e.ui.Table(table)
		})
}

// printCopiesOnly is the status of a cluster without members.
func printCopiesOnly(ctx context.Context, ui *output.UI, client *api.Client) error {
	report, err := client.Copies(ctx)
	if err != nil {
		return err
	}
	ui.Println("this cluster is not from `agent cluster init`: `agent server members` and `agent node list` show its machines")
	printCopies(ui, report)
	return nil
}

func printCopies(ui *output.UI, r sheaf.CopyReport) {
	printLosses(ui, r.Lost)
	if len(r.Reasons) == 0 {
		if r.IsActive && r.Lost.Runs+r.Lost.Uploads == 0 {
			ui.Printf("\ncopies: 2 of every result and upload\n")
		}
		return
	}
	ui.Printf("\n%s and %s have only one copy", phrase.Count(r.Runs, "run"), phrase.Count(r.Uploads, "upload"))
	if r.RepairRate > 0 {
		ui.Printf("; copying at %s/s", sheaf.Size(r.RepairRate).Rounded())
	}
	ui.Println()
	for _, reason := range r.Reasons {
		ui.Println("copies: " + output.SingleCopies(reason))
	}
}

func printLosses(ui *output.UI, lost sheaf.Losses) {
	if lost.Runs > 0 {
		var names []string
		for _, r := range lost.Named {
			if r.Namespace == sheaf.DefaultNamespace {
				names = append(names, string(r.ID))
			} else {
				names = append(names, fmt.Sprintf("%s (namespace %s)", r.ID, r.Namespace))
			}
		}
		line := phrase.Count(lost.Runs, "run")
		if len(names) > 0 {
			if more := lost.Runs - len(names); more > 0 {
				names = append(names, fmt.Sprintf("%d more", more))
			}
			line += ": " + strings.Join(names, ", ")
		}
		ui.Printf("\ncopies: none for %s\n", line)
		ui.Println("  start the clients that are down, or make the outputs again: agent job retry -lost RUN")
	}
	if lost.Uploads > 0 {
		ui.Printf("\ncopies: none for %s\n", phrase.Count(lost.Uploads, "upload"))
		ui.Println("  start the clients that are down, or submit the jobs again")
	}
}

func clusterRevoke(e *env) *cobra.Command {
	return apiCommand(e, "revoke TOKEN-ID", "Revoke a token that admits members", "Deletes a token. Those who have joined with it stay.",
		func(ctx context.Context, client *api.Client, id string) error {
			if token, err := membership.ParseToken(id); err == nil { // keep the secret out of URLs and the audit log
				id = token.ID
			}
			if len(id) != membership.IDLen {
				return exit.Usagef("the ID of a token has %d characters\n`agent cluster status` lists them", membership.IDLen)
			}
			return client.RevokeClusterToken(ctx, id)
		})
}
