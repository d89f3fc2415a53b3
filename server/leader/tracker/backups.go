package tracker

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxBackupReasons limits for how many backups of a run the reason is kept.
	maxBackupReasons = 1024
	// minSamples is how many executions must have been committed on a node before its slowness is known.
	minSamples = 4
	// reportDelay is about how long an execution has run when its client first reports it.
	reportDelay = 250 * time.Millisecond
)

// BackupPlaced records that a partition has a backup. reason is "" if an earlier leader placed it.
func (t *Tracker) BackupPlaced(run sheaf.RunID, b *state.Backup, node sheaf.NodeID, reason string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.run(run)
	if r.backups == nil {
		r.backups, r.backupReasons, r.replaced = map[uint32]execution{}, map[uint32]string{}, map[uint32]int{}
	}
	r.backups[b.Partition] = execution{attempt: b.Attempt, node: node}
	if reason != "" {
		r.backupsStarted++
		if len(r.backupReasons) < maxBackupReasons {
			r.backupReasons[b.Partition] = reason
		}
	}
}

// BackupReplaced records that a backup was killed in favor of another one.
func (t *Tracker) BackupReplaced(run sheaf.RunID, b *state.Backup, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	if r == nil || r.backups[b.Partition].attempt != b.Attempt {
		return
	}
	r.overlap += r.overlapAt(b.Partition, now)
	delete(r.backups, b.Partition)
	r.replaced[b.Partition]++
}

// BackupReason returns why a partition got a backup in this term, or "" if it got none.
func (t *Tracker) BackupReason(run sheaf.RunID, partition int) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.runs[run]; r != nil {
		return r.backupReasons[uint32(partition)]
	}
	return ""
}

// Backups returns how many backups of a run were started in this term, and how many of them finished before their originals.
func (t *Tracker) Backups(run sheaf.RunID) (started, won int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.runs[run]; r != nil {
		return r.backupsStarted, r.backupsWon
	}
	return 0, 0
}

// Tail returns the measurements of a run for package straggler. ok is false if the durations of its partitions are not known yet.
func (t *Tracker) Tail(run *state.Run, now time.Time) (req straggler.Request, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run.ID]
	if r == nil || r.durations.Len() == 0 && len(r.running) == 0 {
		return req, false
	}
	durations := r.durations // a copy
	return straggler.Request{Durations: &durations, Overlap: r.totalOverlap(now), Running: r.oldest(run, now)}, true
}

// Slowness returns, for each node, how long a run's partitions take there relative to the mean of all nodes.
func (t *Tracker) Slowness(run sheaf.RunID) map[sheaf.NodeID]float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	if r == nil || r.durations.SumMs() == 0 {
		return nil
	}
	mean := r.durations.SumMs() / float64(r.durations.Len())
	slowness := make(map[sheaf.NodeID]float64, len(r.nodes))
	for id, n := range r.nodes {
		if n.samples >= minSamples {
			slowness[id] = n.totalMs / float64(n.samples) / mean
		}
	}
	return slowness
}

// start records that an attempt is running.
func (r *runStats) start(partition uint32, x execution) {
	if backup, ok := r.backups[partition]; ok && backup.attempt == x.attempt {
		r.backups[partition] = x
		return
	}
	id := attemptID{partition, x.attempt}
	if r.isRunning(id) {
		return // reported again on another stream
	}
	r.running[partition] = x
	if len(r.startOrder) > 2*len(r.running)+64 {
		r.startOrder = slices.DeleteFunc(r.startOrder, func(id attemptID) bool { return !r.isRunning(id) })
	}
	r.startOrder = append(r.startOrder, id)
}

func (r *runStats) isRunning(id attemptID) bool {
	x, ok := r.running[id.partition]
	return ok && x.attempt == id.attempt
}

// finish records the verdict on an attempt. A commit ends both the original and its backup.
func (r *runStats) finish(partition, attempt uint32, committed bool, now time.Time) {
	backup, hasBackup := r.backups[partition]
	isOriginal, isBackup := r.isRunning(attemptID{partition, attempt}), hasBackup && backup.attempt == attempt
	if hasBackup && (isOriginal || isBackup) {
		r.overlap += r.overlapAt(partition, now)
		if isBackup && committed {
			r.backupsWon++
		}
		delete(r.backups, partition)
		if isOriginal && !committed && !backup.since.IsZero() {
			delete(r.running, partition)
			r.start(partition, backup) // the backup continues alone
			return
		}
	}
	if isOriginal || isBackup && committed {
		delete(r.running, partition)
		delete(r.replaced, partition)
	}
}

// overlapAt returns how long the backup of a partition has been running alongside the original.
func (r *runStats) overlapAt(partition uint32, now time.Time) time.Duration {
	original, ok := r.running[partition]
	backup := r.backups[partition]
	if !ok || backup.since.IsZero() {
		return 0
	}
	return min(now.Sub(original.since), now.Sub(backup.since))
}

// totalOverlap returns how long backups have run alongside their originals, including those that still do.
func (r *runStats) totalOverlap(now time.Time) time.Duration {
	sum := r.overlap
	for partition := range r.backups {
		sum += r.overlapAt(partition, now)
	}
	return sum
}

// oldest returns the attempts that have been running the longest, oldest first. It drops those that are no longer valid in the state.
func (r *runStats) oldest(run *state.Run, now time.Time) (list []straggler.Running) {
	for _, id := range r.startOrder {
		if len(list) == straggler.MaxRunning {
			break
		}
		if r.isRunning(id) {
			row := run.Partitions.Row(int(id.partition))
			_, hasBackup := r.backups[id.partition]
			if row.State == sheaf.PartitionAssigned && (row.Attempt == id.attempt || hasBackup) {
				x := r.running[id.partition]
				list = append(list, straggler.Running{
					Partition: int(id.partition), Attempt: id.attempt, Node: x.node, Age: now.Sub(x.since) + reportDelay,
					HasBackup: hasBackup, Backup: r.describeBackup(id.partition, now),
				})
				continue
			}
			delete(r.running, id.partition)
		}
		if len(list) == 0 {
			r.startOrder = r.startOrder[1:]
		}
	}
	return list
}

func (r *runStats) describeBackup(partition uint32, now time.Time) straggler.BackupStatus {
	backup := r.backups[partition]
	if backup.since.IsZero() {
		return straggler.BackupStatus{}
	}
	return straggler.BackupStatus{Node: backup.node, Age: now.Sub(backup.since) + reportDelay, Replaced: r.replaced[partition]}
}
