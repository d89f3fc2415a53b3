package launch

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Slurm is the launcher that submits one batch job for each node. All jobs are named after the group, and a launch after its job's ID.
type Slurm struct {
	Node
	Sbatch []string // further arguments, which override those that follow from the template
	Binary string   // the agent, as the compute nodes see it
	// Dir is an absolute path that the compute nodes share. It gets the token, the configuration and the logs of failed jobs.
	Dir string
	// Shared lists further paths that a compute node must see. Its client does not start otherwise.
	Shared []string
	// Temporary means that Dir is in a hidden directory that is removed when the command ends. Messages then name neither.
	Temporary bool

	mu    sync.Mutex
	token string // the one that was last written to its file

	versionOnce sync.Once
	hasOOMFlag  bool
}

// writeFiles writes the files that a job reads when it begins to run, which may be days after its submission.
func (s *Slurm) writeFiles(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	token, err := s.Token(ctx)
	if err != nil {
		return err
	}
	tokenFile := filepath.Join(s.Dir, "token")
	if _, err := os.Stat(tokenFile); err == nil && token == s.token {
		return nil
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	if err := userfile.WritePrivate(tokenFile, "token", token); err != nil {
		return err
	}
	if err := userfile.WritePrivate(filepath.Join(s.Dir, "client.hcl"), "client.hcl", s.Config); err != nil {
		return err
	}
	s.token = token
	return nil
}

// script returns the script that starts a client. launch is a word that the shell expands. It is a bash script, because other shells
// drop exported functions such as module. It sets SLURM_JOB_END_TIME, which Slurm before 23.02 does not.
func (s *Slurm) script(launch string) string {
	words := slices.Concat([]string{s.Binary, "pool", "join", "-token-file", filepath.Join(s.Dir, "token"), "-config",
		filepath.Join(s.Dir, "client.hcl")}, s.Args)
	var probe strings.Builder
	for _, path := range slices.Concat([]string{s.Binary, s.Dir}, s.Shared) {
		fmt.Fprintf(&probe, "visible %s\n", phrase.ShellQuote(path))
	}
	return `#!/bin/bash
visible() { [ -e "$1" ] || { echo "node $SLURMD_NODENAME does not see $1: use a file system that the compute nodes share" >&2; exit 1; }; }
` + probe.String() + `end_time() { unset "${!SQUEUE_@}"; SLURM_TIME_FORMAT=%s squeue -h -j "$SLURM_JOB_ID" -o %e; }
export SLURM_JOB_END_TIME="${SLURM_JOB_END_TIME:-$(end_time)}"
exec ` + phrase.ShellJoin(words) + " -launch " + launch + "\n"
}

// slurmVersion matches the year and the month in the output of squeue --version.
var slurmVersion = lazy.Regexp(`(?m)^slurm\S* (\d\d\.\d\d)\b`)

// oomArgs returns the option that keeps a site's OOMKillStep from ending a client when one of its tasks runs out of memory. Versions before
// 24.11 reject it.
func (s *Slurm) oomArgs(ctx context.Context) []string {
	s.versionOnce.Do(func() {
		out, _ := runProgram(ctx, "", controlEnv(), "squeue", "--version") // then the site's setting applies
		match := slurmVersion.FindStringSubmatch(out)
		s.hasOOMFlag = match != nil && match[1] >= "24.11"
	})
	if !s.hasOOMFlag {
		return nil
	}
	return []string{"--oom-kill-step=0"}
}

// jobID matches the output of sbatch --parsable. Wrappers of sites print further lines.
var jobID = lazy.Regexp(`(?m)^(\d+)(;.*)?$`)

// Start implements Launcher.
func (s *Slurm) Start(ctx context.Context) (string, error) {
	if err := s.writeFiles(ctx); err != nil {
		return "", err
	}
	out, err := runProgram(ctx, s.script(`"$SLURM_JOB_ID"`), sbatchEnv(), "sbatch", slices.Concat(s.oomArgs(ctx), s.sbatchArgs())...)
	if err != nil {
		return "", slurmError("sbatch", err)
	}
	match := jobID.FindStringSubmatch(out)
	if match == nil {
		return "", fmt.Errorf("sbatch printed no job ID, as with -Q, --quiet or --test-only: got %q", lastLines(out))
	}
	return match[1], nil
}

// These match the reasons for which a pending job never starts, although sbatch has accepted it.
var (
	invalidJob       = lazy.Regexp(`^(Invalid(Account|QOS)|DependencyNeverSatisfied)$`)
	invalidPartition = lazy.Regexp(`^(Partition(Time|Node)Limit|PartitionConfig|BadConstraints|MaxMemPerLimit|` +
		`(QOS|Account)NotAllowed|(QOS|Assoc)Max\w+Per(Job|Node)\w*|QOSMin\w+)$`)
)

// job is a line of squeue.
type job struct{ id, state, partitions, reason string }

// neverStarts reports whether a pending job waits in vain. A job with several partitions shows the reason of any one of them.
func (j job) neverStarts() bool {
	hasOnePartition := !strings.Contains(j.partitions, ",")
	return invalidJob.MatchString(j.reason) || (hasOnePartition && invalidPartition.MatchString(j.reason))
}

// List implements Launcher.
func (s *Slurm) List(ctx context.Context) (list []Launch, err error) {
	out, err := control(ctx, "squeue", "--noheader", "--all", fmt.Sprintf("--user=%d", os.Getuid()), "--name="+s.Group,
		"--states=all", "--format=%i %T %P %r")
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) >= 4 && jobID.MatchString(f[0]) {
			list = append(list, s.describe(job{id: f[0], state: f[1], partitions: f[2], reason: strings.Join(f[3:], " ")}))
		}
	}
	if slices.ContainsFunc(list, func(x Launch) bool { return x.State == Queued }) {
		err = s.writeFiles(ctx) // renews the token
	}
	return list, err
}

