package sheaf

import "time"

// Notification is the body of the request that notifies a receiver of an event of a job.
type Notification struct {
	// ID identifies the event. A receiver may get a notification more than once, with the same ID.
	ID        string           `json:"id"`
	Event     string           `json:"event"` // NotifyFailed, …
	Region    string           `json:"region"`
	Namespace string           `json:"namespace"`
	Job       string           `json:"job"`
	Run       RunID            `json:"run,omitempty"`     // none if a start was skipped
	Status    RunStatus        `json:"status,omitempty"`  // of the run
	Message   string           `json:"message,omitempty"` // why the run failed, or why a start is late
	Counts    *PartitionCounts `json:"partitions,omitempty"`
	Scheduled *time.Time       `json:"scheduled,omitempty"` // the time for which the schedule started the run
	Started   *time.Time       `json:"started,omitempty"`
	Ended     *time.Time       `json:"ended,omitempty"`
	Path      string           `json:"path"` // in the HTTP API: the run, or the job that was to start one
}
