// Package api is the Go client of the HTTP API. It also defines the requests and replies that package sheaf does not.
// A Client is safe for concurrent use, and a call may take any time unless the agent falls silent. Errors from the API
// are of type *sheaf.Error.
package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// DefaultAddress is the default HTTP address of an agent.
const DefaultAddress = "http://127.0.0.1:7610"

// Names of the headers.
const (
	HeaderIndex       = "X-Sheaf-Index"
	HeaderKnownLeader = "X-Sheaf-KnownLeader"
	HeaderLastContact = "X-Sheaf-LastContact" // milliseconds
	HeaderNextToken   = "X-Sheaf-NextToken"
	HeaderTotal       = "X-Sheaf-Total"
	HeaderTroubled    = "X-Sheaf-Troubled"
	HeaderHeartbeat   = "X-Sheaf-Heartbeat" // of a stream: the longest time between two lines, such as "10s"
	HeaderToken       = "X-Sheaf-Token"
)

// maxErrorBody limits how much of an error response is read; the agent's own errors take a few hundred bytes.
const maxErrorBody = 64 << 10

// Config selects the agent and holds the caller's credentials.
type Config struct {
	Address   string // URL, or host:port; several separated by commas are used in turn
	Token     string
	Namespace string
	Region    string // the agent forwards requests to this region; default: the agent's own
	Stale     bool   // let a server serve reads from its own state, without the leader

	// For HTTPS: paths of PEM files.
	CACert        string // of the cluster's CA; default: the system's CAs
	ClientCert    string // required if the agent verifies client certificates
	ClientKey     string
	TLSServerName string // expected name in the agent's certificate; default: the address's host
}

// FromEnvironment reads SHEAF_ADDR, SHEAF_TOKEN, SHEAF_NAMESPACE, SHEAF_REGION, SHEAF_CACERT,
// SHEAF_CLIENT_CERT, SHEAF_CLIENT_KEY and SHEAF_TLS_SERVER_NAME.
func FromEnvironment() Config {
	return Config{
		Address: os.Getenv("SHEAF_ADDR"), Token: os.Getenv("SHEAF_TOKEN"),
		Namespace: os.Getenv("SHEAF_NAMESPACE"), Region: os.Getenv("SHEAF_REGION"),
		CACert: os.Getenv("SHEAF_CACERT"), ClientCert: os.Getenv("SHEAF_CLIENT_CERT"), ClientKey: os.Getenv("SHEAF_CLIENT_KEY"),
		TLSServerName: os.Getenv("SHEAF_TLS_SERVER_NAME"),
	}
}

// Client talks to one agent, and to the next one of its addresses if that does not respond.
type Client struct {
	agents  *[]*url.URL  // a pointer keeps the type comparable
	current atomic.Int32 // index of the agent in use
	conf    Config
	http    *http.Client
}

// New creates a client without connecting. A malformed address is an Invalid error.
func New(conf Config) (*Client, error) {
	agents, err := conf.parseAddresses()
	if err != nil {
		return nil, err
	}
	if conf.Region != "" {
		if err := sheaf.CheckName("region", conf.Region); err != nil {
			return nil, err
		}
	}
	tlsConfig, err := conf.tlsConfig()
	if err != nil {
		return nil, err
	}
	dialer := &net.Dialer{Timeout: dialTimeout}
	if len(agents) > 1 {
		dialer.Timeout = failoverDialTimeout
	}
	return &Client{agents: &agents, conf: conf, http: &http.Client{Transport: &silenceGuard{Transport: &http.Transport{
		DialContext: dialer.DialContext, MaxIdleConnsPerHost: 16, DisableCompression: true,
		TLSClientConfig: tlsConfig, TLSHandshakeTimeout: 10 * time.Second,
	}}}}, nil
}

// Address returns the URL of the agent in use.
func (c *Client) Address() string { return c.currentURL().String() }

// Close drops idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Read holds the options of a read.
type Read struct {
	Index  uint64        // block until the state is newer than this index
	Wait   time.Duration // maximum time to block; 0 uses the agent's default
	Stale  bool          // any server may respond
	Params url.Values    // parameters of the endpoint
}

// Meta holds the metadata from a reply's headers.
type Meta struct {
	Index       uint64
	KnownLeader bool
	LastContact time.Duration
	NextToken   string // for the next page; "" on the last
	// Total counts the items of all pages, and Troubled those needing attention. The parameter troubled_first requests them.
	Total, Troubled int
}

func (r Read) values() url.Values {
	q := url.Values{}
	maps.Copy(q, r.Params)
	if r.Index > 0 {
		q.Set("index", strconv.FormatUint(r.Index, 10))
	}
	if r.Wait > 0 {
		q.Set("wait", r.Wait.String())
	}
	if r.Stale {
		q.Set("stale", "true")
	}
	return q
}

// do sends a request to the client's region and returns the reply if it succeeded. The caller closes its body. A request
// body of type io.Reader is sent as is.
func (c *Client) do(ctx context.Context, method, path string, q url.Values, body any, header http.Header) (*http.Response, error) {
	if c.conf.Region != "" {
		path = regionPath(c.conf.Region, path)
	}
	resp, err := c.doWithFailover(ctx, method, path, q, body, header)
	return resp, explainOldServers(body, err)
}