// describe returns the launch of a job. It removes the log of one that has succeeded.
func (s *Slurm) describe(j job) Launch {
	id, state, reason := j.id, j.state, j.reason
	log := filepath.Join(s.Dir, id+".log")
	if state == "CANCELLED" || state == "PREEMPTED" {
		// A job that was stopped while it ran has not failed. Its node may have joined and left between two reads of the pool.
		if _, err := os.Stat(log); err == nil {
			return Launch{Name: id, State: Done}
		}
	}
	switch state {
	case "PENDING":
		if reason == "None" {
			reason = ""
		}
		if j.neverStarts() {
			return Launch{id, Rejected, "Slurm reports " + reason}
		}
		return Launch{id, Queued, reason}
	case "COMPLETED":
		_ = os.Remove(log) // an earlier list may have removed it
		return Launch{Name: id, State: Done}
	case "FAILED", "CANCELLED", "TIMEOUT", "NODE_FAIL", "BOOT_FAIL", "DEADLINE", "OUT_OF_MEMORY", "PREEMPTED", "SPECIAL_EXIT":
		message := fmt.Sprintf("Slurm reports %s (%s)", state, reason)
		if state == "OUT_OF_MEMORY" {
			message = OOMKilled + ": " + message
		}
		if f, err := os.Open(log); err == nil {
			defer f.Close()
			message += ": " + fileTail(f, "")
			if !s.Temporary {
				message += fmt.Sprintf(" (in %s)", log)
			}
		} else if state == "FAILED" {
			dir := s.Dir
			if s.Temporary {
				dir = filepath.Dir(filepath.Dir(dir))
			}
			message += fmt.Sprintf(", and there is no log: the compute nodes must share %s", dir)
		}
		return Launch{id, Failed, message}
	case "RUNNING", "CONFIGURING", "COMPLETING", "SIGNALING", "STAGE_OUT", "RESIZING", "SUSPENDED", "STOPPED",
		"REVOKED": // another cluster of the federation has started it
		return Launch{Name: id, State: Running}
	}
	return Launch{id, Queued, fmt.Sprintf("Slurm reports %s (%s)", state, reason)} // such as RESV_DEL_HOLD
}

// Cancel implements Launcher. With SLURM_CLUSTERS, an unrelated job on another cluster may have the same ID.
func (s *Slurm) Cancel(ctx context.Context, name string) error {
	_, err := control(ctx, "scancel", "--state=PENDING", fmt.Sprintf("--user=%d", os.Getuid()), "--name="+s.Group, name)
	return err
}
