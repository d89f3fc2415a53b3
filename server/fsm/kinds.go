package fsm

import (
	"fmt"
	"reflect"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits for the encoded size of a command.
const (
	MaxCommand     = 64 << 10 // one entry must not block the log's stream
	MaxRegisterJob = 1 << 20  // of a command with a job, with its environment and configuration
)

// kind describes one kind of command.
type kind struct {
	number  protoreflect.FieldNumber // in Command.body; part of the log's format
	name    string
	apply   func(*step, *Command) error
	effects func(body proto.Message, e *Effects)
}

// kinds has a row for every kind of command: its number, which is never reused, how it is applied, and the work that it causes on the
// leader (see [Effects]).
var kinds = [...]kind{
	newKind(2, (*step).bootstrap, noEffects),
	newKind(3, (*step).registerNode, changesNodes),
	newKind(4, (*step).setNodeEligibility, changesNodes),
	newKind(5, (*step).nodeLost, changesNodesAndAnyRun),
	newKind(6, (*step).registerJob, changesRun),
	newKind(7, (*step).putChunk, (*PutChunk).effects),
	newKind(8, (*step).sealManifest, (*SealManifest).effects),
	newKind(9, (*step).applyPlan, (*ApplyPlan).effects),
	newKind(10, (*step).commitPartitions, (*CommitPartitions).effects),
	newKind(11, (*step).release, (*Release).effects),
	newKind(12, (*step).cancelRun, changesRun),
	newKind(13, (*step).retryRun, (*RetryRun).effects),
	newKind(14, (*step).invalidateOutput, (*InvalidateOutput).effects),
	newKind(15, (*step).sealResult, (*SealResult).effects),
	newKind(16, (*step).setImageDigest, changesRun),
	newKind(17, (*step).nodePrepareFailed, (*NodePrepareFailed).effects),
	newKind(18, (*step).advanceTime, changesNodesAndAnyRun),
	newKind(19, (*step).deleteRun, (*DeleteRun).effects),
	newKind(20, (*step).reapRuns, noEffects),
	newKind(21, (*step).changeRun, (*ChangeRun).effects),
	newKind(23, (*step).changeNode, (*ChangeNode).effects),
	newKind(24, (*step).moveOutputs, noEffects),
	newKind(25, (*step).writeACL, noEffects),
	newKind(26, (*step).writeNamespace, (*WriteNamespace).effects),
	newKind(27, (*step).writeSecret, noEffects),
	newKind(28, (*step).setOperator, (*SetOperator).effects),
	newKind(30, (*step).adoptOutputs, changesRun),
	newKind(33, (*step).noteConflict, changesRun),
	newKind(34, (*step).raiseLevel, (*RaiseLevel).effects),
	newKind(35, (*step).followAccess, noEffects),
	newKind(40, (*step).changeShare, changesRunAndKills),
	newKind(41, (*step).regionSilent, changesRunAndKills),
	newKind(42, (*step).removeRegion, (*RemoveRegion).effects),
	newKind(43, (*step).acceptRegion, noEffects),
	newKind(50, (*step).writeStanding, (*WriteStanding).effects),
	newKind(51, (*step).startStanding, (*StartStanding).effects),
	newKind(52, (*step).confirmNotices, noEffects),
	newKind(70, (*step).writeJoinToken, noEffects),
	newKind(53, (*step).writeUpload, (*WriteUpload).effects),
	newKind(71, (*step).writeMember, (*WriteMember).effects),
	newKind(72, (*step).nodeOutOfMemory, (*NodeOutOfMemory).effects),
	newKind(73, (*step).rejectTask, changesRunAndKills),
	newKind(74, (*step).updateSlice, changesSlices),
	newKind(75, (*step).blockSlice, changesSlices),
	newKind(76, (*step).skipSlice, changesSlices),
	newKind(77, (*step).forgetSlices, changesSlices),
	newKind(78, (*step).noteStuck, noEffects),
	newKind(79, (*step).changeCopies, (*ChangeCopies).effects),
}

// newKind returns the row for commands with a body of type T.
func newKind[T Body](number protoreflect.FieldNumber, apply func(*step, T) error, effects func(T, *Effects)) kind {
	return kind{
		number: number,
		name:   reflect.TypeFor[T]().Elem().Name(),
		apply: func(s *step, c *Command) error {
			_, body := c.body()
			return apply(s, body.(T))
		},
		effects: func(body proto.Message, e *Effects) { effects(body.(T), e) },
	}
}

// Body is the body of a command. Its marker method lets the compiler reject other messages, such as a whole [Command].
type Body interface {
	proto.Message
	isBody()
}

func (*AcceptRegion) isBody()       {}
func (*AdoptOutputs) isBody()       {}
func (*AdvanceTime) isBody()        {}
func (*ApplyPlan) isBody()          {}
func (*BlockSlice) isBody()         {}
func (*Bootstrap) isBody()          {}
func (*CancelRun) isBody()          {}
func (*ChangeCopies) isBody()       {}
func (*ChangeNode) isBody()         {}
func (*ChangeRun) isBody()          {}
func (*ChangeShare) isBody()        {}
func (*CommitPartitions) isBody()   {}
func (*ConfirmNotices) isBody()     {}
func (*DeleteRun) isBody()          {}
func (*FollowAccess) isBody()       {}
func (*ForgetSlices) isBody()       {}
func (*InvalidateOutput) isBody()   {}
func (*MoveOutputs) isBody()        {}
func (*NodeLost) isBody()           {}
func (*NodeOutOfMemory) isBody()    {}
func (*NodePrepareFailed) isBody()  {}
func (*NoteConflict) isBody()       {}
func (*NoteStuck) isBody()          {}
func (*PutChunk) isBody()           {}
func (*RaiseLevel) isBody()         {}
func (*ReapRuns) isBody()           {}
func (*RegionSilent) isBody()       {}
func (*RegisterJob) isBody()        {}
func (*RegisterNode) isBody()       {}
func (*RejectTask) isBody()         {}
func (*Release) isBody()            {}
func (*RemoveRegion) isBody()       {}
func (*RetryRun) isBody()           {}
func (*SealManifest) isBody()       {}
func (*SealResult) isBody()         {}
func (*SetImageDigest) isBody()     {}
func (*SetNodeEligibility) isBody() {}
func (*SetOperator) isBody()        {}
func (*SkipSlice) isBody()          {}
func (*StartStanding) isBody()      {}
func (*UpdateSlice) isBody()        {}
func (*WriteACL) isBody()           {}
func (*WriteJoinToken) isBody()     {}
func (*WriteMember) isBody()        {}
func (*WriteNamespace) isBody()     {}
func (*WriteSecret) isBody()        {}
func (*WriteStanding) isBody()      {}
func (*WriteUpload) isBody()        {}

// bodyOneof describes Command.body. Descriptors are not available yet while package variables are initialized.
var bodyOneof = sync.OnceValue(func() protoreflect.OneofDescriptor {
	return new(Command).ProtoReflect().Descriptor().Oneofs().ByName("body")
})

// NewCommand returns the command with a body, such as a [*CancelRun].
func NewCommand(body Body) *Command {
	c, m, fields := new(Command), body.ProtoReflect(), bodyOneof().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); f.Message() == m.Descriptor() {
			c.ProtoReflect().Set(f, protoreflect.ValueOfMessage(m))
			return c
		}
	}
	panic(fmt.Sprintf("fsm: Command.body has no field of type %T", body))
}

