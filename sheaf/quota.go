package sheaf

import (
	"maps"
	"slices"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Quota restricts and protects the work of a namespace in one region.
type Quota struct {
	// Limit is the most that the namespace may use.
	Limit QuotaAmounts `json:"limit" required:"false" doc:"the most that the namespace may use; a missing resource has no limit"`
	// Guarantee is what the namespace gets back from others when it has work. It has only cores and devices.
	Guarantee QuotaAmounts `json:"guarantee" required:"false" doc:"cores and devices for which work of others is preempted"`
}

// QuotaAmounts has an amount for some resources. A missing one differs from an amount of 0.
type QuotaAmounts struct {
	Cores   *float64       `json:"cores,omitempty" doc:"cores of assigned executions; 1,000 MHz of cpu count as one"`
	Memory  *Size          `json:"memory,omitempty" doc:"memory of assigned executions"`
	Devices map[string]int `json:"devices,omitempty" doc:"devices of assigned executions, by kind"`
	Stored  *Size          `json:"stored,omitempty" doc:"sealed results and uploads"`
}

// QuotaStatus is the quota of a namespace with its current use.
type QuotaStatus struct {
	Namespace string `json:"namespace" doc:"name of the namespace"`
	Quota
	Used     QuotaAmounts `json:"used" doc:"what the namespace uses now"`
	Warnings []string     `json:"warnings,omitempty" doc:"parts of the quota that the nodes cannot satisfy"`
}

const (
	// maxQuotaCount is more cores or devices than any cluster has. It keeps sums in range.
	maxQuotaCount = 1_000_000_000
	// maxQuotaDeviceKinds keeps a quota small: every server has all of them in memory.
	maxQuotaDeviceKinds = 16
)

var quotaDeviceKind = lazy.Regexp(`^[A-Za-z0-9][\w.-]{0,62}/[A-Za-z0-9][\w.-]{0,62}$`)

// Validate returns the first error in the quota.
func (q Quota) Validate() error {
	if err := q.Limit.validate("limit"); err != nil {
		return err
	}
	if err := q.Guarantee.validate("guarantee"); err != nil {
		return err
	}
	aboveLimit := func(resource string, guarantee, limit any) error {
		return Invalid.Errorf("the guarantee of %v %s is above the limit of %v", guarantee, resource, limit).WithField("guarantee").
			WithHint("lower the guarantee, or raise the limit")
	}
	switch g := q.Guarantee; {
	case g.Memory != nil || g.Stored != nil:
		return Invalid.New("only cores and devices can be guaranteed").WithField("guarantee").WithHint("limit the other namespaces instead")
	case g.Cores != nil && q.Limit.Cores != nil && *g.Cores > *q.Limit.Cores:
		return aboveLimit("cores", *g.Cores, *q.Limit.Cores)
	}
	for _, kind := range slices.Sorted(maps.Keys(q.Guarantee.Devices)) {
		if limit, ok := q.Limit.Devices[kind]; ok && q.Guarantee.Devices[kind] > limit {
			return aboveLimit(kind, q.Guarantee.Devices[kind], limit)
		}
	}
	return nil
}

func (a QuotaAmounts) validate(field string) error {
	switch {
	case a.Cores != nil && *a.Cores != 0 && !(*a.Cores >= 0.001 && *a.Cores <= maxQuotaCount):
		return Invalid.Errorf("invalid number of cores %v", *a.Cores).WithField(field+".cores").
			WithLimitf("0, or 0.001 to %d", maxQuotaCount)
	case a.Memory != nil && *a.Memory < 0, a.Stored != nil && *a.Stored < 0:
		return Invalid.New("a size is negative").WithField(field)
	case len(a.Devices) > maxQuotaDeviceKinds:
		return Invalid.Errorf("there are %d kinds of devices", len(a.Devices)).WithField(field+".devices").
			WithLimitf("%d", maxQuotaDeviceKinds)
	}
	for _, kind := range slices.Sorted(maps.Keys(a.Devices)) {
		if !quotaDeviceKind.MatchString(kind) || (Device{Name: kind}).Kind() != kind {
			return Invalid.Errorf("invalid kind of device %.64q", kind).WithField(field + ".devices").
				WithHint(`write it as ` + "`agent node status`" + ` shows it, such as "nvidia.com/gpu"`)
		}
		if n := a.Devices[kind]; n < 0 || n > maxQuotaCount {
			return Invalid.Errorf("invalid number of %s: %d", kind, n).WithField(field+".devices").WithLimitf("0 to %d", maxQuotaCount)
		}
	}
	return nil
}
