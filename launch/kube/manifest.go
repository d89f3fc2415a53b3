package kube

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/internal/pod/relay"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// clientMemory and clientDisk are what a pod needs besides its task.
	clientMemory, clientDisk sheaf.Size = 128 << 20, 256 << 20
	// nobody is the user of the helpers, and of tasks whose own user the namespace does not admit.
	nobody = 65534
	// noopKey is the key of [noopProgram] in the Secret that owns the pods.
	noopKey = "noop"
)

// The names of Sheaf's own containers. A cluster may add others to any pod, in any position.
const (
	taskContainer  = launch.TaskContainer
	fetchContainer = launch.FetchContainer
	relayContainer = "relay"
	// spareContainer is a probe's second one, with a user that is sure to work.
	spareContainer = "spare"
)

type (
	object = map[string]any
	list   = []any
)

// The users that a task may have, in the order in which they are tried.
var (
	imageUser   = object{}
	nonRootUser = object{"runAsNonRoot": true}
	nobodyUser  = object{"runAsNonRoot": true, "runAsUser": nobody}
)

func randomName(prefix string) string { return prefix + "-" + strings.ToLower(rand.Text()[:6]) }

// merge returns base with a patch.
func merge(base, patch object) object {
	merged := maps.Clone(base)
	for key, value := range patch {
		switch old := merged[key].(type) {
		case object:
			if more, ok := value.(object); ok {
				value = merge(old, more)
			}
		case list:
			more, _ := value.(list)
			value = mergeLists(old, more)
		}
		merged[key] = value
	}
	return merged
}

// mergeLists joins two lists. Entries with the same mount path, or else the same name, are merged.
func mergeLists(base, patch list) list {
	merged := slices.Clone(base)
	for _, entry := range patch {
		if i := indexOfEntry(base, entry); i >= 0 {
			merged[i] = merge(base[i].(object), entry.(object))
		} else {
			merged = append(merged, entry)
		}
	}
	return merged
}

func indexOfEntry(entries list, entry any) int {
	identify := func(entry any) string {
		fields, _ := entry.(object)
		path, _ := fields["mountPath"].(string)
		name, _ := fields["name"].(string)
		return cmp.Or(path, name)
	}
	return slices.IndexFunc(entries, func(other any) bool { return identify(other) != "" && identify(other) == identify(entry) })
}

// newContainer returns a container that the level restricted admits, if its user does.
func newContainer(name, image string, limits object, command ...string) object {
	return object{"name": name, "image": image, "command": command, "resources": object{"limits": limits},
		"terminationMessagePolicy": "FallbackToLogsOnError", "volumeMounts": list{object{"name": "sheaf", "mountPath": pod.Root}},
		"securityContext": object{"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
			"capabilities": object{"drop": list{"ALL"}}}}
}

// newSmallContainer is newContainer for one that mostly waits. All such have the resources that the user gives the init container "agent".
func (t *template) newSmallContainer(name, image string, command ...string) object {
	small := merge(newContainer(name, image, object{"cpu": "1", "memory": "128Mi"}, command...),
		object{"resources": object{"requests": object{"cpu": "100m"}}})
	own, _ := t.patchSpec()["initContainers"].(list)
	if i := indexOfEntry(own, object{"name": fetchContainer}); i >= 0 && own[i].(object)["resources"] != nil {
		return merge(small, object{"resources": own[i].(object)["resources"]})
	}
	return small
}

// template builds the objects of a session for one version of its pool. It never changes.
type template struct {
	*session
	pool       sheaf.PoolStatus
	patch      object
	relayImage string
}

func (s *session) newTemplate(pool sheaf.PoolStatus) (*template, error) {
	patch, err := launch.ParsePodPatch(pool.Launcher.Pod)
	return &template{session: s, pool: pool, patch: patch, relayImage: cmp.Or(pool.Launcher.RelayImage, DefaultRelayImage)}, err
}

func (t *template) newHelper(name, script string) object {
	return merge(t.newSmallContainer(name, t.relayImage, "sh", "-ec", "cd "+pod.Root+"; "+script), object{"securityContext": t.helperUser})
}

const policyHint = "allow traffic between the pods of the namespace in its NetworkPolicy"

