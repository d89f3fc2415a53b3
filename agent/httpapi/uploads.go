package httpapi

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxUploadBody fits the longest list of packs.
	maxUploadBody = 128 * sheaf.MaxPacks
	// packPath is the endpoint whose body is a pack.
	packPath = "/v1/uploads/pack"
)

// UploadNamespace is the parameter of the requests of an upload.
type UploadNamespace struct {
	Namespace string `query:"namespace" maxLength:"64"`
}

func parsePack(p api.Pack) (out server.Pack, err error) {
	if !sheaf.IsSHA256(p.SHA256) {
		return out, sheaf.Invalid.New("the digest of a pack is not 64 lower-case hex digits").WithField("sha256")
	}
	if p.Size < 1 || p.Size > sheaf.MaxPackBytes {
		return out, sheaf.Invalid.Errorf("a pack has %d bytes", p.Size).WithField("size").WithLimitf("1 to %d", sheaf.MaxPackBytes)
	}
	out.Size = p.Size
	_, err = hex.Decode(out.Digest[:], []byte(p.SHA256))
	return out, err
}

func (a *API) putUpload(ctx context.Context, in *struct {
	UploadNamespace
	Body api.UploadRequest
}) (*Body[api.UploadReply], error) {
	if err := a.checkJobNamespace(ctx, &sheaf.Job{Namespace: in.Namespace}); err != nil {
		return nil, err
	}
	if n := len(in.Body.Packs); n > sheaf.MaxPacks || in.Body.Indexes < 1 || in.Body.Indexes > n {
		return nil, sheaf.Invalid.Errorf("the upload has %d packs and %d indexes", n, in.Body.Indexes).WithField("packs").
			WithLimitf("%d packs, of which at least one is an index", sheaf.MaxPacks)
	}
	packs := make([]server.Pack, len(in.Body.Packs))
	for i, p := range in.Body.Packs {
		var err error
		if packs[i], err = parsePack(p); err != nil {
			return nil, err
		}
	}
	url, nodes, err := a.Server.PutUpload(ctx, orDefault(in.Namespace), packs, uint32(in.Body.Indexes))
	if err != nil {
		return nil, err
	}
	reply := api.UploadReply{URL: url}
	for i, node := range nodes {
		if node != "" {
			reply.Missing = append(reply.Missing, api.MissingPack{Pack: i, Node: node})
		}
	}
	return &Body[api.UploadReply]{Body: reply}, nil
}

func (a *API) putPack(w http.ResponseWriter, r *http.Request, in *struct {
	UploadNamespace
	SHA256 string `query:"sha256" required:"true" maxLength:"64"`
	Size   int64  `query:"size" required:"true"`
	Node   string `query:"node" required:"true" maxLength:"128" doc:"as PUT /v1/uploads has chosen it"`
}) error {
	if err := a.checkJobNamespace(r.Context(), &sheaf.Job{Namespace: in.Namespace}); err != nil {
		return err
	}
	named, node := api.Pack{SHA256: in.SHA256, Size: in.Size}, sheaf.NodeID(in.Node)
	p, err := parsePack(named)
	if err != nil {
		return err
	}
	control := http.NewResponseController(w)
	err = a.Server.PutPack(r.Context(), orDefault(in.Namespace), p, node, stallGuard{r.Body, control})
	_, described := errors.AsType[*sheaf.Error](err)
	switch s := status.Convert(err); {
	case described:
		return err
	case s.Code() == codes.Aborted:
		return sheaf.Conflict.New(s.Message()).WithField("sha256")
	case s.Code() == codes.OutOfRange:
		return sheaf.TooLarge.Errorf("node %s cannot store the upload: %s", node, s.Message())
	case err != nil:
		return nodeError(node, err)
	}
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(named)
}

// stallGuard ends a long body that stops arriving.
type stallGuard struct {
	body    io.Reader
	control *http.ResponseController
}

func (g stallGuard) Read(b []byte) (int, error) {
	_ = g.control.SetReadDeadline(time.Now().Add(bodyReadTimeout)) // not every connection has deadlines
	n, err := g.body.Read(b)
	if err == nil || errors.Is(err, io.EOF) {
		_ = g.control.SetReadDeadline(time.Time{})
	}
	return n, err
}
