package signin

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"golang.org/x/oauth2"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	clientID     = "sheaf"
	clientSecret = "s3cret"
	deviceCode   = "device:1"
	userEmail    = "ann@example.com"
)

type object = map[string]any

// fakeProvider is a provider at which one user responds to each device code immediately.
type fakeProvider struct {
	idToken, userInfo object // claims besides the standard ones
	// reject returns the error code for a request of a device code or a token, or "" to accept it. A description may follow ": ".
	reject func(r *http.Request) string
}

// start starts the provider, and returns a configuration that grants a policy by email address.
func (f fakeProvider) start(t *testing.T) Config {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	serve := func(pattern string, reply object) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if r.Method == http.MethodPost && f.reject != nil {
				if code := f.reject(r); code != "" {
					w.WriteHeader(http.StatusBadRequest)
					code, description, _ := strings.Cut(code, ": ")
					fmt.Fprintf(w, `{"error": %q, "error_description": %q}`, code, description)
					return
				}
			}
			_ = json.NewEncoder(w).Encode(reply)
		})
	}
	idToken := object{"iss": server.URL, "aud": clientID, "sub": "ann", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(idToken, f.idToken)
	payload, err := json.Marshal(idToken)
	if err != nil {
		t.Fatal(err)
	}
	userInfo := object{"sub": "ann"}
	maps.Copy(userInfo, f.userInfo)

	serve("GET /.well-known/openid-configuration", object{
		"issuer":                                server.URL,
		"jwks_uri":                              server.URL + "/keys",
		"device_authorization_endpoint":         server.URL + "/device",
		"token_endpoint":                        server.URL + "/token",
		"userinfo_endpoint":                     server.URL + "/userinfo",
		"id_token_signing_alg_values_supported": []string{oidc.ES256},
	})
	public := oidctest.PublicKey{PublicKey: key.Public(), KeyID: "k", Algorithm: oidc.ES256}
	mux.Handle("GET /keys", &oidctest.Server{PublicKeys: []oidctest.PublicKey{public}})
	serve("POST /device", object{"device_code": deviceCode, "user_code": "ABCD", "verification_uri": server.URL, "expires_in": 600})
	serve("POST /token", object{"access_token": "access", "id_token": oidctest.SignIDToken(key, "k", oidc.ES256, string(payload))})
	serve("GET /userinfo", userInfo)
	return Config{Name: "company", Issuer: server.URL, ClientID: clientID, ClientSecret: clientSecret,
		Rules: []Rule{{Claims: map[string]string{"email": "*@example.com"}, Policies: []string{"lab"}}}}
}

// signIn requests a device code, and polls it as another server would.
func signIn(t *testing.T, conf Config) (Identity, error) {
	code, err := New(conf).StartDevice(t.Context())
	if err != nil {
		return Identity{}, err
	}
	return New(conf).PollDevice(t.Context(), code.DeviceCode)
}

// TestEmailVerifiedInUserInfo: an unverified address got the policies of a rule if only the user info marked it, as Okta's does.
func TestEmailVerifiedInUserInfo(t *testing.T) {
	for name, tc := range map[string]struct {
		userInfo        object
		wantPolicies    []string
		wantUnconfirmed bool
	}{
		"not verified":             {object{"email": userEmail, "email_verified": false}, nil, false},
		"another address verified": {object{"email": "ann@example.org", "email_verified": true}, nil, false},
		"verified":                 {object{"email": userEmail, "email_verified": true}, []string{"lab"}, false},
		"no such claim":            {object{"email": userEmail}, []string{"lab"}, true},
	} {
		got, err := signIn(t, fakeProvider{idToken: object{"email": userEmail}, userInfo: tc.userInfo}.start(t))
		if !slices.Equal(got.Policies, tc.wantPolicies) || got.UnconfirmedEmail != tc.wantUnconfirmed {
			t.Errorf("%s: got %+v, want policies %v and UnconfirmedEmail %t", name, got, tc.wantPolicies, tc.wantUnconfirmed)
		}
		if tc.wantPolicies == nil && sheaf.ClassOf(err) != sheaf.Denied {
			t.Errorf("%s: got error %v, want a denial", name, err)
		}
		if tc.wantPolicies != nil && err != nil {
			t.Errorf("%s: got error %v, want none", name, err)
		}
	}
}

// TestClientID: Okta rejected each sign-in, because the client was named in both the header and the body. Others need it in the body.
func TestClientID(t *testing.T) {
	for name, tc := range map[string]struct{ secret, bodyID string }{
		"only in the header": {clientSecret, ""},
		"also in the body":   {clientSecret, clientID},
		"without a secret":   {"", clientID},
	} {
		conf := fakeProvider{idToken: object{"email": userEmail}, reject: func(r *http.Request) string {
			if _, secret, _ := r.BasicAuth(); secret != tc.secret {
				return "invalid_client"
			}
			if r.PostFormValue("client_id") != tc.bodyID {
				return "invalid_request"
			}
			return ""
		}}.start(t)
		conf.ClientSecret = tc.secret
		if _, err := signIn(t, conf); err != nil {
			t.Errorf("%s: got %v, want no error", name, err)
		}
	}
}

// TestRequiredPKCE: a provider that requires PKCE, as Keycloak can, issued no device code.
func TestRequiredPKCE(t *testing.T) {
	var challenge string
	provider := fakeProvider{idToken: object{"email": userEmail}, reject: func(r *http.Request) string {
		if r.URL.Path == "/device" {
			challenge = r.PostFormValue("code_challenge")
			if challenge == "" || r.PostFormValue("code_challenge_method") != "S256" {
				return "invalid_request"
			}
			return ""
		}
		if r.PostFormValue("device_code") != deviceCode || oauth2.S256ChallengeFromVerifier(r.PostFormValue("code_verifier")) != challenge {
			return "invalid_grant"
		}
		return ""
	}}
	if _, err := signIn(t, provider.start(t)); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}

// TestDeclinedSignIn: a user who declined at Entra was told that an administrator must check the configuration.
func TestDeclinedSignIn(t *testing.T) {
	for _, code := range []string{"access_denied", "authorization_declined"} {
		provider := fakeProvider{reject: func(r *http.Request) string {
			if r.URL.Path == "/token" {
				return code
			}
			return ""
		}}
		if _, err := signIn(t, provider.start(t)); sheaf.ClassOf(err) != sheaf.Denied {
			t.Errorf("%s: got %v, want a denial", code, err)
		}
	}
}

// TestBlockedSignIn: Entra's policy against device codes was reported as an expired code.
func TestBlockedSignIn(t *testing.T) {
	for rejection, want := range map[string]string{
		"invalid_grant: AADSTS53003: blocked": `"invalid_grant: AADSTS53003: blocked"`,
		"access_denied: not assigned":         `"not assigned"`,
		"invalid_grant":                       "has expired or was used",
		"expired_token: AADSTS70019":          "has expired or was used",
	} {
		provider := fakeProvider{reject: func(r *http.Request) string {
			if r.URL.Path == "/token" {
				return rejection
			}
			return ""
		}}
		if _, err := signIn(t, provider.start(t)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", rejection, err, want)
		}
	}
}
