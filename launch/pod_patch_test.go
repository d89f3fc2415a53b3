package launch

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// TestPodPatch: an image or a command in a patch replaced the task's, and 60 kB of aliases took 2.2 GB.
func TestPodPatch(t *testing.T) {
	aliases := "spec: {tolerations: [&t {key: " + strings.Repeat("x", 30_000) + "}" + strings.Repeat(",*t", 10_000) + "]}"
	for _, c := range []struct{ text, want string }{
		{"", "null"},
		{"spec:", "{}"},
		{"spec: {containers: [{name: main, env: []}]}", `{"spec":{"containers":[{"env":[],"name":"task"}]}}`},
		{"spec: {containers: [{name: proxy, image: x}, {name: task}]}", `[{"image":"x","name":"proxy"},{"name":"task"}]`},
		{"x: &x {a: b}\nspec: {nodeSelector: {<<: *x, 1: c}}", `"nodeSelector":{"1":"c","a":"b"}`},
		{"spec: {containers: [{image: old}]}", "it sets image for the task's container"},
		{"spec: {containers: [{}, {name: task, args: [a]}]}", "it sets args"},
		{"spec: {initContainers: [{name: agent, command: [a]}]}", "it sets command for the init container"},
		{"spec: {containers: {env: []}}", "spec.containers must be a list"},
		{"spec: {containers: [null]}", "spec.containers[] must be a map"},
		{"spec: {containers: [{env: {A: b}}]}", "spec.containers[].env must be a list"},
		{"metadata: {labels: {version: 1}}", "metadata.labels[] must be a string"},
		{"metadata: {name: one}", "each pod needs its own"},
		{"spec: {restartPolicy: Always}", "restartPolicy is set"},
		{"metadata: {}\n---\nspec: {}", "line 2: a second YAML document begins"},
		{"---\n# a comment\n---\nspec: {}\n---\n", `{"spec":{}}`},
		{"[a]", "the file must be a map"},
		{aliases, "with its aliases expanded"},
		{"a: &a [*a]", "with its aliases expanded"},
		{"spec:\n" + strings.Repeat(" a: 1\n", 10_000), `line 3: the key "a" is in line 2 already`},
	} {
		patch, err := ParsePodPatch(c.text)
		encoded, _ := json.Marshal(patch)
		got := string(encoded)
		if err != nil {
			got = fmt.Sprint(err)
		}
		if !strings.Contains(got, c.want) || len(got) > 1000 {
			t.Errorf("%.80s: got %.200s, want %s", c.text, got, c.want)
		}
	}
}

func FuzzParsePodPatch(f *testing.F) {
	f.Add("metadata: {labels: {a: b}}\nspec: {containers: [&c {env: [{name: A}]}, *c], initContainers: [{name: agent}]}")
	f.Fuzz(func(t *testing.T, text string) {
		patch, err := ParsePodPatch(text)
		if encoded, _ := json.Marshal(patch); err == nil && len(encoded) > 8*MaxFile {
			t.Errorf("got %d bytes, want the limit to hold", len(encoded))
		}
	})
}
