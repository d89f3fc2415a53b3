package s3

import (
	"context"
	"crypto/sha1"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// mockAWS mocks the AWS services that provide credentials: STS, SSO with its OIDC service, and the metadata services
// of machines and containers. Each access key names its origin.
type mockAWS struct {
	*httptest.Server
	metadataRequests atomic.Int32
}

func (s *mockAWS) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const roles = "/latest/meta-data/iam/security-credentials/"
	until := time.Now().Add(time.Hour).UTC()
	role := func(action, key string) {
		_, _ = fmt.Fprintf(w, `<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>t</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
			action, key, until.Format(time.RFC3339))
	}
	metadata := func(key string) {
		_, _ = fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Token":"t","Expiration":%q}`,
			key, until.Format(time.RFC3339))
	}
	if strings.HasPrefix(r.URL.Path, "/latest/") || r.URL.Path == "/container" {
		s.metadataRequests.Add(1)
	}
	_, signer, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	signer, _, _ = strings.Cut(signer, "/")
	arn, granted := strings.CutPrefix(r.PostFormValue("RoleArn"), "arn:")
	switch session := r.Header.Get("X-aws-ec2-metadata-token") == "session"; {
	case granted && r.PostFormValue("WebIdentityToken") == "identity":
		role("AssumeRoleWithWebIdentity", arn+"-by-token")
	case granted && signer != "":
		role("AssumeRole", arn+"-by-"+signer)
	case r.URL.Path == "/token":
		if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), `"refreshToken":"valid"`) {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"error":"invalid_grant"}`)
			return
		}
		_, _ = io.WriteString(w, `{"accessToken":"refreshed","expiresIn":3600,"refreshToken":"valid"}`)
	case r.URL.Path == "/federation/credentials" && r.Header.Get("X-Amz-Sso_bearer_token") == "refreshed":
		_, _ = fmt.Fprintf(w, `{"roleCredentials":{"accessKeyId":"sso","secretAccessKey":"s","sessionToken":"t","expiration":%d}}`,
			until.UnixMilli())
	case r.Method == http.MethodPut && r.URL.Path == "/latest/api/token":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
		_, _ = io.WriteString(w, "session")
	case session && r.URL.Path == roles:
		_, _ = io.WriteString(w, "worker")
	case session && r.URL.Path == roles+"worker":
		metadata("machine")
	case r.URL.Path == "/container" && r.Header.Get("Authorization") == "identity":
		metadata("container")
	default:
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, `<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>`)
	}
}

// isolate gives the test an empty home directory, and an environment in which every AWS service is the mock.
func isolate(t *testing.T) (home string, mock *mockAWS) {
	t.Helper()
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "") // restores it at the end
			if err := os.Unsetenv(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	home, mock = t.TempDir(), new(mockAWS)
	mock.Server = httptest.NewServer(mock)
	t.Cleanup(mock.Close)
	t.Setenv("HOME", home)
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", mock.URL)
	for _, service := range []string{"STS", "SSO", "SSO_OIDC", "SIGNIN"} {
		t.Setenv("AWS_ENDPOINT_URL_"+service, mock.URL)
	}
	if err := os.MkdirAll(filepath.Join(home, ".aws", "sso", "cache"), 0o700); err != nil {
		t.Fatal(err)
	}
	return home, mock
}

// TestCredentialProviders: a profile with a role was skipped, and requests were signed by the next provider's identity. A provider has its
// own identity, or is not configured, or is an error.
func TestCredentialProviders(t *testing.T) {
	const (
		keys = "aws_access_key_id = keys\naws_secret_access_key = s\n"
		base = "[profile base]\n" + keys
		sso  = "[default]\nsso_session = work\nsso_account_id = 1\nsso_role_name = r\n" +
			"[sso-session work]\nsso_region = eu-west-1\nsso_start_url = u\n"
		envKeys  = "AWS_ACCESS_KEY_ID=environment AWS_SECRET_ACCESS_KEY=s "
		token    = "AWS_WEB_IDENTITY_TOKEN_FILE=~/token "
		pod      = "AWS_CONTAINER_CREDENTIALS_FULL_URI=MOCK/container AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=~/token "
		fallback = "profile environment"
		all      = "environment profile web_identity instance_role"
	)
	for name, c := range map[string]struct {
		places, env, config, credentials string
		refresh                          string // the refresh token of the SSO session, which has expired
		want, wantErr                    string
	}{
		"nowhere": {
			places: "environment profile web_identity", env: pod, wantErr: `not set; profile: there is no profile "default"`,
		},
		"machine":   {places: all, want: "machine"},
		"container": {places: all, env: pod, want: "container"},
		"web identity": {
			places: all, env: token + "AWS_ROLE_ARN=arn:web", config: "[default]\nregion = eu-west-1", want: "web-by-token",
		},
		"a pod's role": {
			places: "instance_role", env: envKeys + token + "AWS_ROLE_ARN=arn:web AWS_PROFILE=none", want: "web-by-token",
		},
		"environment first": {places: all, env: envKeys, credentials: "[default]\n" + keys, want: "environment"},
		"profile first":     {places: fallback, env: envKeys, credentials: "[default]\n" + keys, want: "keys"},
		"byte order mark": {
			places: fallback, env: envKeys, config: "[default]", credentials: "\ufeff[default]\n" + keys, want: "keys",
		},
		"only a region": {places: fallback, env: envKeys + pod, config: "[default]\nregion = eu-west-1", want: "environment"},
		"AWS_PROFILE":   {places: fallback, env: envKeys + "AWS_PROFILE=base", config: base, want: "keys"},
		"role": {
			places: fallback, env: envKeys, config: base + "[default]\nrole_arn = arn:a\nsource_profile = base", want: "a-by-keys",
		},
		"defaults_mode auto": {
			places: fallback, env: "AWS_DEFAULTS_MODE=auto", config: base + "[default]\nrole_arn = arn:a\nsource_profile = base",
			want: "a-by-keys",
		},
		"role by environment": {
			places: fallback, env: envKeys, config: "[default]\nrole_arn = arn:a\ncredential_source = Environment",
			want: "a-by-environment",
		},
		"role by machine": {
			places: all, config: "[default]\nrole_arn = arn:a\ncredential_source = Ec2InstanceMetadata", want: "a-by-machine",
		},
		"role by token": {
			places: fallback, config: "[default]\nrole_arn = arn:a\nweb_identity_token_file = ~/token", want: "a-by-token",
		},
		"SSO":               {places: fallback, env: envKeys, config: sso, refresh: "valid", want: "sso"},
		"process":           {places: fallback, config: "[default]\ncredential_process = ~/helper", want: "process"},
		"process in quotes": {places: fallback, config: "[default]\ncredential_process = \"~/a helper\"", want: "process"},
		"process with arguments": {places: fallback, config: "[default]\ncredential_process = \"~/a helper\" \"-a b\"",
			want: "process-a b"},
		"process without shell": {
			places: fallback, env: "PATH=~", config: "[default]\ncredential_process = ~/helper -a", want: "process-a",
		},
		"role by process": {
			places: fallback, config: "[profile p]\ncredential_process = ~/helper\n[default]\nrole_arn = arn:a\nsource_profile = p",
			want: "a-by-process",
		},

		"half a pair of variables": {places: all, env: "AWS_SECRET_ACCESS_KEY=s", wantErr: "must both be set"},
		"half a pair of keys":      {places: all, credentials: "[default]\naws_access_key_id = k", wantErr: "partial credentials"},
		"half a pair in config":    {places: all, config: "[default]\naws_secret_access_key = s", wantErr: "partial credentials"},
		"unknown profile":          {places: fallback, env: envKeys + "AWS_PROFILE=typo", config: base, wantErr: `no profile "typo"`},
		"unreadable file":          {places: fallback, env: envKeys + "AWS_CONFIG_FILE=~", wantErr: "is a directory"},
		"unknown source": {
			places: fallback, env: envKeys, config: "[default]\nrole_arn = arn:a\nsource_profile = typo", wantErr: "typo",
		},
		"no source": {places: all, config: "[default]\nrole_arn = arn:a", wantErr: "neither source_profile"},
		"denied role": {
			places: all, config: base + "[default]\nrole_arn = other\nsource_profile = base", wantErr: "AccessDenied",
		},
		"denied token":      {places: all, env: token + "AWS_ROLE_ARN=other", wantErr: "web_identity"},
		"missing token":     {places: all, env: "AWS_WEB_IDENTITY_TOKEN_FILE=~/none AWS_ROLE_ARN=arn:a", wantErr: "no such file"},
		"ended SSO session": {places: fallback, env: envKeys, config: sso, refresh: "revoked", wantErr: "SSO token"},
		"failing process": {
			places: fallback, env: envKeys, config: "[default]\ncredential_process = false", wantErr: "exit status 1",
		},
		"garbled process": {
			places: fallback, env: envKeys, config: "[default]\ncredential_process = echo top-secret", wantErr: "did not print JSON",
		},
		"machine without opt-in": {
			places: fallback, config: "[default]\nrole_arn = arn:a\ncredential_source = Ec2InstanceMetadata", wantErr: InstanceRole,
		},
		"container without opt-in": {
			places: fallback, env: pod, config: "[default]\nrole_arn = arn:a\ncredential_source = EcsContainer", wantErr: InstanceRole,
		},
	} {
		t.Run(name, func(t *testing.T) {
			home, mock := isolate(t)
			expand := strings.NewReplacer("~", home, "MOCK", mock.URL).Replace
			for _, variable := range strings.Fields(c.env) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, expand(value))
			}
			helper := "#!/bin/sh\n" + `echo "{\"Version\":1,\"AccessKeyId\":\"process$1\",\"SecretAccessKey\":\"s\"}"`
			for path, data := range map[string]string{
				".aws/config": expand(c.config), ".aws/credentials": c.credentials,
				"token": "identity", "helper": helper, "a helper": helper,
				fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("work"))): fmt.Sprintf(
					`{"accessToken":"old","expiresAt":"2020-01-01T00:00:00Z","refreshToken":%q,"clientId":"i","clientSecret":"s"}`,
					c.refresh),
			} {
				if err := os.WriteFile(filepath.Join(home, path), []byte(data), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			providers := strings.Fields(c.places)
			found := &credentialChain{providers: providers, profile: sharedProfile("")}
			found.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if address != mock.Listener.Addr().String() {
					t.Errorf("got a connection to %s, want only the mock", address)
					return nil, net.ErrClosed
				}
				return new(net.Dialer).DialContext(ctx, network, address)
			}
			got, err := found.newCredentials().GetWithContext(nil)
			denied := sheaf.ClassOf(err) == sheaf.Denied && strings.Contains(fmt.Sprint(err), c.wantErr)
			if got.AccessKeyID != c.want || c.wantErr != "" && !denied {
				t.Errorf("got key %q and error %v, want key %q and error %q", got.AccessKeyID, err, c.want, c.wantErr)
			}
			if strings.Contains(fmt.Sprint(err), "top-secret") {
				t.Errorf("got %v, want no output of the process", err)
			}
			temporary := strings.Contains(c.want, "-by-") || c.want == "sso" || c.want == "machine"
			if temporary && got.Expiration.IsZero() {
				t.Error("got no expiration, want one, so that the credentials are renewed")
			}
			if n := mock.metadataRequests.Load(); n > 0 && !slices.Contains(providers, InstanceRole) {
				t.Errorf("got %d requests for metadata, want none without %s", n, InstanceRole)
			}
		})
	}
}

// TestCredentialsFileFormats: credentials_file takes a file in either of the formats of AWS's tools.
func TestCredentialsFileFormats(t *testing.T) {
	home, _ := isolate(t)
	for name, data := range map[string]string{
		"credentials": "[p]\naws_access_key_id = k\naws_secret_access_key = s\n",
		"config":      "[profile p]\naws_access_key_id=k\naws_secret_access_key=s\n",
		"Windows":     "[p]\r\naws_access_key_id = k ; the new one\r\naws_secret_access_key = s\r\n",
		"with a BOM":  "\ufeff[p]\naws_access_key_id = k\naws_secret_access_key = s\n",
		"indented":    "[p]\n  aws_access_key_id = k\n  aws_secret_access_key = s\n",
		"quoted":      "[p]\naws_access_key_id = \"k\"\naws_secret_access_key = \"s\"\n",
	} {
		got, err := credentialsFile(writeFile(t, filepath.Join(home, name), data), "p", false).GetWithContext(nil)
		if err != nil || got.AccessKeyID != "k" || got.SecretAccessKey != "s" {
			t.Errorf("%s: got %q and %q (%v), want k and s", name, got.AccessKeyID, got.SecretAccessKey, err)
		}
	}
}
