package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/jobspec/fixedpath"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/sheaf"
)

// maxReasonsPerCode limits the distinct reasons per code, which may differ only by a node's name. Further nodes share a generic one.
const maxReasonsPerCode = 16

// reasonSet groups nodes by reason.
type reasonSet struct {
	byText  map[string]int
	perCode map[Code]int
	list    []Reason
}

func (c *reasonSet) add(code Code, reason string, node sheaf.NodeID) {
	if c.byText == nil {
		c.byText, c.perCode = map[string]int{}, map[Code]int{}
	}
	i, ok := c.byText[reason]
	if !ok && c.perCode[code] >= maxReasonsPerCode {
		reason = "does not qualify either, for a similar reason (" + string(code) + ")"
		i, ok = c.byText[reason]
	}
	if !ok {
		i = len(c.list)
		c.byText[reason] = i
		c.perCode[code]++
		c.list = append(c.list, Reason{Code: code, Text: reason})
	}
	c.list[i].Nodes = append(c.list[i].Nodes, node)
}

// reasons returns the reasons, sorted by number of nodes, largest first.
func (c *reasonSet) reasons() []Reason {
	slices.SortStableFunc(c.list, func(a, b Reason) int {
		return cmp.Or(cmp.Compare(len(b.Nodes), len(a.Nodes)), cmp.Compare(a.Text, b.Text))
	})
	return c.list
}

// filter returns the nodes that can do the work, by ID, with their slots.
func filter(r *Request) ([]candidate, Explanation) {
	inputs, required := match.Inputs(r.Job), match.ForJob(r.Job)
	needsMounts := sync.OnceValue(func() string { return fixedpath.Obstacle(r.Job) })
	var rejected reasonSet
	var candidates []candidate
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if code, reason := rejectNode(r, n, required, needsMounts); code != "" {
			rejected.add(code, reason, n.ID)
			continue
		}
		c := candidate{Node: n, preference: required.Preference(n.Node)}
		c.fit, c.limit = match.Slots(n.Node, r.Job.Task.Resources)
		c.slots, c.limit = slots(n, r.Job, c.limit)
		if n.Claimed {
			c.preference += max(n.Load, n.Busy) + claimWeight
		}
		candidates = append(candidates, c)
	}
	if r.Pin == "" { // applyPin may choose a node
		candidates = applyPin(r, dropUnreachable(r, candidates, &rejected), inputs, &rejected)
	} else {
		candidates = dropUnreachable(r, applyPin(r, candidates, inputs, &rejected), &rejected)
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.ID, b.ID) })
	return candidates, Explanation{Nodes: len(r.Nodes), Feasible: len(candidates), Reasons: rejected.reasons(),
		Preferred: slices.Concat(penalizeFailing(candidates), penalizeBusyDevices(r, candidates), preferLocal(r, candidates),
			describeWidths(candidates))}
}

// claimWeight puts a claimed node before all others: it outweighs their affinities, its own penalties and its lookahead.
const claimWeight = 8

// localityWeight is the weight of the run's data on a node, next to the job's own affinities. It is small: work should go
// to a node that has to fetch the data rather than wait for a full one.
const localityWeight = 0.25

// preferLocal prefers candidates that already have data of the run, in proportion to its size, and returns them as reasons.
func preferLocal(r *Request, candidates []candidate) []Reason {
	if r.Kind != Partitions {
		return nil
	}
	maxCached := int64(0)
	for i := range candidates {
		maxCached = max(maxCached, candidates[i].CachedBytes)
	}
	var list []Reason
	for i := range candidates {
		c := &candidates[i]
		if c.CachedBytes <= 0 {
			continue
		}
		c.preference += localityWeight * float64(c.CachedBytes) / float64(maxCached)
		list = append(list,
			Reason{Code: DataLocality,
				Text:  "is preferred: it has " + sheaf.Size(c.CachedBytes).String() + " from the origins of the run's inputs",
				Nodes: []sheaf.NodeID{c.ID}})
	}
	return list
}

// rejectNode returns why a node cannot do the work, regardless of its other work.
func rejectNode(r *Request, n *Node, required *match.Requirement, needsMounts func() string) (Code, string) {
	switch {
	case n.Status == sheaf.NodeDown:
		return Down, "is down"
	case n.Suspected:
		return Down, "is considered dead by gossip, and is being checked"
	case !n.Eligible:
		return Ineligible, "is ineligible for new work"
	case n.Exclusion != "":
		return Ineligible, n.Exclusion
	case !n.Joined:
		return Joining, "is registered, but not connected yet"
	}
	if n.Region {
		switch {
		case r.Kind != Partitions:
			return OtherRegion, "is another region, which runs only partitions"
		case n.RejectReason != "":
			return Rejecting, n.RejectReason
		case n.PrepareError != "":
			return Prepare, "could not prepare the task: " + n.PrepareError
		}
		return "", ""
	}
	if n.Outdated {
		return Outdated, "runs a version that does not support this job: upgrade it"
	}
	if r.Kind != Merge { // a merge reads manifests from other clients, and any client can do that
		if code, reason := required.Check(n.Node, n.LogLevel); code != "" {
			return code, reason
		}
		if reason := rejectDriver(r, n, needsMounts); reason != "" {
			return Unsuitable, reason
		}
	}
	if code, reason := rejectTransient(r, n); code != "" {
		return code, reason
	}
	if r.Kind == Merge && r.Publish != "" {
		if code, reason := rejectPublisher(r, n); code != "" {
			return code, reason
		}
	}
	switch {
	case n.RejectReason != "":
		return Rejecting, "takes no work at present: " + n.RejectReason
	case n.PrepareError != "" && (r.Kind == Partitions || r.Kind == Reduce || r.Kind == Split && r.Job.Reuse):
		return Prepare, "could not prepare the task: " + n.PrepareError
	}
	return "", ""
}

