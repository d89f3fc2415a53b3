package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// WrapError converts the error of a request to one with a class and a remedy. permission is the S3 action that the request
// needs.
func (c *Client) WrapError(field, step, permission string, err error) *sheaf.Error {
	e := sheaf.Unavailable.New(step).WithCause(err).WithField(field).WithHint("check the endpoint, and that the service runs")
	switch r := minio.ToErrorResponse(err); {
	case r.Code == minio.NoSuchBucket:
		e.Class, e.Hint = sheaf.NotFound, "check the name of the bucket, and region and endpoint in the client's configuration"
	case isUnknownKey(r):
		e.Class, e.Hint = sheaf.Denied, "the service does not know the access key: check it in the client's s3 block"
	case r.Code == minio.NoSuchKey || r.StatusCode == http.StatusNotFound && r.Code != minio.NoSuchUpload:
		e.Class, e.Hint = sheaf.NotFound, "check the key"
	case r.Code == minio.InvalidObjectState:
		e.Msg += ": the object is archived and must be restored first" // a partition's failure shows no hint
		e.Class, e.Hint = sheaf.Invalid, "restore it, for example with aws s3api restore-object, and run the job again"
	case r.Code == minio.RequestTimeTooSkewed:
		e.Class, e.Hint = sheaf.Denied, "the client's clock is wrong: synchronize it, for example with NTP"
	case isWrongRegion(r):
		e.Class, e.Hint = sheaf.Invalid, "set region in the client's s3 block to the bucket's region, or leave it out"
		if r.Region != "" {
			e.Hint = fmt.Sprintf("set region = %q in the client's s3 block", r.Region)
		}
	case r.Code == minio.SignatureDoesNotMatch:
		e.Class, e.Hint = sheaf.Denied, "the secret key does not belong to the access key: check both in the client's s3 block"
	case isExpired(r):
		e.Class, e.Hint = sheaf.Denied, "the credentials in the client's s3 block have expired: renew them"
	case r.Code == minio.AccessDenied || r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusUnauthorized:
		if match := missingPermission.FindStringSubmatch(r.Message); match != nil {
			permission = match[1]
		}
		e.Class, e.Hint = sheaf.Denied, c.deniedHint(permission)
	}
	r := minio.ToErrorResponse(err)
	areKeysRejected := isUnknownKey(r) || r.Code == minio.SignatureDoesNotMatch || isExpired(r) || r.StatusCode == http.StatusUnauthorized
	switch {
	case c.config.IsGoogle:
		e.Hint = cmp.Or(googleHint(r, e.Class), e.Hint)
	case c.config.user:
		e.Hint = cmp.Or(c.userHint(err), e.Hint)
	}
	if c.config.IsInPod {
		c.addPodHint(e, r)
	}
	if areKeysRejected {
		return e.WithCause(rejectedKeys{err})
	}
	return e
}

// addPodHint explains an error that a pod gets without the user's own settings. It goes into the message, because a partition's failure
// shows no hint.
func (c *Client) addPodHint(e *sheaf.Error, r minio.ErrorResponse) {
	const where = "with -pod, or with pod in a pool"
	switch {
	case c.config.IsGoogle && (e.Class == sheaf.Denied || r.StatusCode == 0):
		e.Hint = "pods do not get your login: for Workload Identity, set SHEAF_INSTANCE_ROLE=1 and a service account " + where
	case e.Class == sheaf.Denied, r.Code == minio.NoSuchBucket, r.StatusCode == 0 && c.config.Endpoint == "":
		e.Hint = "pods do not get your credentials or AWS_ENDPOINT_URL: set them " + where
	default:
		return
	}
	e.Msg, e.Hint = e.Msg+" ("+e.Hint+")", ""
}

// rejectedKeys marks an error as [source.ErrCredentials].
type rejectedKeys struct{ error }

func (e rejectedKeys) Unwrap() []error { return []error{e.error, source.ErrCredentials} }

// googleHint returns the remedy for an error of gs://, or "" if it needs no other.
func googleHint(r minio.ErrorResponse, class sheaf.Class) string {
	switch {
	case r.Code == minio.NoSuchBucket:
		return "check the name of the bucket"
	case class != sheaf.Denied:
		return ""
	case r.StatusCode == http.StatusForbidden:
		return "use an account with the role Storage Object User, or Storage Object Viewer to read: " + googleLogin
	}
	return googleLogin
}

