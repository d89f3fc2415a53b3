package api

import (
	"context"
	"net/http"

	"github.com/sheaf-run/agent/sheaf"
)

// SignInProvider is an OpenID Connect provider that the servers trust.
type SignInProvider struct {
	Name   string `json:"name"`   // in the servers' configuration
	Device bool   `json:"device"` // people can sign in by device code
	JWT    bool   `json:"jwt"`    // programs can sign in with a JWT of the provider
}

// DeviceRequest starts a sign-in by device code.
type DeviceRequest struct {
	Provider string `json:"provider,omitempty"` // may be omitted if only one has device codes
}

// DeviceCode is a sign-in that waits for the user's approval at the provider.
type DeviceCode struct {
	Provider   string         `json:"provider"`    // its name
	DeviceCode string         `json:"device_code"` // a secret, for the requests that poll
	UserCode   string         `json:"user_code"`   // the user enters or confirms it at the URL
	URL        string         `json:"url"`         // of the provider's page
	Interval   sheaf.Duration `json:"interval"`    // minimum delay between polls
	ExpiresIn  sheaf.Duration `json:"expires_in"`  // lifetime of the codes
}

// LoginRequest exchanges either a device code or a JWT for a token.
type LoginRequest struct {
	Provider   string `json:"provider,omitempty"`    // may be omitted if only one supports the method
	DeviceCode string `json:"device_code,omitempty"` // of a sign-in that was started
	JWT        string `json:"jwt,omitempty"`         // that the provider has issued
}

// LoginReply has the token of a sign-in. Without one, the user has not approved the device code yet.
type LoginReply struct {
	Token    *NewToken `json:"token,omitempty"`
	SlowDown bool      `json:"slow_down,omitempty"` // add 5 seconds to the interval
}

// SignInProviders lists the providers. Like the other requests of a sign-in, it needs no token.
func (c *Client) SignInProviders(ctx context.Context) ([]SignInProvider, error) {
	return get[[]SignInProvider](ctx, c, "/v1/acl/providers")
}

// StartLogin starts a sign-in by device code. Poll [Client.Login] until it returns a token.
func (c *Client) StartLogin(ctx context.Context, provider string) (DeviceCode, error) {
	return call[DeviceCode](ctx, c, http.MethodPost, "/v1/acl/login/device", nil, DeviceRequest{provider})
}

// Login exchanges a device code or a JWT for a token that expires.
func (c *Client) Login(ctx context.Context, req LoginRequest) (LoginReply, error) {
	return call[LoginReply](ctx, c, http.MethodPost, "/v1/acl/login", nil, req)
}
