// Mutation changes one condition or statement at a time, in the lines that differ from a commit, and lists the changes that the tests of
// their package do not notice.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

func main() {
	base := flag.String("base", "HEAD", "the `commit` whose lines stay as they are")
	seed := flag.Uint64("seed", 1, "chooses the order of the changes")
	limit := flag.Duration("time", 30*time.Minute, "start no further change after this `duration`")
	testFlags := flag.String("test-flags", "", "further `flags` of go test")
	flag.Parse()
	if err := run(*base, flag.Args(), *seed, *limit, strings.Fields(*testFlags)); err != nil {
		fmt.Fprintln(os.Stderr, "mutation:", err)
		os.Exit(1)
	}
}

func run(base string, paths []string, seed uint64, limit time.Duration, testFlags []string) error {
	mutants, err := findMutants(base, paths)
	if err != nil {
		return err
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(mutants), func(i, j int) { mutants[i], mutants[j] = mutants[j], mutants[i] })
	dir, err := os.MkdirTemp("", "sheaf-mutation-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	t := tester{dir: dir, flags: testFlags, timeouts: map[string]time.Duration{}}
	counts, start := map[verdict]int{}, time.Now()
	for _, m := range mutants {
		if time.Since(start) > limit {
			break
		}
		v, err := t.judge(m)
		if err != nil {
			return err
		}
		if counts[v]++; v == survived {
			fmt.Println(m)
		}
	}
	fmt.Printf("of %d changes with seed %d: %d noticed, %d not noticed, %d do not compile, %d have no passing tests\n",
		len(mutants), seed, counts[noticed], counts[survived], counts[invalid], counts[untested])
	return nil
}

type verdict int

const (
	noticed verdict = iota
	survived
	invalid
	untested
)

// tester runs the tests of packages with changed files.
type tester struct {
	dir      string
	flags    []string
	timeouts map[string]time.Duration // by package; 0 if its tests fail unchanged, or it has none
}

func (t tester) judge(m mutant) (verdict, error) {
	pkg := "./" + filepath.Dir(m.file)
	timeout, isKnown := t.timeouts[pkg]
	if !isKnown {
		const slowdown, slack = 2, 10 * time.Second
		start := time.Now()
		if out, err := t.test(pkg); err == nil && !bytes.Contains(out, []byte("[no test files]")) {
			timeout = slowdown*time.Since(start) + slack
		}
		t.timeouts[pkg] = timeout
	}
	if timeout == 0 {
		return untested, nil
	}
	source, overlay := filepath.Join(t.dir, "mutant.go"), filepath.Join(t.dir, "overlay.json")
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{m.file: source}})
	if err := errors.Join(err, os.WriteFile(source, m.apply(), 0o600), os.WriteFile(overlay, replace, 0o600)); err != nil {
		return 0, err
	}
	switch out, err := t.test(pkg, "-overlay", overlay, "-failfast", "-timeout", timeout.String()); {
	case err == nil:
		return survived, nil
	case bytes.Contains(out, []byte("[build failed]")):
		return invalid, nil
	}
	return noticed, nil
}

// test runs the tests of a package. Their temporary files are removed also after a timeout, and their memory is limited: a changed loop may
// never end.
func (t tester) test(pkg string, flags ...string) ([]byte, error) {
	args := append(append([]string{"test", "-count=1", "-exec", "prlimit --data=8000000000"}, t.flags...), append(flags, pkg)...)
	cmd := exec.CommandContext(context.Background(), "go", args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.dir)
	return cmd.CombinedOutput()
}
