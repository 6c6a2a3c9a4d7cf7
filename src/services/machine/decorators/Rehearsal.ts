/**
 * Checks the commands in the log when a node starts, for a machine whose `apply` the program has
 * wrapped. Only the wrapper knows how it changes a command. So each command that a change of the
 * schema may affect is *rehearsed*: passed through the wrapper, but not applied.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { areSame } from "../../../support/Bytes.ts"
import { isBookkeeping } from "../encoding/OwnEntryKinds.ts"
import type { CommandReader, Stored } from "../interface/CommandChecks.ts"
import type { Committed } from "../interface/Requests.ts"

interface Wrapper {
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Returns the bytes that the wrapper passes to the inner `apply` for a command, or `undefined` if
   * the wrapper fails first. The wrapper is interrupted at that call, so the inner machine applies
   * nothing.
   */
  readonly rehearse: (committed: Committed) => Effect.Effect<ReadonlyArray<Uint8Array> | undefined>
}

/**
 * Returns true if a command needs a rehearsal. A command that only the wrapper can unpack, such as
 * a compressed one, needs no rehearsal if there is no record of the schema that wrote it. Nothing
 * then suggests that the schema has changed. And a rehearsal fails if the wrapper keeps a state, so
 * it would keep such a server from starting for no reason. The command is checked when it is
 * applied instead.
 */
const isInDoubt = (reader: CommandReader, { committed: { command }, writers }: Stored): boolean =>
  reader.isEncoded(command)
    ? reader.problem(command, writers) !== undefined
    : !reader.isSafe(writers) && !isBookkeeping(command)

const stateful = "has an earlier schema, and cannot be checked because the wrapper of apply keeps a state"

const problemOf = Effect.fnUntraced(function*(wrapper: Wrapper, reader: CommandReader, { committed, writers }: Stored) {
  const passed = yield* wrapper.rehearse(committed)
  if (passed === undefined) return "has an earlier schema, and the wrapper of apply fails at it"
  const problem = passed.map((command) => reader.problem(command, writers)).find((found) => found !== undefined)
  if (problem !== undefined) return problem
  // Rehearse again to detect a wrapper that remembers commands. A wrapper that drops duplicates,
  // for example, would take the real application of this command for a duplicate of the rehearsal.
  const again = yield* wrapper.rehearse(committed)
  const isRepeated = again?.length === passed.length
    && again.every((command, i) => areSame(command, passed[i] ?? command))
  return isRepeated ? undefined : stateful
})

/** Returns the reason why this program must not apply the commands, if there is one. */
export const problem = Effect.fnUntraced(function*(
  wrapper: Wrapper,
  reader: CommandReader,
  commands: ReadonlyArray<Stored>
): Effect.fn.Return<string | undefined> {
  const doubtful = commands.filter((stored) => isInDoubt(reader, stored))
  const [first] = doubtful
  if (first === undefined) return undefined
  const state = Effect.flatMap(wrapper.snapshot, Stream.mkUint8Array)
  const before = yield* state
  for (const stored of doubtful) {
    const found = yield* problemOf(wrapper, reader, stored)
    if (found !== undefined) return `the command of entry ${stored.committed.index} ${found}`
  }
  return areSame(before, yield* state) ? undefined : `the command of entry ${first.committed.index} ${stateful}`
})
