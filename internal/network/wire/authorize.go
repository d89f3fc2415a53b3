package wire

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/pki"
)

// callers lists the roles that may call a method.
type callers []pki.Role

var (
	servers = callers{pki.Server}
	// agents may be called by every agent. The method itself sees the message and checks that a client acts for its
	// own node, or has a token for another node's data.
	agents = callers{pki.Server, pki.Client}
	// executors includes transient clients, which reach the methods of nodes only through the relay.
	executors = callers{pki.Server, pki.Client, pki.Transient}
)

// methods lists the roles that may call each method of each service. A method without a row is rejected, so that a new
// method requires a decision.
var methods = map[string]callers{
	Servers_Register_FullMethodName:     executors,
	Servers_Session_FullMethodName:      executors,
	Servers_PutManifest_FullMethodName:  executors,
	Servers_ReadManifest_FullMethodName: executors,
	Servers_ReadOutputs_FullMethodName:  executors,
	Servers_SealResult_FullMethodName:   agents,
	Servers_ReadSecrets_FullMethodName:  executors,

	Servers_FindHolder_FullMethodName:     executors,
	Servers_FindCheckpoint_FullMethodName: executors,
	Servers_DrainSelf_FullMethodName:      agents,
	Servers_LeaderTerm_FullMethodName:     executors,
	Servers_ReportMerge_FullMethodName:    executors,
	Servers_ReadFromHome_FullMethodName:   agents,

	Nodes_Preview_FullMethodName:      servers,
	Nodes_Survey_FullMethodName:       servers,
	Nodes_Checkout_FullMethodName:     servers,
	Nodes_PutPack_FullMethodName:      servers,
	Nodes_Place_FullMethodName:        servers,
	Nodes_Space_FullMethodName:        servers,
	Nodes_ReadLog_FullMethodName:      servers,
	Nodes_ReadRecords_FullMethodName:  executors,
	Nodes_ReadTries_FullMethodName:    servers,
	Nodes_ReadGaps_FullMethodName:     servers,
	Nodes_CheckTraces_FullMethodName:  servers,
	Nodes_ReadFailed_FullMethodName:   servers,
	Nodes_ReadFile_FullMethodName:     executors,
	Nodes_Probe_FullMethodName:        executors,
	Nodes_Push_FullMethodName:         executors,
	Nodes_ReadResult_FullMethodName:   executors,
	Nodes_Pull_FullMethodName:         agents,
	Nodes_Check_FullMethodName:        servers,
	Nodes_Publish_FullMethodName:      agents,
	Nodes_Swarm_FullMethodName:        agents,
	Nodes_ReadShared_FullMethodName:   agents,
	Nodes_ReadFromHome_FullMethodName: executors,

	Agents_Keyring_FullMethodName: servers,

	Relays_ReadRecords_FullMethodName: executors,
	Relays_ReadFile_FullMethodName:    executors,

	Peers_Stats_FullMethodName: servers,
	Peers_Leave_FullMethodName: servers,
}

// authorize rejects callers whose role may not call the method. Without TLS callers have no identity, and everybody
// who reaches the port may call. The agent allows this only on loopback, or with "insecure".
func authorize(ctx context.Context, method string) error {
	allowed, ok := methods[method]
	if !ok {
		return status.Errorf(codes.PermissionDenied, "nobody may call %s: it has no row in the table of methods", method)
	}
	caller, secured := PeerIdentity(ctx)
	if !secured || slices.Contains(allowed, caller.Role) {
		return nil
	}
	return status.Errorf(codes.PermissionDenied, "%s may not call %s: it has the role %s", caller, method, caller.Role)
}

func authorizeCall(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if err := authorize(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

func authorizeStream(srv any, st grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if err := authorize(st.Context(), info.FullMethod); err != nil {
		return err
	}
	return handle(srv, st)
}