// newFetcher returns the part of a pod that brings the agent, so that its image needs no shell. The helper then runs a script.
func (t *template) newFetcher(script string, mounts ...any) object {
	// The relay may not have the agent yet, and a NetworkPolicy may admit a new pod late.
	fetch := fmt.Sprintf(`timeout %.0f sh -c 'until wget -q -Y off -O agent http://%s/ 2> /dev/null; do sleep 0.1; done' ||
{ echo "this pod cannot fetch the agent: %s"; exit 1; }
echo "%x  agent" | sha256sum -c -s; chmod 555 agent; `, transientTimeout.Seconds(), t.endpoints.agent, policyHint, t.endpoints.agentSum)
	helper := merge(t.newHelper(fetchContainer, fetch+script), object{"volumeMounts": mounts})
	return object{"spec": object{"initContainers": list{helper}, "nodeSelector": object{"kubernetes.io/arch": t.endpoints.arch}}}
}

func newPodTemplate(group string, container object) object {
	return object{"metadata": object{"labels": object{groupLabel: group}}, "spec": object{"restartPolicy": "Never",
		"automountServiceAccountToken": false, "enableServiceLinks": false, "nodeSelector": object{"kubernetes.io/os": "linux"},
		"securityContext": object{"seccompProfile": object{"type": "RuntimeDefault"}},
		"containers":      list{container}, "volumes": list{object{"name": "sheaf", "emptyDir": object{}}}}}
}

// newRelayJob returns a Job that is deleted as soon as it ends. A Job also waits for an injected sidecar, and the relay has no permission
// to delete anything. So at its exit it exceeds the limit of a volume, for which the kubelet evicts the pod.
func (t *template) newRelayJob() object {
	const dir = "/.sheaf-exit"
	script := fmt.Sprintf("trap 'head -c 2097152 /dev/urandom > %s/full' EXIT; until [ -e agent ]; do sleep 0.05; done; %s plugin %s",
		dir, pod.AgentFile, relay.Name)
	helper := merge(t.newHelper(relayContainer, script), object{"volumeMounts": list{object{"name": "sheaf-exit", "mountPath": dir}}})
	volume := object{"name": "sheaf-exit", "emptyDir": object{"sizeLimit": "1Mi"}}
	relayPod := merge(newPodTemplate(t.name, helper), object{"spec": object{"volumes": list{volume}}})
	return merge(object{"apiVersion": "batch/v1", "kind": "Job", "metadata": object{"name": t.name}, "spec": object{"backoffLimit": 0,
		"ttlSecondsAfterFinished": 0, "activeDeadlineSeconds": int(relayLease.Seconds()),
		"template": merge(relayPod, t.helperPatch())}}, t.userMetadata())
}

func (t *template) newSecret(name string, owner list, data object) object {
	secret := object{"apiVersion": "v1", "kind": "Secret", "metadata": object{"name": name, "ownerReferences": owner}, "stringData": data}
	return merge(secret, t.userMetadata())
}

// newPod returns a pod whose one container has a user. pullSecret may be "".
func (t *template) newPod(name, group, pullSecret string, container, user object) object {
	if len(user) == 0 { // images that run as root expect its usual capabilities
		container = merge(container, object{"securityContext": object{"capabilities": nil}})
	}
	spec := object{"securityContext": user}
	if pullSecret != "" {
		spec["imagePullSecrets"] = list{object{"name": pullSecret}}
	}
	return merge(newPodTemplate(group, container), object{"apiVersion": "v1", "kind": "Pod",
		"metadata": object{"name": name, "ownerReferences": t.owner}, "spec": spec})
}

// newProbe returns a pod that pulls an image, and runs none of its programs.
func (t *template) newProbe(name, image, pullSecret string, user object) object {
	const dir = "/.sheaf-probe"
	container := merge(t.newSmallContainer(taskContainer, image, dir+"/"+noopKey),
		object{"imagePullPolicy": "Always", "volumeMounts": list{object{"name": "sheaf-probe", "mountPath": dir}}})
	volume := object{"name": "sheaf-probe", "secret": object{"secretName": t.ownerName(), "defaultMode": 0o555}}
	return merge(merge(t.newPod(name, name, pullSecret, container, user), object{"spec": object{"volumes": list{volume}}}), t.helperPatch())
}

// withSpare adds a second container to a probe. If the kubelet rejects the image's user for the first one, no second pod is needed.
func withSpare(probe, user object) object {
	first := probe["spec"].(object)["containers"].(list)[0].(object)
	return merge(probe, object{"spec": object{"containers": list{merge(first, object{"name": spareContainer, "securityContext": user})}}})
}

