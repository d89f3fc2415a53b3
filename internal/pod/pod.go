// Package pod has what a launcher and the agent in its pods agree on.
package pod

import (
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// Root is a pod's one volume. Each mount of its shape is a directory of it, so that files get there by a link or a rename.
	Root = "/.sheaf"
	// AgentFile is the agent, which the pod's image lacks.
	AgentFile = Root + "/agent"
	// TokenFile has the join token until the client has read it.
	TokenFile = Root + "/token"
	// ConfigFile is the client's configuration.
	ConfigFile = Root + "/client.hcl"
	// RootsDir has the root certificates that the launcher trusts.
	RootsDir = Root + "/roots"
	// StartedFile exists once Kubernetes has started all containers of the pod.
	StartedFile = Root + "/started"
	// StartedName follows `agent plugin` for the startup probe, which creates that file.
	StartedName = "pod-started"
	// SettingsVariable has the [Settings] as JSON.
	SettingsVariable = "SHEAF_POD"
	// DiskVariable has the bytes above which Kubernetes evicts the pod.
	DiskVariable = "SHEAF_POD_DISK"
	// UserName follows `agent plugin` for the process that looks up a user of the image.
	UserName = "pod-user"
	// RunningPrefix precedes the ID of the running execution in the container's last message.
	RunningPrefix = "running "
)

// Settings are what a launcher tells the client in a pod.
type Settings struct {
	Shape      sheaf.PodShape
	Attributes map[string]string // of its node
	// Entrypoint and Cmd are those of the image, if the shape needs them.
	Entrypoint, Cmd []string
}

// MountDir returns the directory of a shape's mount, relative to Root.
func MountDir(index int) string { return "mounts/" + strconv.Itoa(index) }
