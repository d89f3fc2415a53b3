package sheaf

import "time"

// Notification is an event of a job, as a receiver gets it.
type Notification struct {
	// ID identifies the event. A receiver may get a notification more than once, with the same ID.
	ID        string           `json:"id"`
	Event     string           `json:"event"`             // NotifySucceeded, NotifyFailed, NotifyRecovered or NotifyLate
	Region    string           `json:"region"`            // of the job
	Namespace string           `json:"namespace"`         // of the job
	Job       string           `json:"job"`               // its name
	Run       RunID            `json:"run,omitempty"`     // none if a start was skipped
	Status    RunStatus        `json:"status,omitempty"`  // of the run
	Message   string           `json:"message,omitempty"` // why the run failed, why a start is late, or why the job is blocked
	Counts    *PartitionCounts `json:"partitions,omitempty"`
	Scheduled *time.Time       `json:"scheduled,omitempty"` // the time for which the schedule started the run
	Started   *time.Time       `json:"started,omitempty"`   // time of the run's first placement
	Ended     *time.Time       `json:"ended,omitempty"`     // when the run reached its final status
	Path      string           `json:"path"`                // in the HTTP API: the run, or the job that was to start one
	Params    *Params          `json:"params,omitempty"`    // the values of the run's parameters
}

// NotificationBody is the body of the request that notifies a receiver. It adds what chat services show.
type NotificationBody struct {
	Notification
	Text     string              `json:"text"`             // for Slack, Mattermost and Teams
	Content  string              `json:"content"`          // for Discord
	Mentions map[string][]string `json:"allowed_mentions"` // makes Discord ping nobody
}
