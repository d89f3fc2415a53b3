package shard

import (
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Member is an upstream partition that a partition of a linked stage reads. The shard has a directory atom for it, at the mount of its
// input. The members of one input are in ascending order.
type Member struct {
	Partition int
	Prefix    string // that the task sees before each top-level name
	Listed    uint64 // with a glob: the digest of the outputs that it was applied to, or 0 if there were none
}

const memberTag = "member:"

// Atom returns the atom of a member of an input. A task that runs on an empty input cannot reuse one that was passed over, so the
// identity also says which of the two the input wants.
func (m Member) Atom(in *sheaf.Input) Atom {
	tag := memberTag + strconv.Itoa(m.Partition) + ":" + strconv.FormatUint(m.Listed, 36) + ":" + m.Prefix
	if in.AllowEmpty {
		tag += ":empty"
	}
	return Atom{Path: in.Mount, Input: in.Name, Dir: true, Tag: tag}
}

// ParseMember returns the member that the identity of an atom names. ok is false for any other atom.
func ParseMember(identity string) (m Member, ok bool) {
	rest, ok := strings.CutPrefix(identity, memberTag)
	if !ok {
		return m, false
	}
	partition, rest, _ := strings.Cut(rest, ":")
	listed, rest, _ := strings.Cut(rest, ":")
	m.Prefix, _, _ = strings.Cut(rest, ":")
	n, err := strconv.ParseUint(partition, 10, 31)
	if m.Partition = int(n); err == nil {
		m.Listed, err = strconv.ParseUint(listed, 36, 64)
	}
	return m, err == nil
}

// memberPrint returns the part of an identity that belongs in a fingerprint. A member may move, and the log compares its outputs.
func memberPrint(identity string) string {
	rest, ok := strings.CutPrefix(identity, memberTag)
	if !ok {
		return identity
	}
	_, rest, _ = strings.Cut(rest, ":")
	_, rest, _ = strings.Cut(rest, ":")
	return memberTag + rest
}
