package agent

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// hostileMessages returns the most harmful request that a client with a valid certificate could send to a method: one that speaks
// for the node c1 or reads data without a token. Methods without an entry are called without a message.
func hostileMessages(victim string) map[string]proto.Message {
	node := fmt.Appendf(nil, `{"id":%q,"name":"c1","region":"eu"}`, victim)
	return map[string]proto.Message{
		wire.Servers_Register_FullMethodName: &wire.RegisterRequest{NodeJson: node, BootId: "b"},
		wire.Servers_Session_FullMethodName: &wire.FromClient{Body: &wire.FromClient_Hello{Hello: &wire.Hello{Node: victim, Session: 1,
			BootId: "b"}}},
		wire.Servers_PutManifest_FullMethodName: &wire.PutManifestRequest{
			Body: &wire.PutManifestRequest_Seal{Seal: &wire.ManifestSeal{Run: "r", Node: victim, Session: 1, SplitAttempt: 1}},
		},
		wire.Servers_ReadManifest_FullMethodName: &wire.ReadManifestRequest{
			Run: "r", SplitAttempt: 1, Count: 1,
		},
		wire.Servers_ReportMerge_FullMethodName: &wire.MergeReport{
			Attempt: &wire.ReadOutputsRequest{Run: "r", MergeAttempt: 1, Node: victim},
		},
		wire.Servers_ReadOutputs_FullMethodName: &wire.ReadOutputsRequest{Run: "r", Generation: 1, MergeAttempt: 1, Node: victim},
		wire.Servers_SealResult_FullMethodName: &wire.SealResultRequest{Run: "r", Generation: 1, MergeAttempt: 1, Node: victim, Session: 1,
			Digest: make([]byte, 32)},
		wire.Servers_ReadSecrets_FullMethodName: &wire.ReadSecretsRequest{Run: "r", Node: victim, Session: 1},
		wire.Nodes_ReadRecords_FullMethodName: &wire.ReadRecordsRequest{Run: "r", First: []uint32{0}, Count: []uint32{1},
			Attempt: []uint32{1}},
		wire.Nodes_ReadFile_FullMethodName:   &wire.ReadFileRequest{Run: "r", Attempt: 1, Output: "out", Path: []byte("a")},
		wire.Nodes_ReadResult_FullMethodName: &wire.ReadResultRequest{Run: "r", MergeAttempt: 1},
		wire.Nodes_Pull_FullMethodName: &wire.PullRequest{
			Outputs: &wire.Executions{Run: "r", First: []uint32{0}, Count: []uint32{1}, Attempt: []uint32{1}},
		},
	}
}

// invoke calls a method with one message and returns its final error.
func invoke(t *testing.T, conn *grpc.ClientConn, method string, m proto.Message) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	st, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err != nil {
		return err
	}
	if err := st.SendMsg(m); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := st.CloseSend(); err != nil {
		return err
	}
	for {
		if err := st.RecvMsg(&emptypb.Empty{}); err != nil {
			return err
		}
	}
}

// dialerWithCerts dials with these certificates and accepts any server certificate.
func dialerWithCerts(certs ...tls.Certificate) func(string) (*grpc.ClientConn, error) {
	return func(address string) (*grpc.ClientConn, error) {
		conf := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, Certificates: certs}
		return grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(credentials.NewTLS(conf)))
	}
}

