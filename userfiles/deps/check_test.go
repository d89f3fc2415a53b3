package deps

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"
)

// memory has the content of each file. A path that ends with a slash is a directory.
type memory map[string]string

func (m memory) Stamp(name string, _ Stamp) Stamp {
	if m[name] == socket {
		return Stamp{Kind: Special}
	}
	if content, found := m[name]; found {
		return Stamp{Kind: File, Content: xxh3.HashString(content)}
	}
	if _, found := m[name+"/"]; found {
		return Stamp{Kind: Dir}
	}
	return Stamp{}
}

func (m memory) Names(dir string) (names []string) {
	for name := range m {
		if name = strings.TrimSuffix(name, "/"); path.Dir(name) == dir {
			names = append(names, path.Base(name))
		}
	}
	slices.Sort(names)
	return names
}

func (m memory) Listing(dir string) (names []Access) {
	for _, name := range m.Names(dir) {
		names = append(names, Name(name, m.Stamp(path.Join(dir, name), Stamp{}).Kind))
	}
	return names
}

func (m memory) LookPath(name string) string {
	for _, dir := range []string{"/opt/bin/", "/usr/bin/"} {
		if _, found := m[dir+name]; found {
			return dir + name
		}
	}
	return ""
}

// gone as the content of a change deletes a file.
const gone = "\x00"

// socket as the content of a file makes it one.
const socket = "\x01"

// usage is what a task has done: "read:a list:." and so on.
type usage string

var verbs = map[string]Use{"probe": 0, "read": Opened, "run": Executed, "find": Executed | InPath, "write": Changed,
	"temp": Created | Removed, "append": Changed | Appended, "open-append": Appended, "open": Opened | Updated}

func (u usage) trace(files memory, sets Sets) *Trace {
	t := &Trace{}
	for word := range strings.FieldsSeq(string(u)) {
		verb, name, _ := strings.Cut(word, ":")
		a := Access{Path: name, Use: verbs[strings.TrimPrefix(verb, "all-")], Stamp: files.Stamp(name, Stamp{})}
		switch {
		case verb == "list", verb == "import":
			var names []Access
			for _, n := range files.Names(name) {
				names = append(names, Access{Path: n})
			}
			sets[NewSetID(names)] = names
			t.Listings = append(t.Listings, Listing{name, NewSetID(names), verb == "import", []string{".csv"}, false})
		case strings.HasPrefix(verb, "all-"):
			sets[NewSetID([]Access{a})], t.Shared = []Access{a}, append(t.Shared, NewSetID([]Access{a}))
		default:
			t.Accesses = append(t.Accesses, a)
		}
	}
	return t
}

