//go:build linux

package agent

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/client"
	"github.com/sheaf-run/agent/client/fingerprint"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// discovery resolves addresses for clients from gossip. Gossip knows only the first client of a process, so discovery looks up
// the process's own clients itself.
type discovery struct{ *Agent }

func (d discovery) Servers() []string {
	servers := d.gossip.Servers()
	if len(servers) == 0 {
		servers = d.foreignServers()
	}
	var addrs []string
	for _, m := range servers {
		addrs = append(addrs, m.Address)
	}
	return addrs
}

// lookupTimeout bounds the DNS lookup of the addresses to join.
const lookupTimeout = 2 * time.Second

// foreignServers returns the servers of another cluster if every address to join has responded and all belong to that cluster.
// This agent's client then dials them, and their rejection reveals the misconfiguration.
func (a *Agent) foreignServers() []gossip.Member {
	if !isClosed(a.gossip.Tried()) {
		return nil
	}
	others := a.gossip.ForeignServers()
	if len(others) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	if len(a.gossip.UnresponsiveAddresses(ctx)) > 0 {
		return nil
	}
	return others
}

func (d discovery) NodeAddress(id sheaf.NodeID) (string, bool) {
	for i, c := range d.clients {
		switch {
		case c.ID() != id:
		case i == 0:
			return d.advertised(d.rpcListener), true
		default:
			return d.advertised(d.extraClients[i-1].listener), true
		}
	}
	m, ok := d.gossip.Node(id)
	return m.Address, ok
}

// buildClients creates the agent's client and, in dev mode, the additional ones.
func (a *Agent) buildClients(rpc string) error {
	for i := range max(a.opts.Clients, 1) {
		address, registrar, name, dialer := rpc, a.grpc, a.conf.Name, a.dialer
		if i > 0 {
			l, err := a.listen("rpc", 0)
			if err != nil {
				return err
			}
			s := &extraClient{listener: l, grpc: newGRPC()}
			a.extraClients = append(a.extraClients, s)
			address, registrar, name = a.advertised(l), s.grpc, fmt.Sprintf("%s-%d", a.conf.Name, i+1)
			if dialer, err = a.extraClientDialer(name); err != nil {
				return err
			}
			s.mux = a.newMux(l, dialer.Keys)
			s.mux.Raft().Close()
		}
		conf, err := a.clientConfig(i, name, address, dialer)
		if err != nil {
			return err
		}
		c, err := client.New(conf)
		if err != nil {
			return err
		}
		wire.RegisterNodesServer(registrar, c.Nodes())
		a.clients = append(a.clients, c)
		a.registry.MustRegister(c.Metrics())
	}
	if a.server == nil {
		a.gossip.Update(func(m *gossip.Member) { m.Cluster = a.clients[0].Cluster() })
	}
	return nil
}

// onClientJoined announces this agent's client in gossip once the servers know it. Before that, its ID may be a copy of another
// node's.
func (a *Agent) onClientJoined(cluster string) {
	a.gossip.Update(func(m *gossip.Member) {
		m.Node = a.clients[0].ID()
		if a.server == nil {
			m.Cluster = cluster
		}
	})
}

func (a *Agent) clientConfig(i int, name, address string, dialer wire.Dialer) (client.Config, error) {
	cc := a.conf.Client
	exe, err := os.Executable()
	if err != nil {
		return client.Config{}, fmt.Errorf("find the agent's own binary: %w", err)
	}
	resources, err := cc.Resources.resources("client.resources")
	if err != nil {
		return client.Config{}, err
	}
	reserve, err := cc.Reserve.resources("client.reserve")
	if err != nil {
		return client.Config{}, err
	}
	conf := client.Config{
		Name: name, Region: a.conf.Region, Datacenter: a.conf.Datacenter, Class: cc.Class, Address: address,
		Resources: resources, Reserve: reserve, Slots: cc.Slots, EnforceDefaults: cc.EnforceDefaults, Attributes: a.attributes(cc),
		Discovery: discovery{a}, Dialer: dialer, Logger: a.log.With("part", "client"),
	}
	err = parseDurations("client", time.Millisecond,
		map[string]durationSetting{"drain_on_shutdown": {cc.DrainOnShutdown, &conf.DrainOnShutdown}})
	if err != nil {
		return client.Config{}, err
	}
	if i == 0 {
		conf.Joined = a.onClientJoined
		conf.DataDir, conf.Unsynced = a.opts.ClientDir, a.opts.ClientDir != ""
		conf.DeviceDirs = append([]string{"/etc/cdi", "/var/run/cdi"}, cc.DeviceDirs...) // further clients would share the devices
		conf.DiscoverDevices = a.opts.Job != nil && needsDevices(append([]*sheaf.Job{a.opts.Job}, a.opts.MoreJobs...))
	}
	if a.conf.DataDir != "" {
		conf.DataDir = dataPath(a.conf.DataDir, "client")
		if i > 0 {
			conf.DataDir = dataPath(a.conf.DataDir, fmt.Sprintf("client-%d", i+1))
		}
	}
	conf.StopsOnFullDisk = a.opts.Job != nil
	conf.KeepDrivers, conf.Shell, conf.Engine = a.opts.Job != nil, a.opts.Shell, a.opts.Engine
	if a.opts.Job != nil {
		conf.SetupDir, conf.ImageDir = localexec.CacheDir("setup"), localexec.CacheDir("images")
		conf.FollowsLink, conf.ResultDirs = followsOwnLinks(a.opts.ProjectDir), a.opts.ResultDirs
	}
	if job := a.opts.Job; job != nil && job.Parallelism != nil && a.opts.MoreJobs == nil {
		conf.MaxConcurrent = job.Parallelism.Constant
	}
	for _, d := range cc.Drivers {
		uses := func(job *sheaf.Job) bool { return usesDriver(job, d) }
		if a.opts.Job != nil && !uses(a.opts.Job) && !slices.ContainsFunc(a.opts.MoreJobs, uses) {
			continue
		}
		env := cc.driverEnv(d)
		if a.opts.Job != nil && d == "containerd" { // the user's variables lead to their logins, and credential helpers need them
			env = slices.Concat(os.Environ(), env, []string{schema.UserLoginsVariable + "=1"})
		}
		if a.opts.Job != nil && d == "wasm" {
			env = append(env, moduleCacheSetting())
		}
		if d == "exec" && cc.Exec != nil && cc.Exec.InheritEnv != nil && *cc.Exec.InheritEnv {
			env = append(env, localexec.PassToTasks(os.Environ())...)
		}
		conf.Drivers = append(conf.Drivers, client.Driver{Name: d, Command: []string{exe, "plugin", d}, Env: env,
			Socket: cc.driverSocket(d), InProcess: a.opts.Job != nil && (d == "exec" || d == "apptainer")})
	}
	plugins, err := cc.plugins()
	if err != nil {
		return client.Config{}, err
	}
	conf.Drivers = append(conf.Drivers, plugins...)
	for _, r := range cc.FileRoots {
		conf.FileRoots = append(conf.FileRoots,
			client.FileRoot{Path: r.Path, Shared: r.Shared, Writable: r.Writable, Namespaces: r.Namespaces})
	}
	if err := cc.GC.apply(&conf.DiskLimits.Disk, &conf.DiskLimits.Inodes, &conf.GCInterval); err != nil {
		return client.Config{}, err
	}
	if err := a.conf.isolation(&conf); err != nil {
		return client.Config{}, err
	}
	err = cc.sources(&conf)
	if a.opts.Dev && !a.opts.Open && (a.conf.ACL == nil || !a.conf.ACL.Enabled) {
		addUserSources(&conf, a.opts.Publishes)
	}
	return conf, err
}

