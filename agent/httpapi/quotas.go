package httpapi

import (
	"context"

	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// watchQuotas wakes a blocking read at each change of a run, since that may change the use.
var watchQuotas = watchRuns(state.AllNamespaces)

func (a *API) listQuotas(ctx context.Context, in *struct {
	ReadParams
	PageParams
}) (*Body[[]sheaf.QuotaStatus], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchQuotas)
	if err != nil {
		return nil, err
	}
	rows := func(yield func(sheaf.QuotaStatus) bool) {
		for n := range snap.Namespaces() {
			if aclFrom(ctx).Allows(ReadJobs, n.Name) && !yield(server.QuotaStatus(snap, n.Name)) {
				return
			}
		}
	}
	page, next, err := Page(ctx, in.PageParams, rows, func(q sheaf.QuotaStatus) string { return q.Namespace })
	headers.NextToken = next
	return &Body[[]sheaf.QuotaStatus]{headers, page}, err
}

func (a *API) getQuota(ctx context.Context, in *struct {
	NamespaceParams
	ReadParams
}) (*Body[sheaf.QuotaStatus], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchQuotas)
	if err != nil {
		return nil, err
	}
	if snap.Namespace(in.Namespace) == nil || !aclFrom(ctx).Allows(ReadJobs, in.Namespace) {
		return nil, a.unknownNamespaceError(ctx, snap, in.Namespace)
	}
	return &Body[sheaf.QuotaStatus]{headers, server.QuotaStatus(snap, in.Namespace)}, nil
}

func (a *API) putQuota(ctx context.Context, in *struct {
	NamespaceParams
	Body sheaf.Quota
}) (*Body[sheaf.QuotaStatus], error) {
	if err := a.Server.PutQuota(ctx, in.Namespace, in.Body); err != nil {
		return nil, err
	}
	return &Body[sheaf.QuotaStatus]{Body: server.QuotaStatus(a.Server.Snapshot(), in.Namespace)}, nil
}

func (a *API) deleteQuota(ctx context.Context, in *NamespaceParams) (*struct{}, error) {
	return nil, a.Server.PutQuota(ctx, in.Namespace, sheaf.Quota{})
}

// quotaRejection returns the error with which the quota of its namespace would reject a job, or nil. share is set if another region is
// its home.
func (a *API) quotaRejection(job *sheaf.Job, share bool) error {
	snap := a.Server.Snapshot()
	if err := snap.Quota(job.Namespace).CheckJob(job, share); err != nil || share {
		return err
	}
	return snap.CheckStored(job.Namespace, 0)
}
