package agent

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclparse"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

// Default ports.
const (
	DefaultHTTPPort   = 7610
	DefaultRPCPort    = 7611 // raft and gRPC
	DefaultGossipPort = 7612
	// DefaultFederationPort is opened only with a federation block.
	DefaultFederationPort = 7613
)

// defaultRegion is the name of a cluster whose configuration sets none.
const defaultRegion = "global"

// Config is an agent's configuration. Files are HCL; a setting in a later file overrides that of an earlier one, and a directory means
// its *.hcl files in order of name.
type Config struct {
	Name       string `hcl:"name,optional"`       // the host's name
	Region     string `hcl:"region,optional"`     // "global"
	Datacenter string `hcl:"datacenter,optional"` // "dc1"
	DataDir    string `hcl:"data_dir,optional"`   // "" keeps nothing: only in agent dev
	Bind       string `hcl:"bind,optional"`       // address to listen on; 127.0.0.1
	Advertise  string `hcl:"advertise,optional"`  // address that others dial; Bind
	LogLevel   string `hcl:"log_level,optional"`  // debug, info, warn or error
	Insecure   bool   `hcl:"insecure,optional"`   // allows addresses other than loopback without TLS and ACLs

	Ports  *Ports        `hcl:"ports,block"`
	Join   []string      `hcl:"join,optional"` // gossip addresses of other agents
	Server *ServerConfig `hcl:"server,block"`
	Client *ClientConfig `hcl:"client,block"`
	TLS    *TLSConfig    `hcl:"tls,block"`
	Gossip *GossipConfig `hcl:"gossip,block"`
	ACL    *ACLConfig    `hcl:"acl,block"`
	HTTP   *HTTPConfig   `hcl:"http,block"`
	Audit  *AuditConfig  `hcl:"audit,block"`

	Federation *FederationConfig `hcl:"federation,block"`
	Cluster    *ClusterConfig    `hcl:"cluster,block"`

	files         []string // from which it was read
	warnings      []string // about settings that come from another file than the rest of their block
	joinTokenFile string   // of a transient client
	isFinal       bool
}

// Ports are the ports of an agent. A port missing in a file gets its default; 0 in code picks any free port.
type Ports struct {
	HTTP   int `hcl:"http,optional"`
	RPC    int `hcl:"rpc,optional"`
	Gossip int `hcl:"gossip,optional"`

	Federation int `hcl:"federation,optional"`
}

// setDefaults sets the defaults of ports that a file leaves out.
func (p *Ports) setDefaults() {
	for port, def := range map[*int]int{&p.HTTP: DefaultHTTPPort, &p.RPC: DefaultRPCPort, &p.Gossip: DefaultGossipPort,
		&p.Federation: DefaultFederationPort} {
		if *port == 0 {
			*port = def
		}
	}
}

// ServerConfig configures the server role.
type ServerConfig struct {
	Enabled bool `hcl:"enabled,optional"`
	// BootstrapExpect is the number of servers that bootstrap the cluster together, the same on each of them. It matters only
	// once: a server that has data or finds a cluster joins that cluster. Without it, a server with addresses to join waits to be
	// added, and one without bootstraps its own cluster.
	BootstrapExpect int `hcl:"bootstrap_expect,optional"`
	// SecretsKeyFile holds the keys that secrets are sealed with, the same on all servers of the region. By default, a server
	// that bootstraps its cluster alone creates one in its data directory.
	SecretsKeyFile string `hcl:"secrets_key_file,optional"`

	// MaxLevel keeps the log of the cluster at this level or below, so that its servers can go back to the previous release.
	MaxLevel *int `hcl:"max_level,optional"`

	Heartbeat *HeartbeatConfig `hcl:"heartbeat,block"`
	Retention *RetentionConfig `hcl:"retention,block"`
	Notify    *NotifyConfig    `hcl:"notify,block"`
}

// maxExpect bounds the number of bootstrapping servers: each additional server slows down every write, and seven survive the loss of three.
const maxExpect = 7

// bootstrapExpect returns BootstrapExpect or its default.
func (c Config) bootstrapExpect() int {
	if c.Cluster != nil {
		return c.Server.BootstrapExpect // see applyCluster
	}
	if c.Server.BootstrapExpect == 0 && len(c.Join) == 0 {
		return 1
	}
	return c.Server.BootstrapExpect
}

