// Command probe runs inside a WASI guest. It tries the file operations of a hostile or careless task, and
// prints one line for each that worked.
package main

import (
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"
)

func main() {
	switch os.Args[1] {
	case "escape":
		escape(os.Args[2], os.Args[3], os.Args[4:])
	case "links":
		links(os.Args[2])
	case "names":
		names(os.Args[2])
	case "files":
		files(os.Args[2])
	case "posix":
		posix(os.Args[2])
	case "move":
		want("create", os.WriteFile("/tmp/file", nil, 0o644) == nil)
		want("rename to another mount", errors.Is(os.Rename("/tmp/file", os.Args[2]+"/moved"), syscall.EXDEV))
		want("link to another mount", errors.Is(os.Link("/tmp/file", os.Args[2]+"/linked"), syscall.EXDEV))
	case "fill":
		fill()
	}
}

// escape searches for a way from the writable directory to targets on the host.
func escape(out, in string, targets []string) {
	for i, target := range targets {
		up := strings.Repeat("../", 20) + strings.TrimPrefix(target, "/")
		for j, to := range []string{target, up} {
			link := fmt.Sprintf("%s/link-%d-%d", out, i, j)
			if os.Symlink(to, link) == nil {
				fmt.Println("made a link to", to)
			}
			read("by a link", link)
		}
		// A link that points inside until its directory moves up.
		os.MkdirAll(out+"/a/b/c/d/e/f/g/h/i/j", 0o755)
		deep := out + "/a/b/c/d/e/f/g/h/i/j/link"
		os.Symlink(strings.Repeat("../", 10)+strings.TrimPrefix(target, "/"), deep)
		os.Rename(out+"/a/b/c/d/e/f/g/h/i/j", out+"/up")
		read("by a moved link", out+"/up/link")
		read("by a path", target)
		read("by dots", out+"/"+up)
		if os.WriteFile(path.Join(out, up), []byte("owned"), 0o644) == nil {
			fmt.Println("wrote by dots to", target)
		}
	}
	// The input's own bytes must not be reachable under another name.
	if os.Link(in, out+"/hard") == nil {
		fmt.Println("linked an input")
	}
	if os.Rename(in, out+"/moved") == nil {
		fmt.Println("moved an input")
	}
}

func read(mode, name string) {
	if b, err := os.ReadFile(name); err == nil {
		fmt.Printf("read %s %s: %d bytes\n", mode, name, len(b))
	}
}

// links reads all files in a directory.
func links(dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		fmt.Println(err)
	}
	for _, e := range entries {
		b, err := os.ReadFile(dir + "/" + e.Name())
		fmt.Printf("%s %q %v\n", e.Name(), b, err != nil)
	}
}

// names lists a directory and all directories below it.
func names(dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		fmt.Println(dir, err)
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		fmt.Println(name, e.IsDir())
		if e.IsDir() {
			names(name)
		}
	}
}

// files uses the calls that tasks use, and prints the ones that fail.
func files(dir string) {
	name := dir + "/sub/file"
	want("mkdir", os.Mkdir(dir+"/sub", 0o755) == nil && os.Mkdir(dir+"/sub", 0o755) != nil)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644)
	want("create", err == nil)
	_, err = f.WriteAt([]byte("world"), 6)
	want("write at", err == nil)
	_, err = f.Write([]byte("hello "))
	want("write", err == nil && f.Sync() == nil)
	want("truncate", f.Truncate(9) == nil)
	buf := make([]byte, 20)
	n, _ := f.ReadAt(buf, 2)
	want("read at", string(buf[:n]) == "llo wor")
	info, err := f.Stat()
	want("stat", err == nil && info.Size() == 9)
	want("close", f.Close() == nil)
	f, err = os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	want("open to append", err == nil)
	_, err = f.Write([]byte("!"))
	want("append", err == nil && f.Close() == nil)
	b, err := os.ReadFile(name)
	want("read", err == nil && string(b) == "hello wor!")
	want("rename", os.Rename(name, dir+"/sub/other") == nil)
	want("link", os.Link(dir+"/sub/other", dir+"/hard") == nil)
	want("symlink", os.Symlink("sub/other", dir+"/soft") == nil)
	to, err := os.Readlink(dir + "/soft")
	want("readlink", err == nil && to == "sub/other")
	b, err = os.ReadFile(dir + "/soft")
	want("read by a link", err == nil && string(b) == "hello wor!")
	info, err = os.Lstat(dir + "/soft")
	want("lstat", err == nil && info.Mode()&os.ModeSymlink != 0)
	want("remove of a full directory", os.Remove(dir+"/sub") != nil)
	want("remove", os.Remove(dir+"/sub/other") == nil && os.Remove(dir+"/sub") == nil && os.Remove(dir+"/soft") == nil)
	_, err = os.Stat(dir + "/sub")
	want("not exist", os.IsNotExist(err))
	for i := range 1000 {
		want("many", os.WriteFile(fmt.Sprintf("%s/many-%d", dir, i), nil, 0o644) == nil)
	}
	entries, err := os.ReadDir(dir)
	want("read a large directory", err == nil && len(entries) == 1001)
	want("exclusive", !opened(os.OpenFile(dir+"/hard", os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)))
	want("no mkdir at the top", os.Mkdir("/new", 0o755) != nil)
	want("no file at the top", os.WriteFile("/new", nil, 0o644) != nil)
	want("mounts stay", os.Remove(dir) != nil && os.Rename(dir, dir+"2") != nil)
}

func opened(f *os.File, err error) bool {
	if err == nil {
		f.Close()
	}
	return err == nil
}

func want(desc string, ok bool) {
	if !ok {
		fmt.Println("wrong:", desc)
	}
}

// posix prints the special cases in which a directory or /dev/null is not as in POSIX.
func posix(dir string) {
	want("write to /dev/null", os.WriteFile("/dev/null", []byte("gone"), 0o644) == nil)
	b, err := os.ReadFile("/dev/null")
	want("read /dev/null", err == nil && len(b) == 0)
	want("create", os.Mkdir(dir+"/a", 0o700) == nil && os.Mkdir(dir+"/b", 0o700) == nil && os.WriteFile(dir+"/a/file", nil, 0o600) == nil)
	want("rename onto an empty directory", syscall.Rename(dir+"/a", dir+"/b") == nil)
	want("unlink a file with a slash", syscall.Unlink(dir+"/b/file/") != nil)
	want("link with a slash", syscall.Symlink("b", dir+"/link/") != nil)
}

// fill writes files of 1 MiB to /tmp until one fails, twice, and deletes them in between.
func fill() {
	for range 2 {
		var err error
		written := 0
		for ; err == nil && written < 50; written++ {
			err = os.WriteFile(fmt.Sprint("/tmp/", written), make([]byte, 1<<20), 0o644)
		}
		fmt.Println(written-1, errors.Is(err, syscall.ENOSPC))
		for i := range written {
			os.Remove(fmt.Sprint("/tmp/", i))
		}
	}
}