// userHint returns the remedy for an error in terms of the user's own settings, or "" if it needs no other.
func (c *Client) userHint(err error) string {
	const where = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or your profile"
	_, isUntrusted := errors.AsType[x509.UnknownAuthorityError](err)
	switch r := minio.ToErrorResponse(err); {
	case r.Code == minio.NoSuchBucket:
		return "check the name of the bucket, and that it exists at " + c.EndpointURL().String()
	case isWrongRegion(r):
		return "set AWS_REGION to " + cmp.Or(r.Region, "the bucket's region")
	case isUnknownKey(r):
		return c.EndpointURL().String() + " does not know the access key: check " + where
	case r.Code == minio.SignatureDoesNotMatch:
		return "the secret key does not belong to the access key: check " + where
	case isExpired(r):
		return "your credentials have expired: renew them"
	case isUntrusted:
		return "name the CA of the service with AWS_CA_BUNDLE"
	}
	return ""
}

// deniedHint returns the remedy for a request that was denied and needs a permission. S3 responds in the same way if a
// header is missing.
func (c *Client) deniedHint(permission string) string {
	if c.express && !strings.HasPrefix(permission, "kms:") {
		permission = "s3express:CreateSession" // it covers all permissions on objects
	}
	hint := "grant " + permission + " to the credentials in the client's s3 block"
	switch {
	case c.config.user:
		return "choose credentials with " + permission + " by AWS_PROFILE, or set SHEAF_INSTANCE_ROLE=1 for the role of this machine"
	case c.config.Anonymous:
		return "replace anonymous in the client's s3 block with credentials that have " + permission
	case c.google || !strings.HasPrefix(permission, "s3:"):
		return hint
	case permission == "s3:PutObject" && c.config.Encryption == "":
		hint += "; if the bucket's policy requires encryption, set server_side_encryption there"
	case permission == "s3:PutObject":
		hint += "; compare server_side_encryption and kms_key_id there with the bucket's policy"
	}
	if !c.config.RequesterPays {
		hint += "; for a Requester Pays bucket, set requester_pays = true there"
	}
	return hint
}

// missingPermission finds the missing permission in error messages of Amazon and Google.
var missingPermission = lazy.Regexp(`(?:not authorized to perform:|does not have) ([a-z0-9-]+[:.][A-Za-z.]+)`)

// isWrongRegion reports whether the bucket is in another region.
func isWrongRegion(r minio.ErrorResponse) bool {
	switch r.Code {
	case minio.AuthorizationHeaderMalformed, minio.InvalidRegion, "PermanentRedirect", "TemporaryRedirect",
		"IllegalLocationConstraintException":
		return true
	}
	return r.StatusCode == http.StatusMovedPermanently || r.StatusCode == http.StatusTemporaryRedirect
}

// isUnknownKey reports whether the service does not know the access key. Versity's gateway responds with 404 in that case.
func isUnknownKey(r minio.ErrorResponse) bool {
	return r.Code == minio.InvalidAccessKeyID || r.Code == "XAdminUserNotFound"
}

// isExpired reports whether the credentials have expired. S3 responds with 400 in that case.
func isExpired(r minio.ErrorResponse) bool {
	switch r.Code {
	case "ExpiredToken", "ExpiredTokenException", "InvalidToken", "TokenRefreshRequired":
		return true
	}
	return false
}

// statObject stats an object. The response to a HEAD request has no body and so no reason for a rejection; statObject therefore
// repeats a rejected request as a GET of the first byte.
func (s *bucketSource) statObject(ctx context.Context, key, version string) (minio.ObjectInfo, error) {
	info, err := s.client.StatObject(ctx, s.bucket, key, s.options(version))
	status := minio.ToErrorResponse(err).StatusCode
	if err == nil || status < 300 || status == http.StatusNotFound || status == http.StatusMethodNotAllowed || status >= 500 {
		return info, err
	}
	opts := s.options(version)
	if opts.SetRange(0, 0) != nil {
		return info, err
	}
	body, _, _, getErr := minio.Core{Client: s.client.Client}.GetObject(ctx, s.bucket, key, opts)
	if getErr == nil {
		_ = body.Close()
		return info, err
	}
	if response := (minio.ErrorResponse{}); errors.As(getErr, &response) {
		return info, getErr
	}
	return info, err
}
