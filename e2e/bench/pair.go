package main

import (
	"context"
	"fmt"
)

// apart starts a server and its client as two processes. Each configuration may be empty.
func (b *bench) apart(ctx context.Context, serverConfig string, slots int, clientConfig string) (server, client *process, err error) {
	server, gossip, err := b.configured(ctx, "server", serverConfig)
	if err != nil {
		return nil, nil, err
	}
	if client, err = b.joined(ctx, server, gossip, slots, clientConfig); err != nil {
		server.stop()
		return nil, nil, err
	}
	return server, client, nil
}

// joined starts a client with the mock driver, and waits until the server can place work on it.
func (b *bench) joined(ctx context.Context, server *process, gossip string, slots int, config string) (*process, error) {
	client, _, err := b.configured(ctx, "client", fmt.Sprintf("join = [%q]\nclient {\n  drivers = [\"mock\"]\n  slots = %d\n%s}\n",
		gossip, slots, config))
	if err != nil {
		return nil, err
	}
	if err := server.clientReady(ctx); err != nil {
		client.stop()
		return nil, err
	}
	return client, nil
}
