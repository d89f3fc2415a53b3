package containerd

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// hostname is the name of a container with its own network. A container on the machine's network has the
// machine's name, by which others reach it.
const hostname = "sheaf"

// hostFiles are the files with which programs resolve host names, including their own, by path in the container.
// As in other tools they hide the image's own files.
type hostFiles struct {
	hostname string
	files    map[string]hostFile
}

// hostFile is a file of the machine, or the content of a generated file.
type hostFile struct {
	path    string
	content []byte
}

// loopbackHosts returns /etc/hosts for a container with its own network, which only has a loopback interface.
func loopbackHosts() []byte {
	content := "127.0.0.1\tlocalhost\n"
	if _, err := os.Stat("/proc/net/if_inet6"); err == nil {
		content += "::1\tlocalhost ip6-localhost ip6-loopback\n"
	}
	return []byte(content + "127.0.0.1\t" + hostname + "\n")
}

// newHostFiles returns the name files for an execution's container.
func newHostFiles(start *driverpb.Start) (hostFiles, error) {
	if start.GetNetwork() != sheaf.NetworkHost {
		return hostFiles{hostname: hostname, files: map[string]hostFile{
			"/etc/hostname": {content: []byte(hostname + "\n")},
			"/etc/hosts":    {content: loopbackHosts()},
			// Some resolvers fail without the file. This content is the default of the others, and its server
			// refuses connections immediately.
			"/etc/resolv.conf": {content: []byte("nameserver 127.0.0.1\n")},
		}}, nil
	}
	name, err := os.Hostname()
	if err != nil {
		return hostFiles{}, fmt.Errorf("find the machine's name: %w", err)
	}
	n := hostFiles{hostname: name, files: map[string]hostFile{"/etc/hostname": {content: []byte(name + "\n")}}}
	hosts, err := os.ReadFile("/etc/hosts")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return hostFiles{}, err
	}
	if content, unchanged := withHost(hosts, name, hostAddress()); unchanged {
		n.files["/etc/hosts"] = hostFile{path: "/etc/hosts", content: content}
	} else { // the machine resolves its name in another way, which the image may lack
		n.files["/etc/hosts"] = hostFile{content: content}
	}
	resolv, err := os.ReadFile("/etc/resolv.conf")
	if err == nil {
		n.files["/etc/resolv.conf"] = hostFile{path: "/etc/resolv.conf", content: resolv}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return hostFiles{}, err
	}
	return n, nil
}

// withHost adds an address for a name to the content of a hosts file; unchanged means that the file already had one.
func withHost(hosts []byte, name, address string) (content []byte, unchanged bool) {
	for line := range bytes.Lines(hosts) {
		line, _, _ = bytes.Cut(line, []byte("#"))
		if f := strings.Fields(string(line)); len(f) > 1 &&
			slices.ContainsFunc(f[1:], func(n string) bool { return strings.EqualFold(n, name) }) {
			return hosts, true
		}
	}
	if len(hosts) > 0 && !bytes.HasSuffix(hosts, []byte("\n")) {
		hosts = append(hosts, '\n')
	}
	return fmt.Appendf(hosts, "%s\t%s\n", address, name), false
}

// hostAddress returns the address for the machine's name: that of its first interface, or loopback if there is
// none.
func hostAddress() string {
	all, err := net.InterfaceAddrs()
	if err == nil {
		for _, a := range all {
			if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && n.IP.To4() != nil {
				return n.IP.String()
			}
		}
	}
	return "127.0.0.1"
}

// key returns the same value for equal names.
func (n hostFiles) key() string {
	sum := sha256.New()
	for _, path := range n.paths() {
		fmt.Fprintf(sum, "%q %q ", path, n.files[path].content)
	}
	return hex.EncodeToString(sum.Sum(nil)[:8])
}

func (n hostFiles) paths() []string { return slices.Sorted(maps.Keys(n.files)) }

// mounts returns the mounts of the name files. Generated files stay in dir, which belongs to the driver, for
// the next container.
func (n hostFiles) mounts(dir string) ([]specs.Mount, error) {
	var list []specs.Mount
	for _, path := range n.paths() {
		file := n.files[path]
		source := file.path
		if source == "" {
			var err error
			if source, err = writeByDigest(dir, file.content, 0o644); err != nil {
				return nil, fmt.Errorf("write %s: %w", path, err)
			}
		}
		list = append(list, bind(source, path, true))
	}
	return list, nil
}
