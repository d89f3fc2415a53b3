package resume

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The edits. Contents have few values, so that they also change back.

func (o *oracle) pick(list []string) string { return list[o.random.IntN(len(list))] }

func (o *oracle) newText() string { return fmt.Sprintf("text %d\n", o.random.IntN(3)) }

// newHeader returns the content of a header, which may include a later one.
func (o *oracle) newHeader(n int) string {
	if next := n + 1 + o.random.IntN(headers); next < headers {
		return o.newText() + fmt.Sprintf("include %d\n", next)
	}
	return o.newText()
}

// set writes a file, or deletes it.
func (o *oracle) set(name, content string) {
	o.t.Logf("set %s to %.80q", name, content)
	if content == absent {
		o.check(os.RemoveAll(o.path(name)))
	} else {
		o.write(name, content)
	}
}

// toggle writes a file, or deletes one that exists in a third of the cases.
func (o *oracle) toggle(name, content string) {
	if o.exists(name) && o.random.IntN(3) == 0 {
		content = absent
	}
	o.set(name, content)
}

func (o *oracle) writeItem(name string) {
	o.versions[name]++
	content := fmt.Sprintf("version %d\n", o.versions[name]) + o.pick([]string{"", "include 0\n", "include 1\n", "include 2\n"})
	if content += o.pick([]string{"", "update 0\n"}); !o.onCopies {
		content += o.pick([]string{"", "list\n"})
	}
	switch position, kind := slices.Index(o.items(), name), o.random.IntN(6); {
	case kind < 2:
		content += "notes\n"
	case kind == 2 && !o.onCopies:
		content += "items\n"
	case kind > 2 && position > 0 && o.isOrdered:
		content += "result " + o.pick(o.items()[:position]) + "\n"
	}
	o.set("src/"+name+".in", content)
}

func (o *oracle) addItem() {
	name := fmt.Sprint(10 + o.random.IntN(90))
	if slices.Contains(o.used, name) {
		o.addItem()
		return
	}
	o.used = append(o.used, name)
	o.writeItem(name)
}

func (o *oracle) editItem() { o.writeItem(o.pick(o.items())) }

// touchItem repeats nothing.
func (o *oracle) touchItem() {
	name := o.pick(o.items())
	o.t.Logf("touch %s", name)
	info, err := os.Stat(o.path("src/" + name + ".in"))
	o.check(err)
	o.check(os.Chtimes(o.path("src/"+name+".in"), info.ModTime(), info.ModTime().Add(-time.Second)))
}

// deleteItem also deletes the outputs that -prune does not remove.
func (o *oracle) deleteItem() {
	name := o.pick(o.items())
	delete(o.versions, name)
	delete(o.records, name)
	o.set("src/"+name+".in", absent)
	o.set("src/"+name+".res", absent)
	if out := "out/" + name + ".in"; o.read(out) == edited {
		o.set(out, absent)
	}
}

func (o *oracle) editHeader() {
	n := o.random.IntN(headers)
	o.toggle(fmt.Sprintf("inc/%d.h", n), o.newHeader(n))
}

func (o *oracle) editOptions() { o.toggle("opt/"+o.pick(o.items())+".conf", o.newHeader(0)) }

func (o *oracle) editDatabase() { o.set("inc/0.db", o.newText()) }

func (o *oracle) editList() {
	for _, name := range o.items() {
		o.toggle("opt/"+name+".list", o.newText())
	}
}

func (o *oracle) changeMode() {
	headers, err := filepath.Glob(o.path("inc/?.h"))
	o.check(err)
	for _, path := range headers {
		info, err := os.Stat(path)
		o.check(err)
		o.check(os.Chmod(path, info.Mode()^0o111))
	}
	o.t.Log("change the modes of the headers")
}

func (o *oracle) editOwnState() {
	name := o.pick(o.items())
	o.set("opt/lock", o.newText())
	o.set(name+".pipe", absent)
	o.toggle("../.state-"+name, o.newText())
}

func (o *oracle) editNote() { o.toggle("src/"+o.pick([]string{"x", "y"})+".note", o.newText()) }

func (o *oracle) editOutput() { o.set(o.pick(outputs(o.pick(o.items()))), edited) }

func (o *oracle) deleteOutput() { o.set(o.pick(outputs(o.pick(o.items()))), absent) }

// rewriteFiles replaces the inputs other than items by new files with the same content.
func (o *oracle) rewriteFiles() {
	for name, content := range o.tree() {
		if slices.Contains([]string{".h", ".conf", ".note", ".sh"}, filepath.Ext(name)) {
			o.set(name, absent)
			o.set(name, content)
		}
	}
}

func (o *oracle) editUnrelated() {
	for _, name := range []string{"plot.py", "inc/unused.h", "opt/unused.conf"} {
		o.toggle(name, o.newText())
	}
}

// editShared edits the file that tasks append to, and the one that they overwrite if several finished tasks have.
func (o *oracle) editShared() {
	if o.toggle("log", o.newText()); len(o.records) > 1 {
		o.toggle("last", o.newText())
	}
}