// body returns the body of c and its field number, or 0 and nil.
func (c *Command) body() (protoreflect.FieldNumber, proto.Message) {
	m := c.ProtoReflect()
	if f := m.WhichOneof(bodyOneof()); f != nil {
		return f.Number(), m.Get(f).Message().Interface()
	}
	return 0, nil
}

// jobCarrier is a body that may carry a job.
type jobCarrier interface{ GetJobJson() []byte }

// JobJSON returns the encoded job that c carries, or nil.
func (c *Command) JobJSON() []byte {
	_, body := c.body()
	if x, ok := body.(jobCarrier); ok {
		return x.GetJobJson()
	}
	return nil
}

// lookupKind returns the row of c in kinds and the body of c, or nil.
func lookupKind(c *Command) (*kind, proto.Message) {
	number, body := c.body()
	for i := range kinds {
		if kinds[i].number == number {
			return &kinds[i], body
		}
	}
	return nil, nil
}

// kindOf returns the kind of a command. It fails if the command has an unknown field.
func kindOf(c *Command) (*kind, error) {
	if hasUnknownFields(c.ProtoReflect()) {
		return nil, fmt.Errorf("%w: start a newer one", ErrUnknownCommand)
	}
	if k, _ := lookupKind(c); k != nil {
		return k, nil
	}
	return nil, fmt.Errorf("%w: it has no kind", ErrUnknownCommand)
}

// hasUnknownFields reports whether m or a message in it has a field that this version does not know. Ignoring such a field
// would make servers of different versions diverge.
func hasUnknownFields(m protoreflect.Message) bool {
	if len(m.GetUnknown()) > 0 {
		return true
	}
	for _, f := range messageFields(m.Descriptor()) {
		if !m.Has(f) {
			continue
		}
		if !f.IsList() {
			if hasUnknownFields(m.Get(f).Message()) {
				return true
			}
			continue
		}
		for l, i := m.Get(f).List(), 0; i < l.Len(); i++ {
			if hasUnknownFields(l.Get(i).Message()) {
				return true
			}
		}
	}
	return false
}

// messageFieldCache caches the fields that hold messages, by the name of the message that has them. Checking all fields of each
// command would cost as much as decoding it.
var messageFieldCache sync.Map // protoreflect.FullName to []protoreflect.FieldDescriptor

func messageFields(d protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	if cached, ok := messageFieldCache.Load(d.FullName()); ok {
		return cached.([]protoreflect.FieldDescriptor)
	}
	var list []protoreflect.FieldDescriptor
	for i := range d.Fields().Len() {
		if f := d.Fields().Get(i); f.Message() != nil && !f.IsMap() { // the maps of commands hold only strings
			list = append(list, f)
		}
	}
	messageFieldCache.Store(d.FullName(), list)
	return list
}

// Encode returns the log entry for a command. It rejects a command that exceeds the limit of its kind as TooLarge.
func Encode(c *Command) ([]byte, error) {
	limit := MaxCommand
	_, body := c.body()
	if _, ok := body.(jobCarrier); ok || c.GetWriteUpload() != nil {
		limit = MaxRegisterJob
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode a command: %w", err)
	}
	if len(b) > limit {
		return nil, sheaf.TooLarge.Errorf("the command has %d bytes", len(b)).WithLimitf("%d KiB", limit>>10)
	}
	return b, nil
}
