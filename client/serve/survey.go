package serve

import (
	"context"
	"crypto/sha256"
	"encoding/json"

	"github.com/sheaf-run/agent/client/results"
	"github.com/sheaf-run/agent/client/split"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Survey implements the service. It lists inputs of a job and returns their digests.
func (n *Nodes) Survey(ctx context.Context, req *wire.SurveyRequest) (*wire.SurveyReply, error) {
	ctx, s, done, err := n.enterFromServer(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	job := &sheaf.Job{}
	if err := json.Unmarshal(req.GetJobJson(), job); err != nil {
		return nil, toStatus(sheaf.Invalid.New("the job cannot be read").WithCause(err))
	}
	ctx = withGrants(ctx, req)
	reply := &wire.SurveyReply{}
	for _, name := range req.GetInputs() {
		survey := split.TriggerDigest
		if req.GetNamesAndSizes() {
			survey = split.SizesDigest
		}
		sources := s.Sources.For(job.Namespace)
		sources.Stamping.NoVersions, sources.Stamping.NoOldStamps = !req.GetVersions(), req.GetVersions()
		digest, matched, err := survey(ctx, job, name, sources)
		if err != nil {
			return nil, toStatus(err)
		}
		n := min(len(digest), sha256.Size)
		reply.Digest = append(reply.Digest, digest[:n])
		reply.Stamp = append(reply.Stamp, digest[n:])
		reply.Matched = append(reply.Matched, uint64(matched))
	}
	return reply, nil
}

// grantRequest is a request with tokens for the results that it reads.
type grantRequest interface {
	GetReads() []string
	GetGrants() [][]byte
}

// withGrants returns a context for reading the results that a request names.
func withGrants(ctx context.Context, req grantRequest) context.Context {
	reads, tokens := req.GetReads(), req.GetGrants()
	if len(tokens) != len(reads) {
		return ctx
	}
	grants := map[sheaf.RunID][]byte{}
	for i, run := range reads {
		grants[sheaf.RunID(run)] = tokens[i]
	}
	return results.WithGrants(ctx, grants)
}
