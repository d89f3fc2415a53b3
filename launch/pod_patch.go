package launch

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The names by which a patch refers to Sheaf's containers.
const (
	TaskContainer  = "task"
	FetchContainer = "agent"
)

// maxPatchValues and [MaxFile] bound a patch with its aliases expanded. A large pod has a few hundred values.
const maxPatchValues = 5000

// ParsePodPatch parses the YAML that is merged into each pod. The task's container has its name in the result.
func ParsePodPatch(text string) (map[string]any, error) {
	if len(text) > MaxFile {
		return nil, fmt.Errorf("it is larger than %d KiB", MaxFile>>10)
	}
	document, err := onlyDocument(text)
	if err != nil || document == nil {
		return nil, err
	}
	if err := (&patchBudget{values: maxPatchValues, bytes: MaxFile}).spend(document); err != nil {
		return nil, err
	}
	var value any
	if err := document.Decode(&value); err != nil || value == nil {
		return nil, err
	}
	if err := checkTypes("", value); err != nil {
		return nil, err
	}
	patch := value.(map[string]any)
	maps.DeleteFunc(patch, func(_ string, v any) bool { return v == nil })
	return patch, cmp.Or(checkMetadata(patch["metadata"]), checkSpec(patch["spec"]))
}

// onlyDocument returns the one document of a YAML file that is not empty, or nil if there is none.
func onlyDocument(text string) (found *yaml.Node, _ error) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return found, nil
		case err != nil:
			return nil, err
		case document.Content[0].Tag == "!!null":
		case found != nil:
			return nil, fmt.Errorf("line %d: a second YAML document begins\n"+
				"merge the pod's fields into one document, and create other objects with kubectl", document.Line)
		default:
			found = &document
		}
	}
}

// patchBudget is what is left of the limits.
type patchBudget struct{ values, bytes int }

// spend checks a node before it is decoded. The decoder would expand any alias, and report each pair of equal keys.
func (b *patchBudget) spend(n *yaml.Node) error {
	b.values, b.bytes = b.values-1, b.bytes-len(n.Value)
	if b.values < 0 || b.bytes < 0 {
		return fmt.Errorf("with its aliases expanded, it has more than %d values or %d KiB", maxPatchValues, MaxFile>>10)
	}
	if n.Kind == yaml.AliasNode {
		return b.spend(n.Alias)
	}
	lines := map[string]int{}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			if child.Kind != yaml.ScalarNode {
				return fmt.Errorf("line %d: a key must be a plain name", child.Line)
			}
			if first, isRepeated := lines[child.Value]; isRepeated {
				return fmt.Errorf("line %d: the key %.60q is in line %d already", child.Line, child.Value, first)
			}
			if lines[child.Value] = child.Line; child.Tag != "!!merge" {
				child.Tag = "!!str" // as in JSON
			}
		}
		if err := b.spend(child); err != nil {
			return err
		}
	}
	return nil
}

const (
	aMap    = "a map"
	aList   = "a list"
	aString = "a string"
)

// patchTypes has the fields that Sheaf reads or merges, where * is any key or entry. A value of another type would be dropped, or replace
// Sheaf's. The API server checks all other fields.
var patchTypes = func() map[string]string {
	types := map[string]string{"": aMap, ".metadata": aMap, ".metadata.labels": aMap, ".metadata.labels.*": aString,
		".metadata.annotations": aMap, ".metadata.annotations.*": aString, ".metadata.ownerReferences": aList, ".spec": aMap,
		".spec.nodeSelector": aMap, ".spec.securityContext": aMap, ".spec.affinity": aMap, ".spec.affinity.nodeAffinity": aMap}
	for _, name := range []string{"volumes", "imagePullSecrets", "tolerations", "containers", "initContainers"} {
		types[".spec."+name], types[".spec."+name+".*"] = aList, aMap
	}
	for _, container := range []string{".spec.containers.*.", ".spec.initContainers.*."} {
		for field, kind := range map[string]string{"name": aString, "env": aList, "env.*": aMap, "volumeMounts": aList,
			"volumeMounts.*": aMap, "resources": aMap, "securityContext": aMap, "securityContext.capabilities": aMap,
			"securityContext.capabilities.drop": aList} {
			types[container+field] = kind
		}
	}
	return types
}()

func checkTypes(path string, value any) error {
	want, isKnown := patchTypes[path]
	if !isKnown || value == nil && !strings.HasSuffix(path, "*") {
		return nil
	}
	got, children := "another value", map[string]any{}
	switch v := value.(type) {
	case string:
		got = aString
	case map[string]any:
		got, children = aMap, v
	case []any:
		got = aList
		for i, entry := range v {
			children[fmt.Sprint(i)] = entry
		}
	}
	if got != want {
		name := strings.TrimPrefix(strings.ReplaceAll(path, ".*", "[]"), ".")
		return fmt.Errorf("%s must be %s", cmp.Or(name, "the file"), want)
	}
	for _, key := range slices.Sorted(maps.Keys(children)) {
		childPath := path + "." + key
		if patchTypes[path+".*"] != "" {
			childPath = path + ".*"
		}
		if err := checkTypes(childPath, children[key]); err != nil {
			return err
		}
	}
	return nil
}

func checkMetadata(value any) error {
	metadata, _ := value.(map[string]any)
	maps.DeleteFunc(metadata, func(_ string, v any) bool { return v == nil })
	if metadata["name"] != nil {
		return errors.New("metadata.name is set, but each pod needs its own\nremove it")
	}
	labels, _ := metadata["labels"].(map[string]any)
	for _, name := range []string{"sheaf-group", "sheaf-shape"} {
		if labels[name] != nil {
			return fmt.Errorf("the label %s is set, by which Sheaf finds its pods\nremove it", name)
		}
	}
	return nil
}

// checkSpec rejects what would run something other than the task, and names the task's container.
func checkSpec(value any) error {
	spec, _ := value.(map[string]any)
	if policy, isSet := spec["restartPolicy"]; isSet && policy != "Never" {
		return errors.New("restartPolicy is set, but Sheaf retries tasks in new pods\nremove it")
	}
	containers, _ := spec["containers"].([]any)
	if findContainer(containers, TaskContainer) == nil && len(containers) > 0 {
		containers[0].(map[string]any)["name"] = TaskContainer
	}
	initContainers, _ := spec["initContainers"].([]any)
	for _, field := range []string{"image", "command", "args"} {
		for _, c := range containers {
			if _, isSet := c.(map[string]any)[field]; isSet && c.(map[string]any)["name"] == TaskContainer {
				return fmt.Errorf("it sets %s for the task's container, which gets that from the job\n"+
					"remove it; if that container is a sidecar, put `- name: task` before it", field)
			}
		}
		for _, c := range initContainers {
			if _, isSet := c.(map[string]any)[field]; isSet && c.(map[string]any)["name"] == FetchContainer {
				return fmt.Errorf("it sets %s for the init container agent, which is Sheaf's own\n"+
					"remove it; -relay-image names that container's image", field)
			}
		}
	}
	return nil
}

func findContainer(containers []any, name string) any {
	for _, c := range containers {
		if c.(map[string]any)["name"] == name {
			return c
		}
	}
	return nil
}
