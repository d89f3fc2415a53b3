// Command program is the program that the conformance suite runs through a driver. Its first argument is a
// verb.
package main

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// verbs maps each verb to a function that gets the arguments after it. Verbs that need processes or signals
// are in a file that is not built for wasip1.
var verbs = map[string]func(args []string){
	// env prints its environment, sorted.
	"env": func([]string) {
		list := os.Environ()
		sort.Strings(list)
		fmt.Println(strings.Join(list, "\n"))
	},
	// args prints each argument quoted.
	"args": func(args []string) {
		for _, a := range args {
			fmt.Printf("%q\n", a)
		}
	},
	// print OUT ERR writes to both outputs.
	"print": func(args []string) {
		fmt.Print(args[0])
		fmt.Fprint(os.Stderr, args[1])
	},
	// lines N writes N numbered lines to stdout and to stderr, alternately.
	"lines": func(args []string) {
		for i := range mustAtoi(args[0]) {
			fmt.Fprintf(os.Stdout, "out %d\n", i)
			fmt.Fprintf(os.Stderr, "err %d\n", i)
		}
	},
	// bytes N writes N bytes on one line.
	"bytes": func(args []string) {
		chunk := bytes.Repeat([]byte("x"), 64<<10)
		for n := mustAtoi(args[0]); n > 0; n -= len(chunk) {
			_, err := os.Stdout.Write(chunk[:min(n, len(chunk))])
			check(err)
		}
	},
	// endless writes forever.
	"endless": func([]string) {
		chunk := bytes.Repeat([]byte("endless\n"), 512)
		for {
			if _, err := os.Stdout.Write(chunk); err != nil {
				os.Exit(9)
			}
		}
	},
	// exit N exits with code N.
	"exit": func(args []string) { os.Exit(mustAtoi(args[0])) },
	// sleep SECONDS prints "ready", then sleeps.
	"sleep": func(args []string) {
		fmt.Println("ready")
		time.Sleep(time.Duration(mustAtoi(args[0])) * time.Second)
	},
	// beat FILE appends to a file forever.
	"beat": func(args []string) {
		f, err := os.Create(args[0])
		check(err)
		for i := 0; ; i++ {
			_, err := f.WriteString(".")
			check(err)
			if i == 0 {
				fmt.Println("ready")
			}
			time.Sleep(time.Millisecond)
		}
	},
	// spin prints "ready" and keeps a core busy forever.
	"spin": func([]string) {
		fmt.Println("ready")
		for i := 0; ; i++ {
			spinCounter.Store(int64(i))
		}
	},
	// stdin prints the number of bytes on stdin.
	"stdin": func([]string) {
		n, err := io.Copy(io.Discard, os.Stdin)
		fmt.Printf("%d bytes, %v\n", n, err)
	},
	// list DIR prints every file and directory below, directories with a slash.
	"list": func(args []string) {
		root := args[0]
		check(filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			rel, err := filepath.Rel(root, path)
			if err == nil && rel != "." {
				if d.IsDir() {
					rel += "/"
				}
				fmt.Printf("%q\n", rel)
			}
			return err
		}))
	},
	// claim PATH creates a temporary file that must not exist yet, in directories that nobody may write to.
	"claim": func(args []string) {
		path := filepath.Join(os.TempDir(), args[0])
		check(os.MkdirAll(filepath.Dir(path), 0o755))
		f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL, 0o644)
		check(err)
		check(f.Close())
		check(os.Chmod(filepath.Dir(path), 0o555))
	},
	// cat FILE prints a file.
	"cat": func(args []string) {
		data, err := os.ReadFile(args[0])
		check(err)
		_, err = os.Stdout.Write(data)
		check(err)
	},
	// write FILE TEXT creates a file and its directories.
	"write": func(args []string) {
		check(os.MkdirAll(filepath.Dir(args[0]), 0o755))
		check(os.WriteFile(args[0], []byte(args[1]), 0o644))
	},
	// tamper DIR FILE tries every way to change an input and prints the ones that worked.
	"tamper": func(args []string) {
		dir, file := args[0], args[0]+"/"+args[1]
		attempts := []struct {
			what string
			do   func() error
		}{
			{"create", func() error { return os.WriteFile(dir+"/new", []byte("x"), 0o644) }},
			{"overwrite", func() error { return os.WriteFile(file, []byte("x"), 0o644) }},
			{"append", func() error { f, err := os.OpenFile(file, os.O_APPEND|os.O_WRONLY, 0); closeIfOpen(f); return err }},
			{"truncate", func() error { return os.Truncate(file, 0) }},
			{"chmod", func() error { return os.Chmod(file, 0o777) }},
			{"utimes", func() error { return os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)) }},
			{"mkdir", func() error { return os.Mkdir(dir+"/d", 0o755) }},
			{"symlink", func() error { return os.Symlink("/etc", dir+"/l") }},
			{"link", func() error { return os.Link(file, dir+"/h") }},
			{"rename", func() error { return os.Rename(file, dir+"/r") }},
			{"remove", func() error { return os.Remove(file) }},
		}
		for _, attempt := range attempts {
			if attempt.what == "chmod" && runtime.GOOS == "wasip1" {
				continue // WASI has no modes, and Go's Chmod reports success there
			}
			if attempt.do() == nil {
				fmt.Println("done:", attempt.what)
			}
		}
	},
	// grow MIB allocates that much memory and touches all of it.
	"grow": func(args []string) {
		grow(mustAtoi(args[0]))
		fmt.Println("grown")
	},
	// hold MIB SECONDS grows, prints "ready", then sleeps.
	"hold": func(args []string) {
		grow(mustAtoi(args[0]))
		fmt.Println("ready")
		time.Sleep(time.Duration(mustAtoi(args[1])) * time.Second)
	},
}

func grow(mebibytes int) {
	for range mebibytes {
		b := make([]byte, 1<<20)
		for i := 0; i < len(b); i += 4096 {
			b[i] = 1
		}
		allocations = append(allocations, b)
	}
}

var (
	spinCounter atomic.Int64
	allocations [][]byte
)

func main() {
	if len(os.Args) < 2 || verbs[os.Args[1]] == nil {
		fmt.Fprintf(os.Stderr, "program: unknown verb in %q\n", os.Args)
		os.Exit(64)
	}
	verbs[os.Args[1]](os.Args[2:])
}

func mustAtoi(s string) int {
	n, err := strconv.Atoi(s)
	check(err)
	return n
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "program:", err)
		os.Exit(65)
	}
}

func closeIfOpen(f *os.File) {
	if f != nil {
		_ = f.Close()
	}
}
