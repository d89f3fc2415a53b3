package kube

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/pod"
	"github.com/sheaf-run/agent/sheaf"
)

// helperLabel marks the relay and the probes.
const helperLabel = "sheaf-helper"

func (t *template) patchSpec() object {
	spec, _ := t.patch["spec"].(object)
	return spec
}

// pick returns some fields of an object, which may be missing or null.
func pick(from any, keys ...string) object {
	all, _ := from.(object)
	picked := object{}
	for _, key := range keys {
		if all[key] != nil {
			picked[key] = all[key]
		}
	}
	return picked
}

// userMetadata returns the user's labels and annotations. A policy may require them of any object.
func (t *template) userMetadata() object {
	return object{"metadata": pick(t.patch["metadata"], "labels", "annotations")}
}

// helperPatch returns the part of the user's patch that the relay and the probes need too. A pod affinity is not among them: it may keep
// workers apart, or wait for pods that need the relay first.
func (t *template) helperPatch() object {
	spec := pick(t.patchSpec(), "nodeSelector", "tolerations", "imagePullSecrets", "serviceAccountName", "priorityClassName", "priority",
		"preemptionPolicy")
	if t.dropsTolerations {
		delete(spec, "tolerations")
	}
	hasArch := object{"matchExpressions": list{object{"key": "kubernetes.io/arch", "operator": "In", "values": list{t.preferredArch()}}}}
	preference := object{"preferredDuringSchedulingIgnoredDuringExecution": list{object{"weight": 100, "preference": hasArch}}}
	spec["affinity"] = merge(object{"nodeAffinity": preference}, pick(t.patchSpec()["affinity"], "nodeAffinity"))
	spec["terminationGracePeriodSeconds"] = 1
	return merge(t.helperMetadata(), object{"spec": spec})
}

// helperMetadata is [template.userMetadata] for a helper's pod. Kubernetes rejects its own annotations for a container that is missing.
func (t *template) helperMetadata() object {
	metadata := merge(pick(t.patch["metadata"], "labels"), object{"labels": object{helperLabel: "true"}})
	if all, ok := pick(t.patch["metadata"], "annotations")["annotations"].(object); ok {
		annotations := maps.Clone(all)
		maps.DeleteFunc(annotations, func(key string, _ any) bool {
			return strings.HasPrefix(key, "container.") && strings.Contains(key, ".kubernetes.io/")
		})
		metadata["annotations"] = annotations
	}
	return object{"metadata": metadata}
}

// workerPatch returns the user's patch. Its rules for placing workers beside other pods ignore the helpers, which have the same labels.
func (t *template) workerPatch(shape sheaf.PodShape) object {
	patch, spec := object{}, object{}
	maps.Copy(patch, t.patch)
	maps.Copy(spec, t.patchSpec())
	for key, rules := range pick(spec, "affinity", "topologySpreadConstraints") {
		spec[key] = withoutHelpers(rules)
	}
	containers, _ := spec["containers"].(list)
	if i := indexOfEntry(containers, object{"name": taskContainer}); i >= 0 {
		containers = slices.Clone(containers)
		containers[i] = withoutTaskMounts(containers[i].(object), shape)
		spec["containers"] = containers
	}
	patch["spec"] = spec
	return patch
}

// withoutTaskMounts returns a copy of the user's container that mounts nothing at a task's own directories. The agent fills, collects and
// empties them through its own volume, so a task would otherwise miss its inputs, lose its outputs, or see the /tmp of other tasks.
func withoutTaskMounts(container object, shape sheaf.PodShape) object {
	mounts, _ := container["volumeMounts"].(list)
	container = maps.Clone(container)
	container["volumeMounts"] = slices.DeleteFunc(slices.Clone(mounts), func(mount any) bool {
		dir, _ := mount.(object)["mountPath"].(string)
		dir = path.Join("/", dir)
		return dir == pod.Root || slices.ContainsFunc(shape.Mounts, func(m sheaf.PodMount) bool { return m.Path == dir })
	})
	return container
}

// withoutHelpers returns a copy of rules in which no selector of pods matches a helper.
func withoutHelpers(rules any) any {
	switch rules := rules.(type) {
	case list:
		copied := make(list, len(rules))
		for i, rule := range rules {
			copied[i] = withoutHelpers(rule)
		}
		return copied
	case object:
		copied := object{}
		for key, value := range rules {
			copied[key] = withoutHelpers(value)
		}
		if selector, ok := rules["labelSelector"].(object); ok {
			noHelpers := object{"key": helperLabel, "operator": "DoesNotExist"}
			copied["labelSelector"] = merge(selector, object{"matchExpressions": list{noHelpers}})
		}
		return copied
	}
	return rules
}