// TestEveryMethodOfAnAgent calls every RPC method that a server and a client register, as callers that must not use it. Each
// method rejects everyone except servers, and clients that request only their own data.
func TestEveryMethodOfAnAgent(t *testing.T) {
	ca, foreign := pkitest.New(t), pkitest.New(t)
	key := gossip.NewKey()
	server := startAgent(t, securedConfig(ca, pki.Server, "s1", key))
	client := startAgent(t, securedConfig(ca, pki.Client, "c1", key, server.gossip.Address()))
	victim := string(client.clients[0].ID())
	messages := hostileMessages(victim)

	now := time.Now()
	person := pki.Identity{Role: pki.CLI, Region: "eu", Name: "jane"}
	foreignServer := pki.Identity{Role: pki.Server, Region: "us", Name: "s1"}
	peer := pki.Identity{Role: pki.Server, Region: "eu", Name: "s2"}
	callers := []struct {
		name     string
		dial     func(string) (*grpc.ClientConn, error)
		wantCode codes.Code
	}{
		{"nobody", dialerWithCerts(), codes.Unavailable},
		{"plain text", wire.Dialer{}.Server, codes.Unavailable},
		{"a server of another region", dialerWithCerts(ca.Certificate(foreignServer, now)), codes.Unavailable},
		{"a server of another cluster", dialerWithCerts(foreign.Certificate(peer, now)), codes.Unavailable},
		{"a server whose certificate has ended", dialerWithCerts(ca.Certificate(peer, now.AddDate(-2, 0, 0))), codes.Unavailable},
		{"a person", dialerWithCerts(ca.Certificate(person, now)), codes.PermissionDenied},
		{"another client", dialerWithCerts(ca.Certificate(pki.Identity{Role: pki.Client, Region: "eu", Name: "thief"}, now)),
			codes.PermissionDenied},
	}
	seen := map[string]bool{}
	for _, a := range []*Agent{server, client} {
		for _, c := range callers {
			conn, err := c.dial(a.mux.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			for service, info := range a.grpc.GetServiceInfo() {
				for _, m := range info.Methods {
					method := "/" + service + "/" + m.Name
					seen[method] = true
					if method == wire.Servers_LeaderTerm_FullMethodName && c.name == "another client" {
						continue // it reveals only a number, to every client
					}
					message := messages[method]
					if message == nil {
						message = &emptypb.Empty{}
					}
					if err := invoke(t, conn, method, message); status.Code(err) != c.wantCode {
						t.Errorf("%s calls %s of %s: got %v, want %v", c.name, method, a.conf.Name, err, c.wantCode)
					}
				}
			}
			conn.Close()
		}
	}
	described := wire.File_wire_proto.Services()
	for i := range described.Len() {
		for j := range described.Get(i).Methods().Len() {
			method := "/" + string(described.Get(i).FullName()) + "/" + string(described.Get(i).Methods().Get(j).Name())
			switch only := described.Get(i).Name() == "Regions"; { // served on the federation port
			case only && seen[method]:
				t.Errorf("%s is only for other regions, and an agent of the cluster serves it", method)
			case !only && !seen[method]:
				t.Errorf("%s is described, and was not tried: no agent here serves it", method)
			}
		}
	}
	for method := range messages {
		if !seen[method] {
			t.Errorf("%s is not served any more", method)
		}
	}
	if n := server.server.Snapshot().Node(client.clients[0].ID()); n == nil || n.Name != "c1" {
		t.Errorf("got node %+v, want c1 unchanged", n)
	}
}

// TestEveryEndpointByCertificateAndToken reads the endpoints from the agent's own OpenAPI document, which is generated
// from the table that it serves. It calls each without a certificate, with another region's, and with a valid one but
// no token.
func TestEveryEndpointByCertificateAndToken(t *testing.T) {
	ca := pkitest.New(t)
	conf := securedConfig(ca, pki.Server, "s1", gossip.NewKey())
	conf.TLS.VerifyHTTPSClient, conf.ACL = true, &ACLConfig{Enabled: true}
	a := startAgent(t, conf)
	now := time.Now()
	jane := ca.Files(pki.Identity{Role: pki.CLI, Region: "eu", Name: "jane"})
	good, err := tls.LoadX509KeyPair(jane.Cert, jane.Key)
	if err != nil {
		t.Fatal(err)
	}
	c, err := api.New(api.Config{Address: a.HTTPAddress(), CACert: ca.CA(), ClientCert: jane.Cert, ClientKey: jane.Key})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	raw, err := c.OpenAPI(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var described struct {
		Paths map[string]map[string]struct {
			Capability string `json:"x-sheaf-capability"`
		}
	}
	if err := json.Unmarshal(raw, &described); err != nil {
		t.Fatal(err)
	}
	send := func(certs []tls.Certificate, method, path string) (int, error) {
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: certs}}
		defer transport.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, strings.ToUpper(method), a.HTTPAddress()+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			return 0, err
		}
		resp.Body.Close()
		return resp.StatusCode, nil
	}
	open := []string{}
	for path, methods := range described.Paths {
		for method, endpoint := range methods {
			label := method + " " + path
			filled := strings.NewReplacer("{n}", "0", "{", "", "}", "").Replace(path)
			for name, certs := range map[string][]tls.Certificate{
				"without a certificate": nil,
				"with another region's": {ca.Certificate(pki.Identity{Role: pki.CLI, Region: "us", Name: "jane"}, now)},
				"with a certificate that is ended": {ca.Certificate(pki.Identity{Role: pki.CLI, Region: "eu", Name: "jane"},
					now.AddDate(-2, 0, 0))},
			} {
				if code, err := send(certs, method, filled); err == nil {
					t.Errorf("%s %s: got status %d, want a TLS error", label, name, code)
				}
			}
			code, err := send([]tls.Certificate{good}, method, filled)
			if endpoint.Capability == "anyone" {
				if open = append(open, label); code == http.StatusUnauthorized || err != nil {
					t.Errorf("%s is open to anyone: got %d, %v, want no 401", label, code, err)
				}
			} else if code != http.StatusUnauthorized {
				t.Errorf("%s without a token: got %d, %v, want 401", label, code, err)
			}
		}
	}
	slices.Sort(open)
	if want := []string{"get /livez", "get /readyz", "get /v1/acl/providers", "get /v1/acl/self", "get /v1/agent/health",
		"get /v1/openapi.json", "get /v1/regions", "post /v1/acl/bootstrap", "post /v1/acl/login",
		"post /v1/acl/login/device"}; !slices.Equal(open, want) {
		t.Errorf("got open endpoints %v, want %v", open, want)
	}
	if len(described.Paths) < 40 {
		t.Errorf("got %d paths, want at least 40", len(described.Paths))
	}
}
