package kube

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// transientTimeout is how long an error that usually passes is retried.
	transientTimeout = 5 * time.Minute
	// retryDelay is the longest time between two attempts to create an object.
	retryDelay = 5 * time.Second
	// quietFailures is how many attempts may fail in a row before the user learns of it.
	quietFailures = 3
)

// outageError is a request without a reply.
type outageError struct{ error }

// isTransient reports whether a request may succeed unchanged. A webhook chooses its own status code, so that decides for it too.
func isTransient(err error) bool {
	status := statusOf(err)
	if reply, ok := errors.AsType[*transport.Error](err); ok { // of a registry
		status.Code = reply.StatusCode
	}
	_, isOutage := errors.AsType[outageError](err)
	return isOutage || status.Code == http.StatusConflict && !alreadyExists(err) || status.Code == http.StatusTooManyRequests ||
		status.Code >= http.StatusInternalServerError || isQuotaUnknown(err)
}

// isQuotaUnknown reports whether the usage of a new ResourceQuota has not been counted yet. Only the message shows that.
func isQuotaUnknown(err error) bool {
	status := statusOf(err)
	return status.Code == http.StatusForbidden && strings.HasPrefix(status.Error(), "status unknown for quota")
}

func alreadyExists(err error) bool { return statusOf(err).Reason == "AlreadyExists" }

// isOverQuota reports whether a ResourceQuota has no room yet. The API has no reason for that, only this beginning of its message.
func isOverQuota(err error) bool {
	status := statusOf(err)
	return status.Code == http.StatusForbidden && strings.HasPrefix(status.Error(), "exceeded quota")
}

// isRejection reports whether the cluster does not admit an object as it is.
func isRejection(err error) bool {
	return statusOf(err).Code != 0 && !isTransient(err) && !isOverQuota(err)
}

// busyRegistry matches a status of 429 or 5xx, or a broken connection, in the error of a pull. A pod's status has only that text.
var busyRegistry = lazy.Regexp(`(?i)too ?many ?requests|(status ?code|status|response)[:= ]+(429|5\d\d)\b|: (429|5\d\d) [a-z]|` +
	`QPS exceeded|RegistryUnavailable|i/o timeout|handshake timeout|connection reset|unexpected EOF`)

// waitsForRegistry reports whether a pod's obstacle is a registry that is only busy. Kubernetes repeats the pull by itself.
func (c *client) waitsForRegistry(ctx context.Context, p podStatus) bool {
	text := p.obstacle()
	if strings.HasPrefix(text, "ImagePullBackOff") { // before 1.32, only an event has the cause
		text += strings.Join(c.listEvents(ctx, p.name(), "type=Warning"), "\n")
	}
	return busyRegistry.MatchString(text)
}

// retry repeats a request while its error is transient, or while the quota is full.
func (s *Supplier) retry(ctx context.Context, request func() error) error {
	began := time.Now()
	for failures := 0; ; failures++ {
		err := request()
		if isOverQuota(err) {
			began = time.Now()
		} else if !isTransient(err) || time.Since(began) > transientTimeout {
			return err
		}
		if failures >= quietFailures || isOverQuota(err) {
			s.sayWaiting(err.Error())
		}
		if wait.Sleep(ctx, wait.Backoff(100*time.Millisecond, retryDelay, failures)) != nil {
			return ctx.Err()
		}
	}
}
