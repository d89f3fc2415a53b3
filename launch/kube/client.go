package kube

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/retryafter"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// callTimeout bounds a call that sends little. A load balancer may drop its connection silently.
	callTimeout = 30 * time.Second
	// maxReply is far above the list of a pool's pods.
	maxReply = 256 << 20
	// groupLabel marks the objects that one list returns.
	groupLabel = "sheaf-group"
)

// client reaches one namespace of an API server. It makes each request once. A resource is named as in its URL, such as "pods".
type client struct {
	http              *http.Client
	server, namespace string
	proxy             *proxy // nil with a service account

	notBefore atomic.Pointer[time.Time] // of the next call, by the last Retry-After
}

// statusError is a reply other than a success.
type statusError struct {
	Kind, Reason, Message string // Kind is "Status" if the reply is from Kubernetes
	Code                  int
	Details               struct{ Name, Kind string }
}

// Error leaves out the name of the object, which is random, so that equal refusals have equal texts.
func (e *statusError) Error() string {
	return strings.TrimPrefix(e.Message, fmt.Sprintf("%s %q is forbidden: ", e.Details.Kind, e.Details.Name))
}

func readStatus(resp *http.Response, body []byte) *statusError {
	e := &statusError{}
	if json.Unmarshal(body, e) != nil || e.Message == "" { // a proxy has responded
		e = &statusError{Message: cmp.Or(fmt.Sprintf("%.1000s", bytes.TrimSpace(body)), resp.Status)}
	}
	e.Code = resp.StatusCode
	return e
}

// statusOf returns the reply in an error, or an empty one.
func statusOf(err error) statusError {
	if e, ok := errors.AsType[*statusError](err); ok {
		return *e
	}
	return statusError{}
}

func (c *client) url(resource string, query url.Values) string {
	group := "api/v1"
	if strings.HasPrefix(resource, "jobs") {
		group = "apis/batch/v1"
	}
	return fmt.Sprintf("%s/%s/namespaces/%s/%s?%s", c.server, group, url.PathEscape(c.namespace), resource, query.Encode())
}

// call is send with a timeout. It first waits as long as the server has requested: API Priority and Fairness limits a user, not a request.
func (c *client) call(ctx context.Context, method, resource string, query url.Values, body, reply any) error {
	if notBefore := c.notBefore.Load(); notBefore != nil {
		if err := wait.Sleep(ctx, time.Until(*notBefore)); err != nil {
			return err
		}
	}
	bounded, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := c.send(bounded, method, c.url(resource, query), body, reply)
	if err != nil && ctx.Err() == nil && bounded.Err() != nil {
		return outageError{errors.New("the API server has not responded in " + callTimeout.String())}
	}
	return err
}

// send sends a request. body and reply may be nil.
func (c *client) send(ctx context.Context, method, address string, body, reply any) error {
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, address, &encoded)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return cmp.Or[error](ctx.Err(), outageError{errors.Unwrap(err)})
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	switch {
	case err != nil:
		return cmp.Or[error](ctx.Err(), outageError{err})
	case resp.StatusCode >= http.StatusMultipleChoices:
		if delay, ok := retryafter.Parse(resp.Header, time.Now()); ok {
			c.notBefore.Store(new(time.Now().Add(min(delay, transientTimeout))))
		}
		return readStatus(resp, data)
	case reply == nil:
		return nil
	}
	return json.Unmarshal(data, reply)
}

func resourceOf(x object) string { return strings.ToLower(fmt.Sprint(x["kind"])) + "s" }

func nameOf(x object) string { return fmt.Sprint(x["metadata"].(object)["name"]) }

// create stores the object in admitted as the server has changed it, unless that is nil.
func (c *client) create(ctx context.Context, x object, admitted any) error {
	return c.call(ctx, http.MethodPost, resourceOf(x), url.Values{"fieldValidation": {"Strict"}}, x, admitted)
}

// dryRun is create without its effect.
func (c *client) dryRun(ctx context.Context, x object, admitted any) error {
	return c.call(ctx, http.MethodPost, resourceOf(x), url.Values{"fieldValidation": {"Strict"}, "dryRun": {"All"}}, x, admitted)
}

func (c *client) get(ctx context.Context, resource, name string, reply any) error {
	return c.call(ctx, http.MethodGet, resource+"/"+name, nil, nil, reply)
}

// remove does not wait, and ignores objects that are gone.
func (c *client) remove(ctx context.Context, resource string, names ...string) error {
	for _, name := range names {
		err := c.call(ctx, http.MethodDelete, resource+"/"+name, url.Values{"propagationPolicy": {"Background"}}, nil, nil)
		if err != nil && statusOf(err).Code != http.StatusNotFound {
			return err
		}
	}
	return nil
}

// killPods deletes the pods of a group, and gives them only a second to exit.
func (c *client) killPods(ctx context.Context, group string) error {
	query := url.Values{"labelSelector": {groupLabel + "=" + group}, "gracePeriodSeconds": {"1"}}
	return c.call(ctx, http.MethodDelete, "pods", query, nil, nil)
}

func (c *client) listPods(ctx context.Context, group string) ([]podStatus, error) {
	var reply struct{ Items []podStatus }
	err := c.call(ctx, http.MethodGet, "pods", url.Values{"labelSelector": {groupLabel + "=" + group}}, nil, &reply)
	return reply.Items, err
}

// listEvents returns the messages about an object, oldest first, or none if they cannot be read.
func (c *client) listEvents(ctx context.Context, name string, selectors ...string) (messages []string) {
	var reply struct{ Items []reason }
	fields := strings.Join(append(selectors, "involvedObject.name="+name), ",")
	_ = c.call(ctx, http.MethodGet, "events", url.Values{"fieldSelector": {fields}}, nil, &reply) // see above
	for _, event := range reply.Items {
		messages = append(messages, refusedPod.ReplaceAllString(strings.TrimSpace(event.Message), ""))
	}
	return messages
}

// lastWarning returns the last warning about an object, or "". A missing volume, a Job's refused pod and an eviction show only there.
func (c *client) lastWarning(ctx context.Context, name string, selectors ...string) string {
	if warnings := c.listEvents(ctx, name, append(selectors, "type=Warning")...); len(warnings) > 0 {
		return warnings[len(warnings)-1]
	}
	return ""
}

// refusedPod is how a Job's event about a refused pod begins. The pod has a new name each time.
var refusedPod = lazy.Regexp(`^Error creating: (pods "[^"]*" is forbidden: )?`)