// roundTrip sends a request to one agent. An error response is returned as a *sheaf.Error.
func (c *Client) roundTrip(ctx context.Context, agent *url.URL, method, path string, q url.Values, body io.Reader,
	header http.Header) (*http.Response, error) {
	u := *agent
	u.RawPath = strings.TrimSuffix(u.EscapedPath(), "/") + path
	var err error
	if u.Path, err = url.PathUnescape(u.RawPath); err != nil {
		return nil, fmt.Errorf("create request: %w", err)
	}
	if q == nil {
		q = url.Values{}
	}
	if c.conf.Namespace != "" && q.Get("namespace") == "" {

		q.Set("namespace", c.conf.Namespace)
	}
	if c.conf.Stale && method == http.MethodGet && q.Get("stale") == "" {

		q.Set("stale", "true")
	}
	u.RawQuery = q.Encode()
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return nil, fmt.Errorf("create request: %w", err)
	}
	maps.Copy(req.Header, header)
	if body != nil && req.Header.Get("Content-Type") == "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if c.conf.Token != "" {
		req.Header.Set(HeaderToken, c.conf.Token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 400 {
		defer resp.Body.Close()
		return nil, decodeProblem(resp)
	}
	return resp, nil
}

// decodeProblem decodes the problem+json body of a failed request.
func decodeProblem(resp *http.Response) error {
	b, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	e := &sheaf.Error{}
	if resp.TLS == nil && strings.TrimSpace(string(b)) == plainHTTPReply {
		return &sheaf.Error{Class: sheaf.Unavailable, Unsent: true, Msg: "the agent requires HTTPS, but the request used plain HTTP",
			Hint: "write SHEAF_ADDR with https://, and set SHEAF_CACERT or -ca-cert to the cluster's ca.pem"}
	}
	if json.Unmarshal(b, e) != nil || e.Msg == "" {
		return sheaf.Internal.Errorf("the agent answered %s: %s", resp.Status, strings.TrimSpace(string(b)))
	}
	if e.Class == "" {
		e.Class = sheaf.Internal
	}
	return trimLimit(e)
}

// trimLimit removes the limit from the end of the message, because the error has it in a field.
func trimLimit(e *sheaf.Error) *sheaf.Error {
	e.Msg = strings.TrimSuffix(e.Msg, (&sheaf.Error{Limit: e.Limit}).Error())
	return e
}

func parseMeta(h http.Header) Meta {
	m := Meta{NextToken: h.Get(HeaderNextToken), KnownLeader: h.Get(HeaderKnownLeader) == "true"}
	m.Index, _ = strconv.ParseUint(h.Get(HeaderIndex), 10, 64)
	m.Total, _ = strconv.Atoi(h.Get(HeaderTotal))
	m.Troubled, _ = strconv.Atoi(h.Get(HeaderTroubled))
	ms, _ := strconv.ParseInt(h.Get(HeaderLastContact), 10, 64)
	m.LastContact = time.Duration(ms) * time.Millisecond
	return m
}

// query reads a JSON reply with its metadata.
func query[T any](ctx context.Context, c *Client, path string, r Read) (T, Meta, error) {
	resp, err := c.do(ctx, http.MethodGet, path, r.values(), nil, nil)
	out, err := decode[T](resp, err)
	if resp == nil {
		return out, Meta{}, err
	}
	return out, parseMeta(resp.Header), err
}

// get reads a JSON reply from an endpoint without options.
func get[T any](ctx context.Context, c *Client, path string) (T, error) {
	return call[T](ctx, c, http.MethodGet, path, nil, nil)
}

// call sends a request and decodes its JSON reply.
func call[T any](ctx context.Context, c *Client, method, path string, q url.Values, body any) (T, error) {
	return decode[T](c.do(ctx, method, path, q, body, nil))
}

// decode decodes and closes the JSON reply of a request, unless the request has failed.
func decode[T any](resp *http.Response, requestErr error) (out T, err error) {
	if requestErr != nil {
		return out, requestErr
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil {
		return out, fmt.Errorf("read reply of %s: %w", resp.Request.URL.Path, err)
	}
	return out, nil
}

// send sends a request and discards its reply.
func (c *Client) send(ctx context.Context, method, path string, q url.Values, body any) error {
	resp, err := c.do(ctx, method, path, q, body, nil)
	if err != nil {
		return err
	}

	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// StreamError is the last line of a stream that failed after its status was sent.
type StreamError struct {
	Error *sheaf.Error `json:"error"`
}

func streamError(line json.RawMessage) error {
	if !bytes.HasPrefix(line, []byte(`{"error":{`)) {
		return nil
	}
	var e StreamError
	if json.Unmarshal(line, &e) != nil || e.Error == nil {
		return nil
	}
	return trimLimit(e.Error)
}

// stream reads an NDJSON reply to a GET request, and calls each for every line.
func stream[T any](ctx context.Context, c *Client, path string, q url.Values, each func(T) error) error {
	body, err := c.open(ctx, path, q)
	if err != nil {
		return err
	}
	return decodeLines(body, path, each)
}

// decodeLines calls each for every line of an NDJSON reply, and closes it.
func decodeLines[T any](body io.ReadCloser, path string, each func(T) error) error {
	defer body.Close()
	for dec := json.NewDecoder(body); ; {
		var raw json.RawMessage
		var line T
		err := dec.Decode(&raw)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if streamErr := streamError(raw); streamErr != nil {
			return streamErr
		}
		if u, ok := any(&line).(json.Unmarshaler); ok && err == nil {
			err = u.UnmarshalJSON(raw) // json.Unmarshal would validate the line again
		} else if err == nil {
			err = json.Unmarshal(raw, &line)
		}
		if err != nil {
			return fmt.Errorf("read reply of %s: %w", path, err)
		}
		if err := each(line); err != nil {
			return err
		}
	}
}

// open returns the body of the reply to a GET request.
func (c *Client) open(ctx context.Context, path string, q url.Values) (io.ReadCloser, error) {
	resp, err := c.do(ctx, http.MethodGet, path, q, nil, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
