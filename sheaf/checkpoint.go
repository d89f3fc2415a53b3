package sheaf

// A task with Checkpoint finds the directory CheckpointMount in the variable CheckpointVariable. Its content passes from one attempt at a
// partition to the next.
const (
	CheckpointVariable = "SHEAF_CHECKPOINT_DIR"
	CheckpointMount    = "/run/sheaf-checkpoint"
)
