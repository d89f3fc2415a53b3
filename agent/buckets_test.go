package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestCredentialSources(t *testing.T) {
	dir := t.TempDir()
	for name, data := range map[string]string{"secret": "s\n", "empty": "",
		"file": "[p]\naws_access_key_id = of-p\naws_secret_access_key = s\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		S3Config
		want string // the access key, or part of the error
	}{
		{S3Config{AccessKey: "k", SecretKeyFile: dir + "/secret"}, "k"},
		{S3Config{CredentialsFile: dir + "/file", Profile: "p"}, "of-p"},
		{S3Config{Anonymous: true}, ""},
		{S3Config{}, "0 credential sources"},
		{S3Config{Anonymous: true, Credentials: []string{"environment"}}, "2 credential sources"},
		{S3Config{AccessKey: "k"}, "belong together"},
		{S3Config{AccessKey: "k", SecretKeyFile: dir + "/empty"}, "is empty"},
		{S3Config{CredentialsFile: dir + "/file", Profile: "q"}, `"q"`},
		{S3Config{CredentialsFile: dir + "/missing"}, "no such file"},
		{S3Config{Credentials: []string{"environment", "cloud"}}, "instance_role"},
		{S3Config{Anonymous: true, RequesterPays: true}, "needs credentials"},
		{S3Config{Writable: true, ServerSideEncryption: "kms"}, "aws:kms"},
		{S3Config{Writable: true, ServerSideEncryption: "AES256", KMSKeyID: "k"}, "kms_key_id needs"},
		{S3Config{ServerSideEncryption: "AES256"}, "writable = true"},
		{S3Config{Endpoint: "https://storage.googleapis.com", RequesterPays: true}, "ignores requester_pays"},
	} {
		c.Pattern = "*"
		b, err := c.Bucket()
		if stageCtx, ok := errors.AsType[*sheaf.Error](err); ok {
			if stageCtx.Class != sheaf.Invalid || !strings.Contains(err.Error()+stageCtx.Hint, c.want) {
				t.Errorf("%+v: got %v (%s), want an invalid error with %q", c.S3Config, err, stageCtx.Hint, c.want)
			}
			continue
		}
		if v, verr := b.Credentials.GetWithContext(nil); err != nil || verr != nil || v.AccessKeyID != c.want {
			t.Errorf("%+v: got %q, %v, %v, want access key %q", c.S3Config, v.AccessKeyID, err, verr, c.want)
		}
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "of-environment")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s")
	b, err := S3Config{Pattern: "*", Credentials: []string{"environment"}}.Bucket()
	if err != nil {
		t.Fatal(err)
	}
	if v, err := b.Credentials.GetWithContext(nil); err != nil || v.AccessKeyID != "of-environment" {
		t.Errorf("environment: got %q, %v, want of-environment", v.AccessKeyID, err)
	}
}
