package api

import (
	"errors"
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// unknownKey captures a key of a job that the servers have rejected.
var unknownKey = regexp.MustCompile(`(?m)^` + sheaf.MsgUnknownKey + `("\w+")$`)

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
	}
	if len(features) == 0 {
		return err
	}
	return e.Class.Errorf("the servers are of an earlier version, which does not support %s", strings.Join(features, ", ")).
		WithField(e.Field).WithHint("upgrade the servers (see docs/upgrading.md)")
}
