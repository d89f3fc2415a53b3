package launch

import (
	"context"
	"fmt"
	"net/url"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
)

// Tokens returns a function for [Node.Token] that creates a token when it is first called, and another one when that was revoked or half
// of its lifetime has passed. req must have a TTL.
func Tokens(client *api.Client, req api.JoinTokenRequest) func(context.Context) (string, error) {
	var mu sync.Mutex
	var token api.NewJoinToken
	var renewal time.Time
	return func(ctx context.Context) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Now().After(renewal) || TokenEnded(ctx, client, token.ID) {
			created, err := client.CreateJoinToken(ctx, req)
			if err != nil {
				return "", fmt.Errorf("create a join token: %w", err)
			}
			token = created
			renewal = time.Now().Round(0).Add(time.Duration(req.TTL) / 2) // Round selects wall time, which includes a suspend
		}
		return token.Token, nil
	}
}

// TokenEnded reports whether a join token is known to be revoked or expired.
func TokenEnded(ctx context.Context, client *api.Client, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var read api.Read
	for {
		tokens, meta, err := client.JoinTokens(ctx, read)
		if err != nil { // a client finds out when it joins
			return false
		}
		for _, t := range tokens {
			if t.ID == id {
				return time.Now().After(t.Expires)
			}
		}
		if meta.NextToken == "" {
			return true
		}
		read.Params = url.Values{"next_token": {meta.NextToken}}
	}
}
