package safety

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// change makes one random change, as a user would between runs.
func (h *history) change() {
	changes := []func(){h.addItem, h.changeItem, h.changeItem, h.deleteItem, h.editCode, h.editCode, h.undoEdit, h.ageState}
	if h.task.hasOut {
		changes = append(changes, h.editOutput, h.editOutput)
	}
	if h.task.hasOut || h.task.effect == ordinary {
		changes = append(changes, h.deleteOutput)
	}
	pick(h, changes...)()
	if h.host != nil && h.oneIn(4) {
		pick(h, h.purge, h.purge, h.removeMirror)()
	}
}

func (h *history) set(path, content string) {
	h.sources[path] = content
	h.write(h.path(path), content)
}

func (h *history) newToken() string {
	h.serial++
	return fmt.Sprintf("token-%04d", h.serial)
}

func (h *history) writeData(item string, number int) {
	path, token := fmt.Sprintf("in/%s/%[1]s%d.dat", item, number), h.newToken()
	h.t.Logf("write %s to %s", token, path)
	h.set(path, token+"\n")
	h.pending[item] = true
	h.unpin(item)
}

// addItem takes the first free name, which may be that of a deleted item.
func (h *history) addItem() {
	letter := 'a'
	for slices.Contains(h.items, string(letter)) {
		letter++
	}
	item := string(letter)
	h.items = append(h.items, item)
	slices.Sort(h.items)
	h.writeData(item, 1)
	if h.shape.maxFiles > 1 && h.oneIn(2) {
		h.writeData(item, 2)
	}
	for name, content := range h.task.sources {
		h.set("in/"+item+"/"+name, content)
	}
	h.writeRows()
}

// changeItem adds a file, replaces one, or reuses the name of one that a task has consumed.
func (h *history) changeItem() { h.writeData(pick(h, h.items...), 1+h.random.IntN(h.shape.maxFiles)) }

func (h *history) deleteItem() {
	if len(h.items) == 1 {
		h.addItem()
	}
	item := pick(h, h.items...)
	h.t.Logf("delete in/%s", item)
	h.check(os.RemoveAll(h.path("in/" + item)))
	h.items = slices.DeleteFunc(h.items, func(name string) bool { return name == item })
	h.sources = h.sources.filter(func(path string) bool { return !strings.HasPrefix(path, "in/"+item+"/") })
	delete(h.pending, item)
	h.unpin(item)
	h.writeRows()
}

// writeRows lists each item's file, and beside it the options or else the result.
func (h *history) writeRows() {
	if h.shape != rows {
		return
	}
	table := "path,sidecar\n"
	for _, item := range h.items {
		sidecar := item + "1.res"
		if h.task.sources != nil {
			sidecar = "options"
		}
		table += fmt.Sprintf("in/%s/%[1]s1.dat,in/%[1]s/%s\n", item, sidecar)
	}
	h.set("rows.csv", table)
}

func (h *history) editCode() {
	h.serial++
	path, content := "task.sh", h.task.script(h.serial)
	if h.oneIn(2) {
		path, content = "config.sh", fmt.Sprintf("config=%d\n", h.serial)
	}
	h.t.Logf("edit %s to version %d", path, h.serial)
	h.undo = tree{path: h.sources[path]}
	h.set(path, content)
}

func (h *history) undoEdit() {
	for path, content := range h.undo {
		h.t.Logf("undo the edit of %s", path)
		h.set(path, content)
	}
	h.undo = nil
}

// editOutput adds a token to a file that a task wrote to {out}. Other outputs, and those of the shell loop, have no protection.
func (h *history) editOutput() {
	outputs := h.readTree(h.dir).filter(func(path string) bool { return isOut(path) && h.written[path] })
	if len(outputs) > 0 {
		path, token := pick(h, outputs.paths()...), h.newToken()
		h.t.Logf("append %s to %s", token, path)
		h.write(h.path(path), outputs[path]+token+"\n")
	}
}

func (h *history) deleteOutput() {
	if outputs := h.readTree(h.dir).filter(isResult); len(outputs) > 0 {
		path := pick(h, outputs.paths()...)
		h.t.Logf("delete %s", path)
		h.check(os.Remove(h.path(path)))
	}
}

// ageState dates the state back, and runs an unrelated command, which may clean up.
func (h *history) ageState() {
	for _, resumed := range h.resumed {
		if !resumed && h.task.hasOut && h.task.effect == ordinary { // the manual admits that its record of the outputs expires
			return
		}
	}
	h.t.Log("date the state back 31 days")
	home, past := filepath.Dir(h.dir), time.Now().AddDate(0, 0, -31)
	if h.host != nil {
		home = h.host.home
	}
	h.check(filepath.WalkDir(home+"/.local/state", func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = os.Chtimes(path, past, past)
		}
		if os.IsNotExist(err) {
			return nil
		}
		return err
	}))
	h.mustRun("mkdir -p ../elsewhere; cd ../elsewhere; agent run" + h.viaFlag() + " -sweep x=1 -- true {x}")
}