// newUserProbe returns a pod in which the agent looks up a user of the image.
func (t *template) newUserProbe(name, image, pullSecret, user string) object {
	container := t.newSmallContainer(taskContainer, image, pod.AgentFile, "plugin", pod.UserName, user)
	return merge(merge(t.newPod(name, name, pullSecret, container, nobodyUser), t.newFetcher(":")), t.helperPatch())
}

// newWorker returns a pod for the tasks of a shape. Only the helper that brings the agent sees the Secret with the token.
func (t *template) newWorker(s *shapeSetup) object {
	name, settings := sheaf.WithRevision(randomName(t.workerGroup()), t.pool.Revision), t.newSettings(s)
	script := fmt.Sprintf("umask 0; cat /join/token > %s; cat /join/config > %s; "+
		"mkdir %[3]s; cat /join/roots > %[3]s/all.pem; mkdir -p %[3]s", pod.TokenFile, pod.ConfigFile, pod.RootsDir)
	mounts := list{object{"name": "sheaf-shm", "mountPath": "/dev/shm"}}
	for i, m := range s.Shape.Mounts {
		script += " " + pod.MountDir(i)
		mounts = append(mounts, object{"name": "sheaf", "subPath": pod.MountDir(i), "mountPath": m.Path, "readOnly": m.ReadOnly})
	}
	args := append(launch.NodeFor(t.pool, nil).Args, "-token-file", pod.TokenFile, "-config", pod.ConfigFile, "-launch", name,
		"-grace", "0s", "-server-timeout", relay.LauncherTimeout.String())
	if t.Command != nil {
		args = append(args, "-user-sources")
	}
	encoded, _ := json.Marshal(settings) // it has only plain values
	task := merge(newContainer(taskContainer, s.image.Pinned, podLimits(settings.Shape), pod.AgentFile, "pool", "join"), object{
		"volumeMounts": mounts, "args": args, "securityContext": object{"readOnlyRootFilesystem": !s.Shape.WritableRoot},
		"startupProbe": object{"exec": object{"command": list{pod.AgentFile, "plugin", pod.StartedName}},
			"periodSeconds": 1, "timeoutSeconds": 60},
		"env": list{object{"name": pod.SettingsVariable, "value": strings.ReplaceAll(string(encoded), "$", "$$")},
			object{"name": pod.DiskVariable, "valueFrom": object{"resourceFieldRef": object{"resource": "limits.ephemeral-storage"}}}}})
	if !strings.Contains(s.image.Pinned, "@") { // a node may have an older image under that tag
		task["imagePullPolicy"] = "Always"
	}
	worker := t.newPod(name, t.workerGroup(), s.pullSecret, task, s.image.user)
	worker = merge(worker, t.newFetcher(script, object{"name": "sheaf-join", "mountPath": "/join"}))
	worker = merge(worker, object{"metadata": object{"labels": object{shapeLabel: s.id}}, "spec": object{"volumes": list{
		object{"name": "sheaf-join", "secret": object{"secretName": s.joinSecret}},
		object{"name": "sheaf-shm", "emptyDir": object{"medium": "Memory"}}}}})
	return merge(worker, t.workerPatch(s.Shape))
}

func (t *template) newSettings(s *shapeSetup) pod.Settings {
	settings := pod.Settings{Shape: s.Shape, Entrypoint: s.entrypoint, Cmd: s.cmd,
		Attributes: map[string]string{sheaf.ShapeAttribute: s.Shape.Key(), sheaf.DigestAttribute: s.Digest}}
	if t.pool.Launcher.OpenNetwork {
		settings.Attributes[sheaf.OpenNetworkAttribute] = "true"
	}
	settings.Shape.Memory = min(s.Shape.Memory, t.pool.Node.Memory) // a default may exceed the largest pod
	if t.Command != nil {
		settings.Shape.Disk = cmp.Or(s.Shape.Disk, t.Command.Disk)
	}
	return settings
}

func podLimits(shape sheaf.PodShape) object {
	limits := object{"cpu": fmt.Sprint(shape.Cores), "memory": fmt.Sprint(int64(shape.Memory+clientMemory)>>20, "Mi")}
	if shape.Disk > 0 {
		limits["ephemeral-storage"] = fmt.Sprint(int64(shape.Disk+clientDisk)>>20, "Mi")
	}
	for _, d := range shape.Devices {
		limits[d.Kind] = d.Count
	}
	return limits
}