// ClientConfig configures the client role.
type ClientConfig struct {
	Enabled    bool              `hcl:"enabled,optional"`
	Class      string            `hcl:"class,optional"`
	Attributes map[string]string `hcl:"attributes,optional"`
	Drivers    []string          `hcl:"drivers,optional"` // default: wasm and containerd; exec must be listed
	FileRoots  []FileRoot        `hcl:"file_root,block"`
	S3         []S3Config        `hcl:"s3,block"`    // tried in this order
	GS         []GSConfig        `hcl:"gs,block"`    // likewise
	HTTPS      []HTTPSConfig     `hcl:"https,block"` // tried in this order
	IPFS       *IPFSConfig       `hcl:"ipfs,block"`
	Cache      string            `hcl:"cache,optional"` // size of the cache of remote files
	GC         *GCConfig         `hcl:"gc,block"`
	Resources  *ResourcesConfig  `hcl:"resources,block"`      // overrides the measured resources
	Reserve    *ResourcesConfig  `hcl:"reserve,block"`        // kept free for the rest of the machine
	DeviceDirs []string          `hcl:"device_dirs,optional"` // CDI specifications, besides /etc/cdi and /var/run/cdi
	Slots      int               `hcl:"slots,optional"`       // fixed number of concurrent executions, for benchmarks
	Containerd *ContainerdConfig `hcl:"containerd,block"`
	Exec       *ExecConfig       `hcl:"exec,block"`
	PluginDir  string            `hcl:"plugin_dir,optional"` // directory of the plugins' programs
	Plugins    []PluginConfig    `hcl:"plugin,block"`

	EnforceDefaults bool   `hcl:"enforce_defaults,optional"`  // unstated memory, disk and pids are limited to their defaults
	DrainOnShutdown string `hcl:"drain_on_shutdown,optional"` // deadline of a drain before the client stops
}

// ExecConfig configures the exec driver.
type ExecConfig struct {
	Users     string `hcl:"users,optional"`      // range of user IDs, from which each namespace gets one
	HideFiles *bool  `hcl:"hide_files,optional"` // hide the agent's files from tasks; default: with ACLs
	// InheritEnv gives tasks the agent's variables, except its own and its credentials for buckets.
	InheritEnv *bool `hcl:"inherit_env,optional"`
}

// ACLConfig configures access control for the API.
type ACLConfig struct {
	Enabled bool         `hcl:"enabled,optional"`
	OIDC    []OIDCConfig `hcl:"oidc,block"`
}

// FileRoot is a directory that jobs may read.
type FileRoot struct {
	Path     string `hcl:"path,label"`
	Shared   bool   `hcl:"shared,optional"`   // every client that lists it sees the same files
	Writable bool   `hcl:"writable,optional"` // runs may publish results there

	Namespaces sheaf.NamespacePatterns `hcl:"namespaces,optional"` // that may use it; default: all
}

// S3Config is an s3 block.
type S3Config = s3.Config

// GSConfig is a gs block.
type GSConfig = s3.GoogleConfig

// HTTPSConfig lets jobs read from the hosts that match a pattern.
type HTTPSConfig struct {
	Pattern    string `hcl:"host,label"`           // as in "*.example.org"
	Private    bool   `hcl:"private,optional"`     // allows hosts at loopback and private addresses
	CAFile     string `hcl:"ca_file,optional"`     // trusted CAs, in PEM; default: the system's
	HeaderFile string `hcl:"header_file,optional"` // lines of "Name: value" for every request, such as Authorization

	Namespaces sheaf.NamespacePatterns `hcl:"namespaces,optional"` // that may use it; default: all
}

// IPFSConfig lets jobs read from IPFS.
type IPFSConfig struct {
	Gateways []string `hcl:"gateways"` // URLs, tried in order; may be on this machine
}

// ResourcesConfig is an amount of resources; fields left out stay unchanged.
type ResourcesConfig struct {
	CPU    int    `hcl:"cpu,optional"`    // MHz
	Memory string `hcl:"memory,optional"` // with its unit
	Disk   string `hcl:"disk,optional"`
	Pids   int    `hcl:"pids,optional"`
}

// ContainerdConfig configures the containerd driver.
type ContainerdConfig struct {
	Address     string `hcl:"address,optional"`     // of its socket
	Snapshotter string `hcl:"snapshotter,optional"` // default: the first that works
	Images      string `hcl:"images,optional"`      // 36h: how long to keep images that no run uses

	HostsDir     string `hcl:"hosts_dir,optional"`     // /etc/containerd/certs.d: mirrors and certificates of registries
	DockerConfig string `hcl:"docker_config,optional"` // file with credentials and helpers for the images of all jobs
}

