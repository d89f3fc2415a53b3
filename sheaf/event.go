package sheaf

import "time"

// Topic groups events.
type Topic string

// The topics.
const (
	TopicRun       Topic = "run"       // runs are created, change, end and are deleted
	TopicPartition Topic = "partition" // partitions are placed and end, in ranges
	TopicNode      Topic = "node"      // clients register, change and are lost
	TopicServer    Topic = "server"    // servers join and leave the cluster
	TopicOperator  Topic = "operator"  // cluster settings change
	TopicNamespace Topic = "namespace" // namespaces are created, change and are deleted
	TopicACL       Topic = "acl"       // policies and tokens, without their content
	TopicSecret    Topic = "secret"    // secrets, without their content
	TopicRegion    Topic = "region"    // other regions of the federation become reachable or unreachable
)

// Topics lists all topics, in the order of their events within one log entry.
var Topics = []Topic{TopicRun, TopicPartition, TopicNode, TopicServer, TopicOperator, TopicNamespace, TopicACL, TopicSecret, TopicRegion}

// Event is an effect of a log entry. Every server derives the same events from an entry. The JSON form always has all
// fields, so that filters can refer to any of them.
type Event struct {
	Index uint64    `json:"index"` // of the entry
	Time  time.Time `json:"time"`  // cluster time at the entry
	Topic Topic     `json:"topic"` // kind of the subject
	Type  string    `json:"type"`  // such as "RunStatusChanged"
	Key   string    `json:"key"`   // ID or name of the subject

	Namespace  string `json:"namespace"`  // of the run; "" if there is none
	Job        string `json:"job"`        // of the run
	Node       NodeID `json:"node"`       // on which it happened
	Generation int    `json:"generation"` // of the run
	Was        string `json:"was"`        // previous status
	Status     string `json:"status"`     // new status
	Count      int    `json:"count"`      // number of partitions
	Partitions Ranges `json:"partitions"` // the partitions; if More is set, only the first of them
	More       bool   `json:"more"`       // Partitions is incomplete
	Reason     string `json:"reason"`     // why it happened
	// By names the token or certificate of the user who requested the change. It is empty if nobody did, and on servers that did
	// not serve the request.
	By string `json:"by"`
}