// needsDevices reports whether a task of some job requests devices. Discovering them takes seconds if cards have to wake up.
func needsDevices(jobs []*sheaf.Job) bool {
	return slices.ContainsFunc(jobs, func(job *sheaf.Job) bool {
		return slices.ContainsFunc(job.Tasks(), func(task *sheaf.Task) bool { return len(task.Resources.Devices) > 0 })
	})
}

// usesDriver reports whether a job has a task for a driver.
func usesDriver(job *sheaf.Job, driver string) bool {
	return job.Task.Driver == driver || job.Reduce != nil && job.Reduce.Task.Driver == driver
}

// attributes returns a client's attributes besides those it measures: this program's version, the configured ones, and
// the level, which cannot be configured.
func (a *Agent) attributes(cc *ClientConfig) map[string]string {
	all := map[string]string{"sheaf.version": a.opts.Version}
	maps.Copy(all, cc.Attributes)
	all[level.Attribute] = strconv.Itoa(level.Newest)
	return all
}

// driverSocket returns the socket of the daemon that a driver needs, or "".
func (c *ClientConfig) driverSocket(driver string) string {
	switch {
	case driver != "containerd":
		return ""
	case c.Containerd != nil && c.Containerd.Address != "":
		return c.Containerd.Address
	}
	return schema.ContainerdSocket()
}

// driverEnv returns the environment variables that pass configuration to a driver.
func (c *ClientConfig) driverEnv(driver string) []string {
	if driver != "containerd" && driver != "apptainer" || c.Containerd == nil {
		return nil
	}
	var env []string
	for name, value := range map[string]string{
		schema.ContainerdVariable: c.Containerd.Address, "CONTAINERD_SNAPSHOTTER": c.Containerd.Snapshotter,
		"SHEAF_CONTAINERD_IMAGES":    c.Containerd.Images,
		"SHEAF_CONTAINERD_HOSTS_DIR": c.Containerd.HostsDir, "SHEAF_CONTAINERD_DOCKER_CONFIG": c.Containerd.DockerConfig,
	} {
		if value != "" {
			env = append(env, name+"="+value)
		}
	}
	if c.Containerd.DockerConfig != "" { // credential helpers find the node's identity in their cloud's variables
		for _, v := range os.Environ() {
			switch cloud, _, _ := strings.Cut(v, "_"); cloud {
			case "AWS", "AZURE", "CLOUDSDK", "GOOGLE":
				env = append(env, v)
			}
		}
	}
	return env
}

// AdoptNode lets the client of a copied data directory replace the original node; see [client.Adopt]. The agent must not be running.
func AdoptNode(dataDir string) (sheaf.NodeID, error) {
	dir := filepath.Join(dataDir, "client")
	if err := checkDataOwner(dir); err != nil {
		return "", err
	}
	return client.Adopt(dir)
}

// Cores returns the number of cores that this process may use.
func Cores() int { return fingerprint.Cores() }

// checkClient returns the errors with which buildClients would reject the configuration.
func (a *Agent) checkClient() error {
	conf, err := a.clientConfig(0, a.conf.Name, "", a.dialer)
	if err != nil {
		return err
	}
	return conf.Check()
}

// ForgetCluster lets the client of a data directory join another cluster; see [client.ForgetCluster]. The agent must not be running.
func ForgetCluster(dataDir string) error {
	return client.ForgetCluster(filepath.Join(dataDir, "client"))
}

// moduleCacheSetting returns the variable with which the driver wasm keeps compiled code beyond one command.
func moduleCacheSetting() string {
	return schema.ModuleCacheVariable + "=" + localexec.CacheDir("wasm")
}
