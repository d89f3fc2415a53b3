package sheaf

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
)

// TaskFact is a property of a job that affects the outputs of its partitions, in addition to their shards. Messages
// show the name; the value is only compared.
type TaskFact struct{ Name, Value string }

// TaskFacts returns all facts of a job, sorted by name. image is the resolved digest of the image or module.
// partitions is the number of partitions, which matters only if the task refers to it.
func TaskFacts(job *Job, image string, partitions int) []TaskFact {
	t := &job.Task
	facts := []TaskFact{{"task.driver", t.Driver}, {"task.network", t.Network}, {"the digest of the image or module", image}}
	add := func(name string, value any) {
		b, err := json.Marshal(value)
		if err != nil {
			panic("sheaf: a part of a job has no JSON form: " + err.Error())
		}
		facts = append(facts, TaskFact{name, string(b)})
	}
	for name, value := range t.Config {
		add("task.config."+name, value)
	}
	for name, value := range t.Env {
		add("task.env."+name, value)
	}
	for _, s := range t.Secrets {
		add("task.secret."+s.Name, s)
	}
	for _, f := range t.Files {
		facts = append(facts, fileFact(f))
	}
	if t.Setup != nil {
		facts = append(facts, TaskFact{"task.setup", t.SetupDigest()})
	}
	if t.AwaitBackground {
		add("task.await_background", true)
	}
	if t.Worker != nil {
		add("task.worker", t.Worker.templates())
	}
	if t.Workspace != nil {
		add("task.workspace", t.Workspace)
	}
	if job.Split != nil && job.Split.Stdin {
		add("split.stdin", true)
	}
	for _, in := range job.Inputs {
		add("input."+in.Name+".mount", in.Mount)
		if in.Broadcast {
			add("input."+in.Name+".broadcast", true)
		}
	}
	for _, out := range job.Outputs {
		add("output."+out.Name+".path", out.Path)
	}
	for _, c := range job.Compat {
		add("compat."+c, true)
	}
	for _, p := range job.Failure.OnExit {
		if p.Action == ActionIgnore {
			for _, c := range p.Codes {
				add(fmt.Sprintf("failure.on_exit of exit code %d", c), p.Action)
			}
		}
	}
	if RefersTo(t, "partition.count") {
		facts = append(facts, TaskFact{"${partition.count}", strconv.Itoa(partitions)})
	}
	slices.SortFunc(facts, func(a, b TaskFact) int {
		return slices.Compare([]byte(a.Name+"\x00"+a.Value), []byte(b.Name+"\x00"+b.Value))
	})
	return facts
}

func fileFact(f JobFile) TaskFact {
	return TaskFact{"file " + f.Path, fmt.Sprintf("%s %t", f.Digest(), f.Executable)}
}

// TaskKey returns a digest of the facts. Jobs with equal keys produce equal outputs from equal shards, as far as the
// job shows.
func TaskKey(facts []TaskFact) [32]byte {
	h := sha256.New()
	var b []byte
	for _, f := range facts {
		b = binary.AppendUvarint(b[:0], uint64(len(f.Name)))
		b = append(b, f.Name...)
		b = binary.AppendUvarint(b, uint64(len(f.Value)))
		b = append(b, f.Value...)
		h.Write(b)
	}
	return [32]byte(h.Sum(nil))
}

// ChangedFacts returns the names of the facts that differ, each once, in order.
func ChangedFacts(before, after []TaskFact) []string {
	var names []string
	differ := func(a, b []TaskFact) {
		for _, f := range a {
			if !slices.Contains(b, f) {
				names = append(names, f.Name)
			}
		}
	}
	differ(before, after)
	differ(after, before)
	slices.Sort(names)
	return slices.Compact(names)
}

// RefersTo reports whether a task's config or variables contain the reference ${name}.
func RefersTo(t *Task, name string) bool {
	return RefersToAny(t, func(found string) bool { return found == name })
}

// RefersToAny reports whether a task's config, variables, workspace or worker contain a reference whose name matches.
func RefersToAny(t *Task, match func(name string) bool) bool {
	for _, v := range t.Env {
		if refersTo(v, match) {
			return true
		}
	}
	for _, v := range t.Config {
		if refersTo(v, match) {
			return true
		}
	}
	return refersTo(t.Workspace.templates(), match) || refersTo(t.Worker.templates(), match)
}

func refersTo(v any, match func(string) bool) bool {
	switch v := v.(type) {
	case string:
		names, err := TemplateReferences(v)
		return err == nil && slices.ContainsFunc(names, match)
	case []any:
		return slices.ContainsFunc(v, func(x any) bool { return refersTo(x, match) })
	case []string:
		return slices.ContainsFunc(v, func(x string) bool { return refersTo(x, match) })
	case map[string]any:
		for k, x := range v {
			if refersTo(k, match) || refersTo(x, match) {
				return true
			}
		}
	case map[string]string:
		for k, x := range v {
			if refersTo(k, match) || refersTo(x, match) {
				return true
			}
		}
	}
	return false
}
