package pipelines

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var seed = flag.Uint64("seed", 1, "seed of TestEditsEqualRunFromNothing")

// shuffle has a script next to the file, which names another one, and a program in PATH. All jobs compute paths of the node.
const shuffle = `
variable "title" { default = "words" }

job "total" {
  input "counts" { source = "job://count/counts" }
  shell = "echo total >> \"$RAN\"; { echo ${var.title}; grep . counts/*; cat ~/footer/link; } > total/all"
  output "total" {}
}

job "map" {
  input "texts" { source = "texts" }
  input "stop" {
    source    = "stop"
    broadcast = true
  }
  split { glob = "*.txt" }
  shell = "echo map ${item.name} >> \"$RAN\"; ./map.sh ${item.name}"
  output "keys" {}
}

job "count" {
  input "keys" { source = "job://map/keys" }
  split { glob = "*/" }
  shell = "echo count ${item.name} >> \"$RAN\"; cat keys/${item.name}/* ~/weights/${item.name} | tally > counts/${item.name}"
  output "counts" {}
}
`

// mapScript reads the key of a text from its first line.
const mapScript = `#!/bin/bash
. lib/suffix.sh
read -r key < "texts/$1"; mkdir "keys/$key"
{ cat "texts/$1" stop/list ~/ref/"$1" ~/rules/*; [ ! -e ~/verbose ] || echo verbose; echo $suffix %d; } > "keys/$key/x$1"
`

// modelRun is a run as the rules see it.
type modelRun struct {
	producers map[string]*modelRun // by the declared inputs of each partition
	used      map[string]int       // the versions of the node's files that its own tasks have used
}

// modelTask has the declared inputs of a task, and the files of the node that it uses.
type modelTask struct {
	inputs string
	files  []string
}

// history edits a project, and predicts which tasks run. No edit restores an earlier state.
type history struct {
	*project
	rand     *rand.Rand
	versions map[string]int // counts the edits of each path; that of a directory is for its names
	texts    []string
	rules    []string
	title    string
	runs     map[string][]*modelRun // of each job: the last, and those whose outputs it reuses; newest first
}

func (h *history) put(name, content string) {
	h.write(name, content)
	h.versions[name]++
}

func (h *history) edit(name string) { h.put(name, fmt.Sprintln(h.rand.Int())) }

func (h *history) pick(list []string) string { return list[h.rand.IntN(len(list))] }

// textKey spreads the texts over the partitions of the job "count".
func textKey(name string) string { return fmt.Sprint("k", name[0]%3) }

func (h *history) editText(name string) {
	h.put("texts/"+name, fmt.Sprintf("%s\n%d\n", textKey(name), h.rand.Int()))
}

func (h *history) addText(name string) {
	h.texts = append(h.texts, name)
	h.editText(name)
	h.edit(home + "ref/" + name)
}

func (h *history) addRule() {
	h.rules = append(h.rules, fmt.Sprint(home, "rules/", h.rand.Int()))
	h.edit(h.rules[len(h.rules)-1])
	h.versions["rules"]++
}

// setUp writes the project, and returns the edits. Each is made once.
func (h *history) setUp() map[string]func() {
	originals := []string{"a.txt", "-b c.txt", "$(d).txt", "e.txt"}
	for _, name := range originals {
		h.addText(name)
	}
	for _, name := range []string{"weights/k0", "weights/k1", "weights/k2", "footer/1", "footer/2"} {
		h.edit(home + name)
	}
	h.addRule()
	h.addRule()
	h.link(home+"footer/link", "1")
	edits := map[string]func(){
		"script":   func() { h.put("map.sh", fmt.Sprintf(mapScript, h.rand.Int())) },
		"library":  func() { h.put("lib/suffix.sh", fmt.Sprintf("suffix=%d\n", h.rand.Int())) },
		"stop":     func() { h.edit("stop/list") },
		"program":  func() { h.put("bin/tally", fmt.Sprintf("#!/bin/sh\nsort; echo %d\n", h.rand.Int())) },
		"variable": func() { h.title = fmt.Sprint(h.rand.Int()) },
	}
	for _, name := range slices.Sorted(maps.Keys(edits)) {
		edits[name]()
	}
	maps.Copy(edits, map[string]func(){
		"edit text": func() { h.editText(h.pick(h.texts)) },
		"add text":  func() { h.addText(fmt.Sprint(h.rand.Int(), ".txt")) },
		"remove text": func() {
			i := h.rand.IntN(len(originals))
			h.remove("texts/" + h.texts[i])
			h.texts = slices.Delete(h.texts, i, i+1)
		},
		"edit reference": func() { h.edit(home + "ref/" + h.pick(append(h.texts, originals...))) },
		"edit weight":    func() { h.edit(home + "weights/" + textKey(h.pick(h.texts))) },
		"add rule":       h.addRule,
		"remove rule": func() {
			h.remove(h.rules[0])
			h.rules = h.rules[1:]
			h.versions["rules"]++
		},
		"probed file":    func() { h.edit(home + "verbose") },
		"shadow program": func() { h.put("bin/sort", "#!/bin/sh\nexec /usr/bin/sort -r\n") },
		"move link": func() {
			h.link(home+"footer/link", "2")
			h.versions["link"]++
		},
		"edit footer": func() { h.edit(home + "footer/" + h.pick([]string{"1", "2"})) },
	})
	return edits
}