func TestCheck(t *testing.T) {
	before := memory{"a.in": "a", "b.in": "b", "conf": "1", "a.out": "A", "b.out": "B", "log": "ab", "res/": "", "m.py": "", "t.csv": "",
		"/usr/bin/cc": "1", "/usr/lib/libc": "1", "/usr/local/x": "1", "/home/u/.cache/x": "1", "/etc/named": "1", "/state/x": "1",
		"__pycache__/m.pyc": "1", "x.tmp": "1", "env/site-packages/p.py": "1",
		"/home/u/.app/state": "1", "/dev/shm/table": "1", "/dev/shm/segment": "1", ".words_cache": "1", "pipe": socket}
	for name, c := range map[string]struct {
		tasks   []usage
		change  memory
		repeats []int // for reasons outside their traces
		pinned  []int
		want    string // the difference of each task
		missing string
	}{
		"nothing": {tasks: []usage{"read:conf write:a.out list:."}, change: memory{"other/x": ""}},
		"ignored paths": {tasks: []usage{"read:/usr/lib/libc read:/home/u/.cache/x read:/state/x read:__pycache__/m.pyc read:x.tmp"},
			change: memory{"/usr/lib/libc": "", "/home/u/.cache/x": "", "/state/x": "", "__pycache__/m.pyc": "", "x.tmp": ""}},
		"what counts among them": {tasks: []usage{"run:/usr/bin/cc", "read:/usr/local/x", "read:/etc/named"},
			change: memory{"/usr/bin/cc": "", "/usr/local/x": "", "/etc/named": ""},
			want:   `"/usr/bin/cc" changed|"/usr/local/x" changed|"/etc/named" changed`},
		"opened, but not changed": {tasks: []usage{"open:conf", "open-append:log"}, change: memory{"conf": "", "log": ""},
			want: `"conf" changed`},
		"a program's own state": {tasks: []usage{"write:/home/u/.app/state", "read:/home/u/.app/state"},
			change: memory{"/home/u/.app/state": gone}},
		"hidden files that are only read": {tasks: []usage{"read:/home/u/.app/state"}, change: memory{"/home/u/.app/state": ""},
			want: `"/home/u/.app/state" changed`},
		"shared memory": {tasks: []usage{"read:/dev/shm/table", "write:/dev/shm/segment", "read:/dev/shm/segment list:/dev/shm"},
			change: memory{"/dev/shm/table": "", "/dev/shm/segment": "", "/dev/shm/new": ""}, want: `"/dev/shm/table" changed`},
		"sockets": {tasks: []usage{"probe:pipe probe:new list:res"}, change: memory{"pipe": gone, "new": socket, "res/new": socket}},
		"caches": {tasks: []usage{"probe:.ruff_cache list:.", "read:.words_cache"},
			change: memory{".ruff_cache/": "", ".words_cache": ""}, want: `|".words_cache" changed`},
		"files of editors": {tasks: []usage{"list:."}, change: memory{".conf.swp": "", "conf~": "", "#conf#": "", ".DS_Store": ""}},
		"packages":         {tasks: []usage{"list:env/site-packages"}, change: memory{"env/site-packages/new": ""}},
		"a temporary file": {tasks: []usage{"temp:t", "probe:t", "write:t"}, change: memory{"t": ""}},
		"inputs": {tasks: []usage{"read:conf", "all-read:conf", "probe:new", "probe:res", "read:a.in", "read:b.in"},
			change: memory{"conf": "2", "new": "", "res/x": "", "a.in": gone},
			want:   `"conf" changed|"conf" changed|"new" is new||"a.in" is gone`},
		"PATH": {tasks: []usage{"find:/usr/bin/cc", "run:/usr/bin/cc"}, change: memory{"/opt/bin/cc": "1"},
			want: `PATH no longer finds "/usr/bin/cc"`},
		"outputs": {tasks: []usage{"write:a.out", "write:b.out", "write:deleted"},
			change: memory{"a.out": "", "b.out": gone, "deleted": ""}, want: `"a.out" changed|"b.out" is gone|"deleted" is new`},
		"readers of outputs": {tasks: []usage{"read:conf write:a.out", "all-read:a.out write:b.out", "read:b.out"},
			change: memory{"conf": ""}, want: `"conf" changed|"a.out" is written again|"b.out" is written again`},
		"a writer whose item has changed": {tasks: []usage{"write:a.out write:res", "read:a.out", "probe:res"}, repeats: []int{0},
			want: `|"a.out" is written again`},
		"a writer that is not repeated": {tasks: []usage{"read:conf write:a.out", "read:a.out"}, pinned: []int{0},
			change: memory{"conf": ""}, want: `"conf" changed`},
		"shared files": {tasks: []usage{"append:log write:a.out", "write:a.out", "read:log all-read:a.out"},
			change: memory{"log": "", "a.out": ""}},
		"a shared file is gone": {tasks: []usage{"append:log", "write:a.out", "write:a.out", "temp:b.out", "write:b.out"},
			change: memory{"log": gone, "a.out": gone, "b.out": gone}, missing: "a.out log"},
		"all its writers run again": {tasks: []usage{"append:log read:conf"}, change: memory{"log": gone, "conf": ""},
			want: `"conf" changed`},
		"listings": {tasks: []usage{"list:.", "list:res"}, change: memory{"conf": gone, "res/x": ""},
			want: `"conf" is gone|"res/x" is new`},
		"outputs and ignored paths in listings": {tasks: []usage{"list:.", "temp:t"},
			change: memory{"t": "", "y.tmp": "", "a.guessed": ""}},
		"items in listings": {tasks: []usage{"list:. read:a.in", "list:. read:a.in"}, change: memory{"c.in": ""},
			want: `|"c.in" is new`},
		"new files beside Python":  {tasks: []usage{"import:."}, change: memory{"plot.py": "", "notes.md": "", "m.py": gone}},
		"a kind that Python read":  {tasks: []usage{"import:."}, change: memory{"u.csv": ""}, want: `"u.csv" is new`},
		"a file beside it is gone": {tasks: []usage{"import:."}, change: memory{"conf": gone}, want: `"conf" is gone`},
	} {
		t.Run(name, func(t *testing.T) {
			run := Run{Sets: Sets{}, Writers: &Writers{},
				Scope: &Scope{Dir: "/work", Home: "/home/u", Roots: []string{"/etc/named"}, Own: []string{"/state"},
					Ignore: []string{"*.tmp"}},
				IsItem:   func(name string) bool { return path.Ext(name) == ".in" },
				IsOutput: func(name string) bool { return path.Ext(name) == ".guessed" }}
			var tasks []Task
			for i, u := range c.tasks {
				tasks = append(tasks, Task{Number: i, Trace: u.trace(before, run.Sets), Items: []string{string(rune('a'+i)) + ".in"},
					Pinned: slices.Contains(c.pinned, i), Repeats: func() bool { return slices.Contains(c.repeats, i) }})
				run.Writers.Add(i, tasks[i].Trace, nil)
			}
			run.Tasks = slices.Values(tasks)
			now := maps.Clone(before)
			maps.Copy(now, c.change)
			maps.DeleteFunc(now, func(_, content string) bool { return content == gone })
			verdict := Check(run, now)
			got := ""
			for i := range tasks {
				got += verdict.Differences[i].String() + "|"
			}
			got = strings.TrimRight(got, "|")
			if missing := strings.Join(verdict.MissingShared, " "); got != c.want || missing != c.missing {
				t.Errorf("got %s and missing %q, want %s and %q", got, missing, c.want, c.missing)
			}
		})
	}
}

func TestLostSet(t *testing.T) {
	for _, trace := range []*Trace{{Shared: []SetID{1}}, {Listings: []Listing{{Dir: ".", Names: 1}}}} {
		verdict := Check(Run{Tasks: slices.Values([]Task{{Trace: trace}}), Writers: &Writers{}, Scope: &Scope{Dir: "/"}}, memory{})
		if got := verdict.Differences[0].Cause; got != Incomplete {
			t.Errorf("%+v: got cause %d, want Incomplete", trace, got)
		}
	}
}