// LoadConfig reads files and directories, in order. Errors name file, line and column.
func LoadConfig(paths []string) (Config, error) {
	var conf Config
	var merged configMerger
	parser := hclparse.NewParser()
	for _, path := range paths {
		files, err := configFiles(path)
		if err != nil {
			return Config{}, err
		}
		for _, f := range files {
			parsed, err := parseFile(parser, f)
			if err != nil {
				return Config{}, err
			}
			merged.add(parsed.Body.(*hclsyntax.Body))
			conf.files = append(conf.files, f)
		}
	}
	if diags := merged.decode(&conf); diags.HasErrors() {
		return Config{}, configError(parser, diags)
	}
	if conf.Ports != nil {
		conf.Ports.setDefaults()
	}
	conf.warnings = merged.warnings()
	return conf, expandHome(reflect.ValueOf(&conf))
}

func configFiles(path string) ([]string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, sheaf.Invalid.New("read configuration").WithCause(err).WithField("config").
			WithHint("name a file or a directory with *.hcl files")
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	files, err := filepath.Glob(filepath.Join(path, "*.hcl"))
	if err != nil {
		return nil, fmt.Errorf("list configuration directory: %w", err)
	}
	slices.Sort(files)
	return files, nil
}

// maxDiagnostics limits the errors of a file that are shown. Each repeats its line.
const maxDiagnostics = 10

func configError(parser *hclparse.Parser, diags hcl.Diagnostics) error {
	var b strings.Builder
	w := hcl.NewDiagnosticTextWriter(&b, parser.Files(), 100, false)
	if err := w.WriteDiagnostics(diags[:min(len(diags), maxDiagnostics)]); err != nil {
		return fmt.Errorf("describe the configuration's errors: %w", err)
	}
	return sheaf.Invalid.New("the configuration has errors:\n" + strings.TrimSpace(b.String())).WithField("config")
}

// Finalize sets the defaults of an agent and checks the whole configuration.
func (c Config) Finalize() (Config, error) {
	savedAddresses := []string{c.Advertise, c.Bind}
	c, err := c.withOwnAddress()
	if err == nil {
		c, err = c.withDefaults()
	}
	if err != nil {
		return c, err
	}
	if c.Cluster != nil && !c.isFinal {
		if c, err = c.applyCluster(savedAddresses); err != nil {
			return c, err
		}
	}
	if c.isFinal = true; c.Client.Drivers == nil {
		c.Client.Drivers = defaultDrivers()
	}
	return c, c.check()
}

func defaultDrivers() []string { return []string{"wasm", "containerd"} }

func (c Config) withDefaults() (Config, error) {
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("name the agent after its host: %w", err)
		}
		c.Name = host
	}
	c.Region = cmp.Or(c.Region, defaultRegion)
	c.Datacenter = cmp.Or(c.Datacenter, "dc1")
	c.Bind = cmp.Or(c.Bind, "127.0.0.1")
	c.Advertise = cmp.Or(c.Advertise, c.Bind)
	c.LogLevel = cmp.Or(c.LogLevel, "info")
	if c.Ports == nil {
		c.Ports = &Ports{HTTP: DefaultHTTPPort, RPC: DefaultRPCPort, Gossip: DefaultGossipPort, Federation: DefaultFederationPort}
	}
	if c.Server == nil {
		c.Server = &ServerConfig{}
	}
	if c.Client == nil {
		c.Client = &ClientConfig{}
	}
	return c, nil
}

