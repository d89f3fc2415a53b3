package command

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	caCertFile = "ca.pem"
	caKeyFile  = "ca-key.pem"
	day        = 24 * time.Hour
	maxDays    = 100 * 365
)

func tlsInit(ui *output.UI) *cobra.Command {
	var dir string
	var days int
	c := newCommand("init", "Create the cluster's certificate authority (CA)",
		"Creates the cluster's certificate authority: "+caCertFile+", for all agents and users, and "+caKeyFile+",\n"+
			"which signs certificates and must not be copied to agents. Existing files are never overwritten.",
		func(*cobra.Command, []string) error {
			validity, err := parseValidity(days)
			if err != nil {
				return err
			}
			pair, err := pki.NewCA(time.Now(), validity)
			if err != nil {
				return err
			}
			cert, key := filepath.Join(dir, caCertFile), filepath.Join(dir, caKeyFile)
			if err := writePair(ui, pair, cert, key); err != nil {
				return err
			}
			ui.Hintf("to create certificates with it: agent tls cert -server -name NAME -ip ADDRESS%s", dirFlag(dir))
			return nil
		})
	c.Flags().StringVar(&dir, "dir", ".", "the `DIR` for the files")
	c.Flags().IntVar(&days, "days", 3650, "the number of `DAYS` that the CA is valid")
	return c
}

func tlsCert(ui *output.UI) *cobra.Command {
	var dir, region, name string
	var dns, ips []string
	var days int
	var server, client, cli bool
	c := newCommand("cert", "Create a certificate for an agent or a user",
		"Creates a certificate and its key, signed by the CA from `agent tls init`. It contains the role, region and name, so a\n"+
			"client cannot pose as a server, or as another node. An agent that is both server and client needs -server.\n"+
			"Agents also use their certificate for HTTPS: it is valid for localhost, 127.0.0.1, and the values of -dns and -ip.",
		func(*cobra.Command, []string) error {
			role, err := selectRole(server, client, cli)
			if err != nil {
				return err
			}
			validity, err := parseValidity(days)
			if err != nil {
				return err
			}
			if name == "" {
				name = "operator"
				if role != pki.CLI {
					if name, err = os.Hostname(); err != nil {
						return fmt.Errorf("name the agent after its host: %w", err)
					}
				}
			}
			r := pki.Request{Identity: pki.Identity{Role: role, Region: region, Name: name}, DNS: dns, Validity: validity}
			for _, address := range ips {
				ip := net.ParseIP(address)
				if ip == nil {
					return exit.Usagef("-ip %q is not an IP address: use -dns for names", address)
				}
				r.IPs = append(r.IPs, ip)
			}
			if role != pki.CLI {
				r.DNS = append(r.DNS, "localhost")
				r.IPs = append(r.IPs, net.IPv4(127, 0, 0, 1), net.IPv6loopback)
			}
			ca, err := readCA(dir)
			if err != nil {
				return err
			}
			pair, err := pki.Issue(ca, r, time.Now())
			if err != nil {
				return err
			}
			base := filepath.Join(dir, fmt.Sprintf("%s-%s-%s", region, role, name))
			return writePair(ui, pair, base+".pem", base+"-key.pem")
		})
	f := c.Flags()
	f.BoolVar(&server, "server", false, "create a certificate for a server, or for an agent that is both server and client")
	f.BoolVar(&client, "client", false, "create a certificate for a client")
	f.BoolVar(&cli, "cli", false, "create a certificate for a user or program, if the HTTP API requires client certificates")
	f.StringVar(&region, "region", "global", "the agent's `REGION`")
	f.StringVar(&name, "name", "", "the agent's `NAME`, as in its configuration; default: this host's name")
	f.StringSliceVar(&dns, "dns", nil, "an additional DNS `NAME` for HTTPS; may be repeated")
	f.StringSliceVar(&ips, "ip", nil, "an additional IP `ADDRESS` for HTTPS; may be repeated")
	f.IntVar(&days, "days", 365, "the number of `DAYS` that the certificate is valid")
	f.StringVar(&dir, "dir", ".", "the `DIR` with the CA, also for the new files")
	return c
}

