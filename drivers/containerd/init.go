package containerd

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/reaper"
	"github.com/sheaf-run/agent/drivers/supervisor"
	"github.com/sheaf-run/agent/internal/durable"
)

// initPath is the path of PID 1 in a container. It reaps the orphans of the container's program.
const initPath = "/dev/init"

// knownInits are programs that are designed as PID 1: all of them reap orphans, and some reject to run as
// another process.
var knownInits = []string{
	"init", "systemd", "my_init", "s6-svscan", "runit-init", "tini", "tini-static", "dumb-init", "docker-init", "catatonit",
}

// addReaper has the driver's own PID 1 start the program of a container, unless the program is an init
// itself.
func addReaper(spec *specs.Spec, dir string, awaits bool) error {
	p := spec.Process
	program := reaper.Program()
	if program == nil || slices.Contains(knownInits, path.Base(p.Args[0])) {
		return nil
	}
	source, err := writeByDigest(dir, program, 0o755)
	if err != nil {
		return fmt.Errorf("write the container's init: %w", err)
	}
	spec.Mounts = append(spec.Mounts, bind(source, initPath, true))
	p.Args = reaper.Args(initPath, supervisor.Candidates(p.Args[0], p.Env), p.Args, awaits)
	if limit := spec.Linux.Resources.Pids; limit != nil {
		*limit.Limit++ // PID 1 does not count against the program's limit
	}
	return nil
}

// checkCommand checks that the command of a created container exists. The container has not started, and its process
// 1 is pid. This distinguishes a missing program from one that failed.
func checkCommand(pid uint32, process *specs.Process, command string) error {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil //nolint:nilerr // it has exited, and the start reports a better error
	}
	defer unix.Close(root)
	err = errors.New("executable file not found in $PATH")
	for _, candidate := range supervisor.Candidates(command, process.Env) {
		if !path.IsAbs(candidate) {
			candidate = path.Join(process.Cwd, candidate)
		}
		switch checkErr := checkExecutable(root, candidate); {
		case checkErr == nil:
			return nil
		case strings.Contains(command, "/"), !errors.Is(checkErr, unix.ENOENT) && !errors.Is(checkErr, unix.ENOTDIR):
			err = checkErr
		}
	}
	return fmt.Errorf("exec: %q: %w", command, err)
}

// checkExecutable returns an error if the file at a path below root cannot be executed.
func checkExecutable(root int, path string) error {
	fd, err := unix.Openat2(root, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT})
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Mode&0o111 == 0 {
		return unix.EACCES
	}
	return nil
}

// writeByDigest returns a file with this content in dir, which belongs to the driver. The file never changes.
func writeByDigest(dir string, data []byte, mode fs.FileMode) (string, error) {
	sum := sha256.Sum256(data)
	path := filepath.Join(dir, "file-"+hex.EncodeToString(sum[:8]))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	return path, durable.ReplaceWith(path, bytes.NewReader(data), durable.Options{Mode: mode})
}