// rejectDriver returns why the node's driver would run the task wrongly, or not at all. Package match cannot tell, because it is a part
// of the state machine. That binds an ops run to such a node too, so there the client fails the task.
func rejectDriver(r *Request, n *Node, needsMounts func() string) string {
	i := slices.IndexFunc(n.Drivers, func(d sheaf.NodeDriver) bool { return d.Name == r.Job.Task.Driver })
	if i < 0 || r.Job.Type == sheaf.JobOps {
		return ""
	}
	switch d := n.Drivers[i]; {
	case d.Attributes[sheaf.ExecIsolationAttribute] == sheaf.OnlyAdministrators && !r.Job.Administrator:
		return sheaf.OnlyAdministratorsReason
	case d.Attributes["driver."+d.Name+".mounts"] == "none":
		return needsMounts()
	}
	return ""
}

// rejectTransient returns why a transient client cannot do work whose requirements it meets.
func rejectTransient(r *Request, n *Node) (Code, string) {
	switch {
	case n.Transient == nil:
	case r.Kind == Merge:
		return Transient, "is transient, and merges no results"
	case n.TimeLeft != 0 && time.Duration(r.Job.Task.Timeout) > n.TimeLeft: // a split too, or the node would seem useful to its pool
		return Transient, fmt.Sprintf("leaves before the task's timeout of %v would pass", r.Job.Task.Timeout)
	}
	return "", ""
}

// rejectPublisher returns why a node cannot publish the result.
func rejectPublisher(r *Request, n *Node) (Code, string) {
	if code, reason := match.CheckDestination(n.Node, r.Publish, r.Job.Namespace); code != "" {
		return code, reason
	}
	if s, _ := match.Destination(n.Node, r.Publish, r.Job.Namespace); !s.Shared && r.Writer != "" && n.ID != r.Writer {
		return Pinned, fmt.Sprintf("the result was written by node %s, in a directory that is not shared", r.Writer)
	}
	return "", ""
}

// applyPin keeps a run on one view of its files. After a node has listed them (the pin), only that node may work on the
// run. If it read only shared directories, all nodes that share them may.
func applyPin(r *Request, candidates []candidate, inputs []match.Input, rejected *reasonSet) []candidate {
	if r.Kind == Merge || r.Kind == Reduce || r.Bound != nil ||
		!slices.ContainsFunc(inputs, func(x match.Input) bool { return x.Scheme == "file" }) {
		return candidates
	}
	var regions []candidate // each region pins its own files
	candidates = slices.DeleteFunc(candidates, func(c candidate) bool {
		if c.Region {
			regions = append(regions, c)
		}
		return c.Region
	})
	return append(applyLocalPin(r, candidates, inputs, rejected), regions...)
}

// applyLocalPin is applyPin for the nodes of this region.
func applyLocalPin(r *Request, candidates []candidate, inputs []match.Input, rejected *reasonSet) []candidate {
	pinIndex := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.ID == r.Pin })
	exclusive := pinIndex >= 0 && match.ReadsPrivateFiles(r.Nodes[pinIndex].Node, inputs)
	if r.Pin == "" && r.Kind == Partitions {
		// No node has listed the files yet: the first node to work becomes the pin, unless the files are shared.
		shared := slices.IndexFunc(candidates, func(c candidate) bool { return !match.ReadsPrivateFiles(c.Node.Node, inputs) })
		if shared < 0 && len(candidates) > 1 {
			first := pick(Split, candidates).ID
			return slices.DeleteFunc(candidates, func(c candidate) bool {
				if c.ID != first {
					rejected.add(Pinned, fmt.Sprintf("its directories are not shared, and the run's work goes to node %s", first), c.ID)
				}
				return c.ID != first
			})
		}
	}
	if r.Pin == "" && r.Kind == Split {
		return candidates
	}
	return slices.DeleteFunc(candidates, func(c candidate) bool {
		switch {
		case c.ID == r.Pin:
			return false
		case exclusive || pinIndex < 0 && r.Pin != "" && r.Pin != SharedPin:
			rejected.add(Pinned, fmt.Sprintf("the run's files were listed by node %s and are not shared", r.Pin), c.ID)
			return true
		case match.ReadsPrivateFiles(c.Node.Node, inputs) && (len(candidates) > 1 || r.Pin == SharedPin):
			rejected.add(Pinned, "its directories are not shared, and the run uses shared ones", c.ID)
			return true
		}
		return false
	})
}

// initialRegionSlots is how many executions a region gets before it has reported its capacity.
const initialRegionSlots = 16

// slots returns how many executions of the job a node runs concurrently, as measured there or else at first, and the resource that limits
// them. The given one limits its reservations.
func slots(n *Node, j *sheaf.Job, resource string) (int, string) {
	switch {
	case n.Width.Memory > 0:
		return n.Slots, "memory"
	case n.Width.Cores > 0:
		return n.Slots, "cores"
	case n.Slots > 0:
		return n.Slots, resource
	case n.Region:
		return initialRegionSlots, "room"
	}
	return InitialSlots(n.Node, &j.Task), resource
}
