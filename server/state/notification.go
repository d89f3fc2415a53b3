package state

import (
	"encoding/binary"
	"fmt"
	"iter"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Notification is an event of a job that is queued for a receiver. It stays until it is delivered. A Notification in a snapshot never
// changes.
type Notification struct {
	Number    uint64 `json:"number"` // ascending
	Event     string `json:"event"`  // sheaf.NotifyFailed, …
	Namespace string `json:"namespace"`
	Job       string `json:"job"`
	URLSecret string `json:"url"`
	KeySecret string `json:"key,omitempty"`

	Run         sheaf.RunID           `json:"run,omitempty"` // empty if a start was skipped
	Generation  uint32                `json:"generation,omitempty"`
	Status      sheaf.RunStatus       `json:"status,omitempty"`
	Message     string                `json:"message,omitempty"` // why the run failed or is late; nothing that a task printed
	Counts      sheaf.PartitionCounts `json:"counts,omitzero"`
	ScheduledMs int64                 `json:"scheduled,omitempty"` // Unix ms by the wall clock; 0 without a schedule
	StartedMs   int64                 `json:"started,omitempty"`
	EndedMs     int64                 `json:"ended,omitempty"`
	Params      *sheaf.Params         `json:"params,omitempty"` // of the run; from level 14 on

	QueuedMs  int64  `json:"queued"`            // cluster time
	LastError string `json:"problem,omitempty"` // of the last recorded attempt
	Abandoned bool   `json:"gaveUp,omitempty"`  // it is not retried, and stays only to show the error
}

// notificationCounts counts the notifications of a cluster.
type notificationCounts struct {
	Last    uint64 `json:"last,omitempty"`    // the highest number ever assigned
	Stored  int    `json:"stored,omitempty"`  // rows of the table
	Dropped uint64 `json:"dropped,omitempty"` // notifications that were never delivered, ever
}

func notificationKey(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

// SameReceiver reports whether two notifications of a job go to the same receiver.
func (n *Notification) SameReceiver(o *Notification) bool {
	return n.Job == o.Job && n.Namespace == o.Namespace && n.URLSecret == o.URLSecret
}

// Notifications returns all notifications, oldest first.
func (s *Snapshot) Notifications() iter.Seq[*Notification] {
	return scan[*Notification](s, tableNotifications, byID, nil)
}

// WatchNotifications returns a channel that is closed when any notification changes.
func (s *Snapshot) WatchNotifications() <-chan struct{} { return s.watch(tableNotifications) }

// DroppedNotifications returns how many notifications were never delivered: they were too old, or too many were pending.
func (s *Snapshot) DroppedNotifications() uint64 { return s.meta.Notifications.Dropped }

// PendingNotifications returns how many notifications await delivery.
func (s *Snapshot) PendingNotifications() (n int) {
	for x := range s.Notifications() {
		if !x.Abandoned {
			n++
		}
	}
	return n
}

// NotificationError returns why notifications of a job were not delivered, in one line. It returns "" if there was no error since the last
// delivery.
func (s *Snapshot) NotificationError(namespace, job string) string {
	waiting, last := 0, (*Notification)(nil)
	for n := range s.Notifications() {
		if n.Job != job || n.Namespace != namespace {
			continue
		}
		if !n.Abandoned {
			waiting++
		}
		if n.LastError != "" {
			last = n
		}
	}
	switch {
	case last == nil:
		return ""
	case waiting == 0:
		return fmt.Sprintf("a notification of %s was given up: %s", msTime(last.QueuedMs).Format(time.DateTime), last.LastError)
	case waiting == 1:
		return "1 notification waits: " + last.LastError
	}
	return fmt.Sprintf("%d notifications wait: %s", waiting, last.LastError)
}

// Notification returns a notification for reading, or nil.
func (t *Txn) Notification(number uint64) *Notification {
	return first[*Notification](t, tableNotifications, byID, notificationKey(number))
}

// CountNotifications returns the number of notifications.
func (t *Txn) CountNotifications() int { return t.meta.Notifications.Stored }

// OldestNotification returns the oldest notification for reading, or nil.
func (t *Txn) OldestNotification() *Notification {
	return first[*Notification](t, tableNotifications, byID+"_prefix", []byte(nil))
}

// AllNotifications returns all notifications for reading, oldest first.
func (t *Txn) AllNotifications() []*Notification {
	return list[*Notification](t, tableNotifications, byID, nil)
}

// PutNotification stores n. The caller must not change n afterwards. A new notification gets its number.
func (t *Txn) PutNotification(n *Notification) {
	if n.Number == 0 {
		t.meta.Notifications.Last++
		t.meta.Notifications.Stored++
		n.Number = t.meta.Notifications.Last
	}
	must(t.mem.Insert(tableNotifications, n))
}

// DeleteNotification removes a notification.
func (t *Txn) DeleteNotification(n *Notification) {
	t.meta.Notifications.Stored--
	must(t.mem.Delete(tableNotifications, n))
}

// CountDropped counts a notification that will never be delivered.
func (t *Txn) CountDropped() { t.meta.Notifications.Dropped++ }

// EndedLast returns the run of a job that ended last before this entry, for reading, or nil. It ignores cancelled runs, trials,
// the runs of other regions, and the run except.
func (t *Txn) EndedLast(namespace, name string, except sheaf.RunID) *Run {
	var last *Run
	for r := range t.RunsOfJob(namespace, name) {
		if r.ID == except || r.Share != nil || r.Job.Trial || r.Status != sheaf.RunFailed && r.Status != sheaf.RunSucceeded {
			continue
		}
		if last == nil || r.EndedMs >= last.EndedMs {
			last = r
		}
	}
	return last
}