func (c Config) check() error {
	for field, name := range map[string]string{"name": c.Name, "region": c.Region, "datacenter": c.Datacenter} {
		if err := sheaf.CheckName(field, name); err != nil {
			return err
		}
	}
	ports := []int{c.Ports.HTTP, c.Ports.RPC, c.Ports.Gossip}
	if c.Federation != nil {
		ports = append(ports, c.Ports.Federation)
	}
	for i, port := range ports {
		if port < 0 || port > math.MaxUint16 || port != 0 && slices.Contains(ports[:i], port) {
			return sheaf.Invalid.Errorf("port %d is set twice, or out of range", port).WithField("ports").WithHint("give each its own port")
		}
	}
	if _, err := c.HTTP.limits(); err != nil {
		return err
	}
	if _, err := c.Audit.config(c.DataDir); err != nil {
		return err
	}
	if !c.Server.Enabled && !c.Client.Enabled {
		return sheaf.Invalid.New("the agent has no role").WithField("server, client").
			WithHint("set -server, -client or both, or enable them in the configuration")
	}
	if c.Client.Enabled && runtime.GOOS != "linux" {
		return errNeedsLinux
	}
	if c.Server.Enabled && runtime.GOOS == "windows" {
		return sheaf.Unsupported.New("servers do not run on Windows").WithField("server").
			WithHint("run them on Linux, or on macOS to try them")
	}
	if _, err := c.Server.Heartbeat.heartbeat(); err != nil {
		return err
	}
	if _, err := c.Server.Retention.retention(); err != nil {
		return err
	}
	if _, err := c.Server.Notify.hosts(); err != nil {
		return err
	}
	if n := c.Server.BootstrapExpect; n < 0 || n > maxExpect {
		return sheaf.Invalid.Errorf("bootstrap_expect is %d", n).WithField("server.bootstrap_expect").WithLimitf("1 to %d", maxExpect).
			WithHint("3 servers survive the loss of one, 5 of two")
	}
	for _, d := range c.Client.Drivers {
		if !slices.Contains(schema.Names(), d) {
			return sheaf.Invalid.Errorf("driver %q is unknown", d).WithField("client.drivers").
				WithHint("known: " + strings.Join(schema.Names(), ", "))
		}
	}
	if err := c.Client.checkPlugins(); err != nil {
		return err
	}
	if err := c.Client.GC.apply(new(int), new(int), new(time.Duration)); err != nil {
		return err
	}
	if err := c.Client.Containerd.check(); err != nil {
		return err
	}
	for _, r := range c.Client.FileRoots {
		if !filepath.IsAbs(r.Path) {
			return sheaf.Invalid.Errorf("file_root %q is not absolute", r.Path).WithField("client.file_root").
				WithHint("write an absolute path")
		}
	}
	if err := c.Client.checkNamespaces(); err != nil {
		return err
	}
	if err := c.TLS.check(); err != nil {
		return err
	}
	if _, err := c.Gossip.key(); err != nil {
		return err
	}
	if err := c.checkFederation(); err != nil {
		return err
	}
	if _, err := c.signInProviders(); err != nil {
		return err
	}
	return c.checkExposure()
}

// checkNamespaces checks the namespaces of file roots, buckets and hosts.
func (c *ClientConfig) checkNamespaces() (err error) {
	check := func(block, label string, patterns sheaf.NamespacePatterns) {
		field := fmt.Sprintf("client.%s %q.namespaces", block, label)
		err = cmp.Or(err, patterns.Check(field))
		if err == nil && patterns != nil && len(patterns) == 0 {
			err = sheaf.Invalid.New("the list of namespaces is empty").WithField(field).
				WithHint("omit it to allow all, or remove the block")
		}
	}
	for _, r := range c.FileRoots {
		check("file_root", r.Path, r.Namespaces)
	}
	for _, b := range c.S3 {
		check("s3", b.Pattern, b.Namespaces)
	}
	for _, b := range c.GS {
		check("gs", b.Pattern, b.Namespaces)
	}
	for _, h := range c.HTTPS {
		check("https", h.Pattern, h.Namespaces)
	}
	return err
}

func (r *ResourcesConfig) resources(field string) (sheaf.Resources, error) {
	if r == nil {
		return sheaf.Resources{}, nil
	}
	out := sheaf.Resources{CPU: r.CPU, Pids: r.Pids}
	for _, s := range []struct {
		text string
		dst  *sheaf.Size
	}{{r.Memory, &out.Memory}, {r.Disk, &out.Disk}} {
		if s.text == "" {
			continue
		}
		v, err := sheaf.ParseSize(s.text)
		if err != nil {
			return out, fmt.Errorf("%s: %w", field, err)
		}
		*s.dst = v
	}
	return out, nil
}

// check reports errors that the driver itself could only ignore.
func (c *ContainerdConfig) check() error {
	if c == nil {
		return nil
	}
	for _, p := range [][2]string{{"hosts_dir", c.HostsDir}, {"docker_config", c.DockerConfig}} {
		if name, path := p[0], p[1]; path != "" && !filepath.IsAbs(path) {
			return sheaf.Invalid.Errorf("%s %q is not absolute", name, path).WithField("client.containerd." + name).
				WithHint("write an absolute path")
		}
	}
	var retention time.Duration
	return parseDurations("client.containerd", time.Minute, map[string]durationSetting{"images": {c.Images, &retention}})
}
