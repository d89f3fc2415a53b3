package notify

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Headers of a request, named as Standard Webhooks names them, so that its libraries can check the signature.
const (
	headerID        = "Webhook-Id"
	headerTime      = "Webhook-Timestamp"
	headerSignature = "Webhook-Signature"
)

// base64KeyPrefix is the prefix of a key in base64, with or without padding, as Standard Webhooks writes it. Other keys are used as they
// are.
const base64KeyPrefix = "whsec_"

// Message returns the payload of a notification. Its ID depends only on the event and the receiver, so that repeated deliveries have the
// same ID, whoever makes them. home is the name of this region in its federation, or "".
func Message(cluster state.Cluster, home string, n *state.Notification) sheaf.Notification {
	m := sheaf.Notification{
		ID: messageID(cluster.ID, n), Event: n.Event, Region: cluster.Region, Namespace: n.Namespace, Job: n.Job, Run: n.Run,
		Status:  n.Status,
		Message: n.Message, Params: n.Params,
		Scheduled: optionalTime(n.ScheduledMs), Started: optionalTime(n.StartedMs), Ended: optionalTime(n.EndedMs), Path: apiPath(home, n),
	}
	if n.Counts.Total > 0 {
		m.Counts = &n.Counts
	}
	return m
}

// apiPath returns the path at which any agent of the federation serves the subject of a notification.
func apiPath(home string, n *state.Notification) string {
	u, query := url.URL{Path: "/v1/job/" + string(n.Run)}, url.Values{}
	if n.Run == "" {
		u.Path = "/v1/standing/" + n.Job
	}
	if n.Run == "" || n.Namespace != sheaf.DefaultNamespace {
		query.Set("namespace", n.Namespace)
	}
	if home != "" {
		query.Set("region", home)
	}
	u.RawQuery = query.Encode()
	return u.String()
}

func optionalTime(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	t := time.UnixMilli(ms).UTC()
	return &t
}

func messageID(cluster string, n *state.Notification) string {
	h := sha256.New()
	for _, part := range []string{cluster, n.Event, n.Namespace, n.Job, n.URLSecret, string(n.Run), strconv.Itoa(int(n.Generation)),
		strconv.FormatInt(n.ScheduledMs, 10)} {
		fmt.Fprintf(h, "%d %s", len(part), part)
	}
	if n.Run == "" && n.ScheduledMs == 0 { // nothing else distinguishes two events of a trigger
		fmt.Fprintf(h, "%d %d", n.Number, n.QueuedMs)
	}
	return "ntf_" + hex.EncodeToString(h.Sum(nil)[:16])
}

// encode returns the body of a request.
func encode(m sheaf.Notification) ([]byte, error) {
	s := chatText(m)
	b, err := json.Marshal(sheaf.NotificationBody{Notification: m, Text: s, Content: s, Mentions: map[string][]string{"parse": {}}})
	if err != nil {
		return nil, fmt.Errorf("encode a notification: %w", err)
	}
	return b, nil
}

// Sign returns the signature of a request: an HMAC with SHA-256 over its ID, its time in Unix seconds and its body, joined by
// dots.
func Sign(key []byte, id string, seconds int64, body []byte) string {
	if s, ok := strings.CutPrefix(string(key), base64KeyPrefix); ok {
		if raw, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(s, "=")); err == nil {
			key = raw
		}
	}
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%d.", id, seconds)
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
