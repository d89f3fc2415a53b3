// Package chain decides which slices of a standing job need a run, by comparing them with the slices of the jobs above it. It is a pure
// function of a snapshot. ../DESIGN.md defines the terms, and testdata has scenarios.
//
// # States
//
// A slice stores only what has happened to it; see the methods of [state.Slice]. What it needs follows from its row, which adds the
// results that it would read now:
//
//	lacks a result   a job above has no result for it                          it waits, or is blocked
//	mixed            its edges deliver different runs of a fork                it waits for the slower branch
//	ready            neither of those                                          it can run
//	current          ready, and its last run stands for exactly those results  it needs no run
//	due              not current, and it has news or a join waits for it       it gets a step once it is ready
//	abandoned        a user has skipped it, or the slice that it waits for     it needs no run
//
// A slice that is ready, but neither current nor due, is outdated. Only a backfill runs it.
//
// # Invariants
//
// A step never mixes the runs of a fork. It reads the results of a ready row, or else exactly those that the slice has read before.
//
// A slice never reads another day in the place of its own. If an input is matched by date, the slice waits for that date, however many
// later ones arrive. It holds up no other slice meanwhile.
//
// A lookup never reads a later date if an earlier one has a result.
//
// A result makes a matched slice due only if it was recorded after the job began to follow its producer, and after the slice was skipped.
// So a new follower and an upgrade repeat no history, apart from the newest slice.
//
// A new result of a lookup makes only the newest slice due. An older slice follows only if a join below cannot agree without it.
//
// A slice whose last run is current gets no further step without a [Step.Cause]. So a failure is not repeated until something changes.
//
// A slice is not forgotten while a lead has it, because it would run again.
//
// A [Cursor] never changes a plan. It only leaves out the slices for which the plan would have nothing.
//
// # A join
//
// Jobs b and c follow a, and d follows both. So a is a fork, and d is its join. For Monday, all have run on a's first result, a1:
//
//  1. a runs again, as a2. The rows of b and c have news, and get steps.
//  2. b has finished on a2, and c still has its result of a1. d's row has news, but is mixed, so it waits.
//  3. a runs once more, as a3. Because b has begun with a2, both branches are still offered a2. Their rows are held.
//  4. c has finished on a2. d's row is ready, and its step reads a2 through both edges.
//  5. Once d has started, a3 is offered to b and c.
//
// Without the third step, branches that are slower than their fork would never meet. testdata/join.txt plays this example.
//
// # A lookup
//
// Job c has the days of a, and also follows b, which builds a model and has no parameter. So they share no value, and b is a lookup:
//
//  1. a delivers Monday. c's Monday waits until b has any result, and then reads that.
//  2. a delivers Tuesday. c's Tuesday reads the same result of b.
//  3. b runs again. Both rows are no longer current, but only Tuesday is the newest slice and is due. Monday is outdated.
//  4. a corrects Monday. That is news for c's Monday, which now reads the new model too.
//
// testdata/lookup.txt plays this example.
package chain
