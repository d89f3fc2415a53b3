package api

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// unknownKey captures a key of a job that the servers have rejected.
var unknownKey = regexp.MustCompile(`(?m)^` + sheaf.MsgUnknownKey + `("\w+")$`)

// withStatedResources returns the request to repeat if servers up to 0.7.0 have rejected the record of what a job states.
func withStatedResources(body any, err error) (repeat any, ok bool) {
	e, isAPIError := errors.AsType[*sheaf.Error](err)
	isUnknown := func(key string) bool { return strings.Contains(e.Msg, sheaf.MsgUnknownKey+key) }
	if !isAPIError || !isUnknown(`"unstated"`) && !isUnknown(`"network_stated"`) {
		return nil, false
	}
	switch req := body.(type) {
	case sheaf.Job:
		return *req.Stated(), true
	case SubmitRequest:
		req.Job = *req.Job.Stated()
		return req, true
	case StandingRequest:
		req.Job = *req.Job.Stated()
		return req, true
	case PreviewRequest:
		req.Job = *req.Job.Stated()
		return req, true
	case StandingCheck:
		req.Jobs = slices.Clone(req.Jobs)
		for i, job := range req.Jobs {
			req.Jobs[i] = job.Stated()
		}
		return req, true
	}
	return nil, false
}

// explainOldServers replaces the error of a request that servers of an earlier version cannot understand. The keys of a job come
// from its Go type, so an unknown one is no error of the user.
func explainOldServers(body any, err error) error {
	e, ok := errors.AsType[*sheaf.Error](err)
	if !ok {
		return err
	}
	var features []string
	switch body.(type) {
	case sheaf.Job, SubmitRequest, StandingRequest, PreviewRequest:
		for _, match := range unknownKey.FindAllStringSubmatch(e.Msg, -1) {
			features = append(features, match[1])
		}
	case UploadRequest:
		if strings.HasPrefix(e.Msg, sheaf.MsgUnknownRoute) {
			features = []string{"uploads"}
		}
	}
	if len(features) == 0 {
		return err
	}
	return e.Class.Errorf("the servers are of an earlier version, which does not support %s", strings.Join(features, ", ")).
		WithField(e.Field).WithHint("upgrade the servers (see docs/operations.md#upgrade)")
}