// disturb makes edits that repeat nothing.
func (h *history) disturb() {
	h.write("p.hcl", fmt.Sprintf("# p.hcl, with the comment %d\n%s", h.rand.Int(), shuffle))
	h.edit(fmt.Sprint(home, "ref/unused", h.rand.IntN(3)))
	h.edit("texts/README")
	rule := h.pick(h.rules)
	h.write(rule, h.tree(path.Dir(rule))[path.Base(rule)])
}

// predict returns the tasks that must run. outputs has the correct outputs, which are the inputs of later jobs.
func (h *history) predict(outputs map[string]string) []string {
	below := func(prefix string) string {
		files := maps.Clone(outputs)
		maps.DeleteFunc(files, func(name, _ string) bool { return !strings.HasPrefix(name, prefix) })
		return fmt.Sprint(files)
	}
	mapTasks, countTasks, v := map[string]modelTask{}, map[string]modelTask{}, h.versions
	for _, name := range h.texts {
		mapTasks["map "+name] = modelTask{fmt.Sprint(name, v["texts/"+name], v["map.sh"], v["lib/suffix.sh"], v["stop/list"]),
			append([]string{home + "ref/" + name, home + "verbose", "rules"}, h.rules...)}
		key := textKey(name)
		countTasks["count "+key] = modelTask{below("map/keys/" + key + "/"), []string{home + "weights/" + key, "bin/tally", "bin/sort"}}
	}
	total := modelTask{h.title + below("count/counts/"), []string{"link", fmt.Sprint(home, "footer/", 1+v["link"])}}
	return slices.Concat(h.runJob("map", mapTasks), h.runJob("count", countTasks), h.runJob("total", map[string]modelTask{"total": total}))
}

// runJob adds a run to the model, and returns the tasks that it cannot reuse.
func (h *history) runJob(job string, tasks map[string]modelTask) (ran []string) {
	run := &modelRun{producers: map[string]*modelRun{}, used: map[string]int{}}
	for name, task := range tasks {
		i := slices.IndexFunc(h.runs[job], func(r *modelRun) bool { return r.producers[task.inputs] != nil && h.isCurrent(r) })
		if i >= 0 {
			run.producers[task.inputs] = h.runs[job][i].producers[task.inputs]
			continue
		}
		ran, run.producers[task.inputs] = append(ran, name), run
		for _, file := range task.files {
			run.used[file] = h.versions[file]
		}
	}
	producers := slices.Collect(maps.Values(run.producers))
	kept := slices.DeleteFunc(h.runs[job], func(r *modelRun) bool { return !slices.Contains(producers, r) })
	h.runs[job] = append([]*modelRun{run}, kept...)
	return ran
}

// isCurrent reports whether no file has changed that the tasks of a run have used, or any task of a run that it reuses.
func (h *history) isCurrent(run *modelRun) bool {
	for _, producer := range run.producers {
		for file, version := range producer.used {
			if h.versions[file] != version {
				return false
			}
		}
	}
	return true
}

// TestEditsEqualRunFromNothing: after each edit, the outputs are those of a run without state, and exactly the partitions that the rules
// select have run.
func TestEditsEqualRunFromNothing(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, testEditsEqualRunFromNothing)
}

func testEditsEqualRunFromNothing(t *testing.T, u harness.User) {
	h := &history{project: newProject(t), rand: seeded.Rand(*seed, 0), versions: map[string]int{}, runs: map[string][]*modelRun{}}
	h.user = u
	edits := h.setUp()
	order := slices.Sorted(maps.Keys(edits))
	h.rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	order, edits["start"] = slices.Insert(order, 0, "start"), func() {}
	for step, name := range order {
		edits[name]()
		h.disturb()
		fresh := fmt.Sprint("fresh", step)
		h.run(fresh, 0, "run", "p.hcl", "-rerun", "-o", fresh, "-var", "title="+h.title)
		want := h.tree(fresh)
		h.ran()
		h.run("state", 0, "run", "p.hcl", "-o", "out", "-var", "title="+h.title)
		when := fmt.Sprintf("seed %d, after %q", *seed, order[:step+1])
		h.wantRan(when, h.predict(want)...)
		if got := h.tree("out"); !maps.Equal(got, want) {
			t.Errorf("%s: got\n%q\nwant\n%q", when, got, want)
		}
		if t.Failed() {
			return
		}
	}
}
