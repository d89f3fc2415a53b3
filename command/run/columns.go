package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// stdinDelay is how long stdin may stay open before the user learns that the command waits for its end.
const stdinDelay = 2 * time.Second

// addColumns adds lists of values to the rows of a split, one for each member of the plan, and returns the names of the new columns.
// Shorter lists end with empty values.
func addColumns(split *sheaf.Split, prefix string, lists [][]string) (names []string) {
	for _, list := range lists {
		for len(names) < len(list) {
			names = append(names, prefix+strconv.Itoa(len(names)+1))
		}
	}
	if len(names) == 0 {
		return nil
	}
	rows := &sheaf.Rows{Columns: slices.Concat(split.Rows.Columns, names)}
	extended := make([]string, len(rows.Columns))
	for row := range split.Rows.All() {
		clear(extended)
		copy(extended[copy(extended, row):], lists[0])
		rows.Append(extended)
		lists = lists[1:]
	}
	split.Rows = rows
	return names
}

// addPartitionColumns is addColumns for values of whole partitions. It returns the templates of the values, after a prefix.
func (r *Runner) addPartitionColumns(split *sheaf.Split, name, prefix string, values func(partition int) []string) (templates []string) {
	var lists [][]string
	for partition := range r.plan.Len() {
		list := values(partition)
		for range r.plan.Members(partition) {
			lists, list = append(lists, list), nil
		}
	}
	reference := sheaf.RowReference
	if split.GroupBy != "" {
		reference = sheaf.FirstReference
	}
	for _, column := range addColumns(split, name, lists) {
		templates = append(templates, prefix+"${"+reference(column)+"}")
	}
	return templates
}

// outDirTemplates returns the directories that a task needs for its {out}, which is in the directory with this template.
func (r *Runner) outDirTemplates(split *sheaf.Split, dir string) []string {
	switch {
	case !r.command.UsesOut():
		return nil
	case r.plan == nil:
		return r.command.StagedOutDirTemplates()
	}
	return r.addPartitionColumns(split, "dir", dir+"/", func(partition int) []string { return r.command.OutDirs(r.plan, partition) })
}

// openOutStaging prepares the staging directory of a partition that ran elsewhere, and returns where the directory of its {out} belongs.
func (r *Runner) openOutStaging(partition int) (string, error) {
	if err := r.prepareOut(partition); err != nil || r.plan != nil {
		return r.out.AbsStaging(partition), err
	}
	return filepath.EvalSymlinks(r.outLink(strconv.Itoa(partition)))
}

// spoolStdin copies the stdin of a command without items to a file, and returns its name, or "" if there is no data.
func (t *clusterTarget) spoolStdin(ctx context.Context) (name string, err error) {
	in, ok := t.UI.Stdin.(*os.File)
	if !ok || !t.once() || t.remoteFlags.detach {
		return "", nil
	}
	if info, _ := in.Stat(); info == nil || info.Mode()&fs.ModeCharDevice != 0 { // closed, a terminal, or /dev/null
		return "", nil
	}
	scratch, err := t.openScratch()
	if err != nil {
		return "", err
	}
	file, err := os.Create(scratch.Hidden("stdin"))
	if err != nil {
		return "", err
	}
	var size int64
	done := make(chan error, 1)
	go func() { // after Ctrl-C it may be left waiting until the process exits
		var err error
		size, err = io.Copy(file, in)
		done <- errors.Join(err, file.Close())
	}()
	hint := time.AfterFunc(stdinDelay, func() {
		t.UI.Hintf("waiting for the end of standard input, which travels with the command; if it needs none, add </dev/null")
	})
	defer hint.Stop()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case err = <-done:
	}
	if err != nil {
		return "", fmt.Errorf("copy standard input: %w", err)
	}
	if size == 0 {
		return "", nil
	}
	return file.Name(), nil
}
