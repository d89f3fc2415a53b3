package command

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/pki"
)

const (
	authorityCert = "ca.pem"
	authorityKey  = "ca-key.pem"
	day           = 24 * time.Hour
	maxDays       = 100 * 365
)

func (e *env) tlsInit() *cobra.Command {
	var dir string
	var days int
	c := &cobra.Command{
		Use: "init", Short: "Create the cluster's certificate authority", Args: args(0, "no arguments"),
		Long: "Creates the cluster's certificate authority: " + authorityCert + ", for all agents and users, and " + authorityKey + ",\n" +
			"which signs certificates and must not be copied to agents. Existing files are never overwritten.\n\n" + exitHelp,
		RunE: func(*cobra.Command, []string) error {
			lasts, err := lasting(days)
			if err != nil {
				return err
			}
			pair, err := pki.NewAuthority(time.Now(), lasts)
			if err != nil {
				return err
			}
			cert, key := filepath.Join(dir, authorityCert), filepath.Join(dir, authorityKey)
			if err := e.writePair(pair, cert, key); err != nil {
				return err
			}
			e.hint("to create certificates with it: agent tls cert -server -name NAME -ip ADDRESS%s", dirFlag(dir))
			return nil
		},
	}
	c.Flags().StringVar(&dir, "dir", ".", "the `DIR` for the files")
	c.Flags().IntVar(&days, "days", 3650, "the number of `DAYS` that the authority is valid")
	return c
}

func (e *env) tlsCert() *cobra.Command {
	var dir, region, name string
	var dns, ips []string
	var days int
	var is struct{ server, client, cli bool }
	c := &cobra.Command{
		Use: "cert", Short: "Create a certificate for an agent or a user", Args: args(0, "no arguments"),
		Long: "Creates a certificate and its key, signed by the authority from `agent tls init`. It contains the role, region and name, so a\n" +
			"client cannot pose as a server, or as another node. An agent that is both server and client needs -server.\n" +
			"Agents also use their certificate for HTTPS: it is valid for localhost, 127.0.0.1, and the values of -dns and -ip.\n\n" +
			exitHelp,
		RunE: func(*cobra.Command, []string) error {
			role, err := oneRole(is.server, is.client, is.cli)
			if err != nil {
				return err
			}
			lasts, err := lasting(days)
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
			r := pki.Request{Identity: pki.Identity{Role: role, Region: region, Name: name}, DNS: dns, Lasts: lasts}
			for _, text := range ips {
				ip := net.ParseIP(text)
				if ip == nil {
					return usage("-ip %q is not an IP address: use -dns for names", text)
				}
				r.IPs = append(r.IPs, ip)
			}
			if role != pki.CLI {
				r.DNS, r.IPs = append(r.DNS, "localhost"), append(r.IPs, net.IPv4(127, 0, 0, 1), net.IPv6loopback)
			}
			authority, err := readAuthority(dir)
			if err != nil {
				return err
			}
			pair, err := pki.Issue(authority, r, time.Now())
			if err != nil {
				return err
			}
			base := filepath.Join(dir, fmt.Sprintf("%s-%s-%s", region, role, name))
			return e.writePair(pair, base+".pem", base+"-key.pem")
		},
	}
	f := c.Flags()
	f.BoolVar(&is.server, "server", false, "create a certificate for a server, or for an agent that is both server and client")
	f.BoolVar(&is.client, "client", false, "create a certificate for a client")
	f.BoolVar(&is.cli, "cli", false, "create a certificate for a user or program, if the HTTP API requires client certificates")
	f.StringVar(&region, "region", "global", "the agent's `REGION`")
	f.StringVar(&name, "name", "", "the agent's `NAME`, as in its configuration; default: this host's name")
	f.StringSliceVar(&dns, "dns", nil, "an additional DNS `NAME` for HTTPS; may be repeated")
	f.StringSliceVar(&ips, "ip", nil, "an additional IP `ADDRESS` for HTTPS; may be repeated")
	f.IntVar(&days, "days", 365, "the number of `DAYS` that the certificate is valid")
	f.StringVar(&dir, "dir", ".", "the `DIR` with the authority, also for the new files")
	return c
}

