package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// Pack names a piece of an upload.
type Pack struct {
	SHA256 string `json:"sha256"` // hex
	Size   int64  `json:"size"`   // in bytes
}

// UploadRequest lists the packs of an upload, each once.
type UploadRequest struct {
	Packs   []Pack `json:"packs"`   // indexes first
	Indexes int    `json:"indexes"` // how many of the first packs are indexes, which list the files in order
}

// UploadReply has the source URL of an upload, or else the packs that must be sent first.
type UploadReply struct {
	URL     string        `json:"url,omitempty"`     // for the source of an input
	Missing []MissingPack `json:"missing,omitempty"` // packs to send before repeating the request
}

// MissingPack is a pack to send.
type MissingPack struct {
	Pack int          `json:"pack"` // position in the request
	Node sheaf.NodeID `json:"node"` // has space for it
}

// PutUpload creates an upload if the client's namespace has all its packs. It fails if no nodes have space for the missing ones.
func (c *Client) PutUpload(ctx context.Context, req UploadRequest) (UploadReply, error) {
	return call[UploadReply](ctx, c, http.MethodPut, "/v1/uploads", nil, req)
}

// PutPack stores a pack on a node. Content with another digest is a Conflict.
func (c *Client) PutPack(ctx context.Context, p Pack, node sheaf.NodeID, content io.Reader) error {
	q := url.Values{"sha256": {p.SHA256}, "size": {strconv.FormatInt(p.Size, 10)}, "node": {string(node)}}
	_, err := decode[Pack](c.do(ctx, http.MethodPut, "/v1/uploads/pack", q, content,
		http.Header{"Content-Type": {"application/octet-stream"}}))
	return err
}

// InNamespace returns a client for another namespace, which shares the connections of c.
func (c *Client) InNamespace(namespace string) *Client {
	other := &Client{agents: c.agents, conf: c.conf, http: c.http}
	other.conf.Namespace = namespace
	other.current.Store(c.current.Load())
	return other
}