func tlsShow(ui *output.UI) *cobra.Command {
	return newCommand("show FILE", "Show a certificate",
		"Prints the subjects and expiry dates of the certificates in a file.",
		func(_ *cobra.Command, args []string) error {
			b, err := os.ReadFile(args[0])
			if err != nil {
				return exit.Usagef("read certificate: %v", err)
			}
			certs, err := pki.ReadCertificates(b)
			if err != nil {
				return exit.Usagef("%s: %v", args[0], err)
			}
			var infos []certificateInfo
			var names []string
			for _, cert := range certs {
				info := certificateInfo{Subject: cert.Subject.CommonName, Authority: cert.IsCA, DNS: cert.DNSNames, From: cert.NotBefore,
					Until: cert.NotAfter}
				for _, ip := range cert.IPAddresses {
					info.IPs = append(info.IPs, ip.String())
				}
				if id, err := pki.ParseIdentity(cert); err == nil {
					info.Role, info.Region, info.Name = id.Role, id.Region, id.Name
				}
				infos = append(infos, info)
				names = append(names, info.Subject)
			}

			rows := [][]string{{"FOR", "ROLE", "REGION", "NAME", "UNTIL", "ALSO KNOWN AS"}}
			for _, info := range infos {
				role := string(info.Role)
				if info.Authority {
					role = "authority"
				}
				aliases := strings.Join(slices.Concat(info.DNS, info.IPs), " ")
				rows = append(rows, []string{info.Subject, role, info.Region, info.Name, info.Until.Format(time.DateOnly), aliases})
			}
			return ui.ResultTable(infos, rows, names...)
		})
}

// certificateInfo is the JSON form of `agent tls show`.
type certificateInfo struct {
	Subject   string    `json:"subject"`
	Authority bool      `json:"authority"`
	Role      pki.Role  `json:"role,omitempty"`
	Region    string    `json:"region,omitempty"`
	Name      string    `json:"name,omitempty"`
	DNS       []string  `json:"dns,omitempty"`
	IPs       []string  `json:"ips,omitempty"`
	From      time.Time `json:"from"`
	Until     time.Time `json:"until"`
}

// selectRole returns the role whose flag is set.
func selectRole(server, client, cli bool) (pki.Role, error) {
	switch {
	case countTrue(server, client, cli) != 1:
		return "", exit.Usagef("the role is missing: set one of -server, -client and -cli")
	case server:
		return pki.Server, nil
	case client:
		return pki.Client, nil
	}
	return pki.CLI, nil
}

func parseValidity(days int) (time.Duration, error) {
	if days < 1 || days > maxDays {
		return 0, exit.Usagef("-days %d: must be 1 to %d", days, maxDays)
	}
	return time.Duration(days) * day, nil
}

func dirFlag(dir string) string {
	if dir == "." {
		return ""
	}
	return " -dir " + dir
}

func readCA(dir string) (pki.Pair, error) {
	cert, certErr := os.ReadFile(filepath.Join(dir, caCertFile))
	key, keyErr := os.ReadFile(filepath.Join(dir, caKeyFile))
	if err := cmp.Or(certErr, keyErr); err != nil {
		return pki.Pair{}, exit.Usagef("read the authority: %v\ncreate one with `agent tls init`, or set its directory with -dir", err)
	}
	return pki.Pair{Cert: cert, Key: key}, nil
}

// writePair writes both files or neither, and never overwrites existing ones.
func writePair(ui *output.UI, p pki.Pair, cert, key string) error {
	const remedy = "move it away first, or set another -dir"
	if err := userfile.Create(key, p.Key, 0o600, remedy); err != nil {
		return err
	}
	if err := userfile.Create(cert, p.Cert, 0o644, remedy); err != nil {
		return errors.Join(err, os.Remove(key))
	}
	ui.Println(cert)
	ui.Println(key)
	return nil
}