func (e *env) tlsShow() *cobra.Command {
	return &cobra.Command{
		Use: "show FILE", Short: "Show a certificate", Args: args(1, "one file"),
		Long: "Prints the subjects and expiry dates of the certificates in a file.\n\n" + exitHelp,
		RunE: func(_ *cobra.Command, given []string) error {
			b, err := os.ReadFile(given[0])
			if err != nil {
				return usage("read certificate: %v", err)
			}
			certs, err := pki.ReadCertificates(b)
			if err != nil {
				return usage("%s: %v", given[0], err)
			}
			var all []shownCertificate
			var names []string
			for _, cert := range certs {
				s := shownCertificate{Subject: cert.Subject.CommonName, Authority: cert.IsCA, DNS: cert.DNSNames, From: cert.NotBefore,
					Until: cert.NotAfter}
				for _, ip := range cert.IPAddresses {
					s.IPs = append(s.IPs, ip.String())
				}
				if id, err := pki.IdentityOf(cert); err == nil {
					s.Role, s.Region, s.Name = id.Role, id.Region, id.Name
				}
				all, names = append(all, s), append(names, s.Subject)
			}
			if ok, err := e.shaped(all, names...); ok {
				return err
			}
			rows := [][]string{{"FOR", "ROLE", "REGION", "NAME", "UNTIL", "ALSO KNOWN AS"}}
			for _, s := range all {
				role := string(s.Role)
				if s.Authority {
					role = "authority"
				}
				rows = append(rows,
					[]string{s.Subject, role, s.Region, s.Name, s.Until.Format(time.DateOnly), strings.Join(append(s.DNS, s.IPs...), " ")})
			}
			return e.table(rows)
		},
	}
}

// shownCertificate is the JSON form of `agent tls show`.
type shownCertificate struct {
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

func oneRole(server, client, cli bool) (pki.Role, error) {
	var picked []pki.Role
	for _, r := range []struct {
		is   bool
		role pki.Role
	}{{server, pki.Server}, {client, pki.Client}, {cli, pki.CLI}} {
		if r.is {
			picked = append(picked, r.role)
		}
	}
	if len(picked) != 1 {
		return "", usage("the role is missing: set one of -server, -client and -cli")
	}
	return picked[0], nil
}

func lasting(days int) (time.Duration, error) {
	if days < 1 || days > maxDays {
		return 0, usage("-days %d: must be 1 to %d", days, maxDays)
	}
	return time.Duration(days) * day, nil
}

func dirFlag(dir string) string {
	if dir == "." {
		return ""
	}
	return " -dir " + dir
}

func readAuthority(dir string) (p pki.Pair, err error) {
	for name, dst := range map[string]*[]byte{authorityCert: &p.Cert, authorityKey: &p.Key} {
		if *dst, err = os.ReadFile(filepath.Join(dir, name)); err != nil {
			return p, usage("read the authority: %v\ncreate one with `agent tls init`, or set its directory with -dir", err)
		}
	}
	return p, nil
}

// writePair writes both files or neither, and never overwrites existing ones.
func (e *env) writePair(p pki.Pair, cert, key string) error {
	if err := writeNew(key, p.Key, 0o600); err != nil {
		return err
	}
	if err := writeNew(cert, p.Cert, 0o644); err != nil {
		return errors.Join(err, os.Remove(key))
	}
	fmt.Fprintln(e.out, cert)
	fmt.Fprintln(e.out, key)
	return nil
}

func writeNew(path string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, os.ErrExist) {
		return usage("%s already exists: move it away first, or set another -dir", path)
	}
	if err != nil {
		return usage("write %s: %v", path, err)
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path))); err != nil {
		os.Remove(path)
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
