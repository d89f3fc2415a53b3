package sheaf

import (
	"cmp"
	"maps"
	"time"
)

// NodeStatus is the state of a client, as the servers see it.
type NodeStatus string

// The states of a node.
const (
	NodeReady NodeStatus = "ready"
	NodeDown  NodeStatus = "down" // its executions were declared lost
)

// SlowHost is the reason for which a node waits for a host that has sent no status.
const SlowHost = "slow"

// Node is a client as the servers see it.
type Node struct {
	ID         NodeID            `json:"id"`                   // stays the same across restarts
	Name       string            `json:"name"`                 // of its agent
	Region     string            `json:"region"`               // as configured
	Datacenter string            `json:"datacenter"`           // as configured
	Class      string            `json:"class,omitempty"`      // as configured, for constraints
	Address    string            `json:"address"`              // host:port of its RPC listener
	Status     NodeStatus        `json:"status"`               // whether it is connected
	Eligible   bool              `json:"eligible"`             // it gets new work
	Session    uint64            `json:"session"`              // increases with every registration
	Resources  Resources         `json:"resources"`            // available to executions in total
	Attributes map[string]string `json:"attributes,omitempty"` // for constraints
	Drivers    []NodeDriver      `json:"drivers"`              // that it offers
	Sources    []NodeSource      `json:"sources,omitempty"`    // that it can read
	Registered time.Time         `json:"registered"`           // time of its registration
	Drain      *NodeDrain        `json:"drain,omitempty"`      // nil unless the node is or was drained
	// Transient is nil for a lasting client.
	Transient *NodeTransient `json:"transient,omitempty"`
	// Avoided explains why the scheduler currently prefers other nodes; "" if it does not. It is not part of the
	// replicated state: only the leader knows it, so only the leader's responses have it.
	Avoided string `json:"avoided,omitempty"`
	// Rejects explains why the node takes no work at present, for example with a full disk. Only the leader knows it.
	Refuses string `json:"refuses,omitempty"`
	// Load is the work that is assigned to the node, as a share of its capacity. Above 1, partitions wait there.
	Load float64 `json:"load,omitempty"`
	// Bottleneck is the resource that causes most of the load: cpu, memory, disk, pids or a kind of device.
	Bottleneck string `json:"bottleneck,omitempty"`
}

// FederationAttribute is the attribute of a node that has the name of its region in the federation. The servers set it.
const FederationAttribute = "federation.region"

// InFederation returns a copy of a node's attributes with [FederationAttribute].
func InFederation(attributes map[string]string, region string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, attributes)
	all[FederationAttribute] = region
	return all
}

// HostAttribute is the attribute of a node that was started through SSH. It has the host as the user has named it.
const HostAttribute = "login.host"

// Host returns the name by which people know the machine of a node. The name of a transient node says nothing about that.
func (n *Node) Host() string {
	if n.Transient == nil {
		return n.Name
	}
	return cmp.Or(n.Attributes[HostAttribute], n.Attributes["hostname"], n.Name)
}

// NodeTransient describes a client that joined with a token and expects to disappear. It stores no results.
type NodeTransient struct {
	Pool       string     `json:"pool"`            // that it has joined
	Namespaces []string   `json:"namespaces"`      // it gets work only of these
	Token      string     `json:"token"`           // ID of the join token; not its secret
	Until      *time.Time `json:"until,omitempty"` // end of its allocation; nil if unknown
}

// NodeDrain is the drain of a node. The node gets no new work, running executions continue until the deadline, and
// committed outputs move to other nodes.
type NodeDrain struct {
	Began    time.Time  `json:"began"`              // when the drain was requested
	Deadline *time.Time `json:"deadline,omitempty"` // when running executions are moved elsewhere; nil: never
	Done     *time.Time `json:"done,omitempty"`     // when the node became empty
}

// DrainProgress is the progress of a node's drain.
type DrainProgress struct {
	Node    Node     `json:"node"`
	Running int      `json:"running"`           // executions assigned to the node
	Outputs int      `json:"outputs"`           // committed outputs and merged results that are still on the node
	Waiting []string `json:"waiting"`           // the reasons why it is not done, in words
	Blocked bool     `json:"blocked,omitempty"` // the node is down, no other node can take its outputs, or the last copy has failed
}

// NodeDriver is a task driver on a node.
type NodeDriver struct {
	Name       string            `json:"name"`                 // such as "exec"
	Healthy    bool              `json:"healthy"`              // it can run tasks
	Reason     string            `json:"reason,omitempty"`     // why it is not healthy
	Attributes map[string]string `json:"attributes,omitempty"` // for constraints
}

// NodeSource is a kind of source that a node can read. There is one entry for each readable directory ("file"), bucket
// pattern ("s3") and host pattern ("https").
type NodeSource struct {
	Scheme string `json:"scheme"`           // of the URLs, such as "s3"
	Root   string `json:"root,omitempty"`   // "file": the directory, where "/" allows any; "s3", "https": a pattern of buckets or hosts
	Shared bool   `json:"shared,omitempty"` // every client with this directory sees the same files
	// Writable allows results to be published there.
	Writable bool `json:"writable,omitempty"`
	// Namespaces are the patterns of the namespaces that may use it, separated by commas. Without any, all may.
	Namespaces string `json:"namespaces,omitempty"`
}
