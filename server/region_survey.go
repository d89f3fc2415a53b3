package server

import (
	"context"
	"encoding/json"

	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/sheaf"
)

// SurveyInputs returns the digests of inputs for a trigger of the calling region, if this region would work for its runs.
func (r regionService) SurveyInputs(ctx context.Context, req *wire.SurveyRequest) (*wire.SurveyReply, error) {
	region, _ := federation.Caller(ctx)
	reply, err := r.server.surveyForRegion(ctx, region, req)
	return reply, rpc.Status(ctx, err)
}

func (s *Server) surveyForRegion(ctx context.Context, region string, req *wire.SurveyRequest) (*wire.SurveyReply, error) {
	t, err := s.currentTerm()
	if err != nil {
		return nil, err
	}
	if err := s.RegionRejection(region); err != nil {
		return nil, sheaf.Conflict.New(err.Error())
	}
	job := new(sheaf.Job)
	if err := json.Unmarshal(req.JobJson, job); err != nil {
		return nil, sheaf.Invalid.New("the job cannot be read").WithCause(err).WithField("job")
	}
	if err := s.CheckShare(region, job.Namespace); err != nil {
		return nil, err
	}
	return t.Triggers.SurveyForRegion(ctx, job, req)
}
