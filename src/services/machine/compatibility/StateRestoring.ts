/** Refuses a stored state that this program's schema can't read completely. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { StorageError } from "../../Storage.ts"
import * as Reply from "../encoding/Reply.ts"
import * as SchemaChanges from "../encoding/SchemaChanges.ts"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Format } from "../interface/Extensions.ts"
import type { StateMachine } from "../interface/MachineService.ts"

/**
 * Names a part, such as a field, that the stored state's schema has and this program's schema
 * lacks. If it is set, `StateContent.read` refuses a state that has data in such a part. This is a
 * context reference so that it reaches the machine even if the program wraps `restore`.
 */
export const LostPart = Context.Reference<string | undefined>("titan/LostPart", { defaultValue: () => undefined })

/**
 * Titan's feature level in the snapshot that a machine is restoring. The machine needs it to read
 * the snapshot, but the node otherwise tells the machine the level only after the restore.
 */
export const SnapshotLevel = Context.Reference<number>("titan/SnapshotLevel", { defaultValue: () => 0 })

export const refused = (problem: string, advice: string): StorageError =>
  new StorageError({
    reason: "Unsupported",
    path: "state machine",
    message: `${problem}. Nothing was changed. ${advice}`,
    problem
  })

export const keepState =
  "Keep the old types: add an optional field instead, or convert the old form with Schema.decodeTo. Or declare the change with upgrade. Until then, start the version that last ran "
  + "here, which can read this state"

export const keepOrder =
  "Declare the change with upgrade, and convert the map there, such as with Table.fromIterable. Until then, start "
  + "the version that last ran here, which can read this state"

/**
 * Returns the changes in the schema of the state. Fails if this program would misread a stored
 * state.
 */
export const stateChangesSince = (
  stored: SchemaLayout | undefined,
  { state }: Format
): Effect.Effect<SchemaChanges.Changes | undefined, StorageError> => {
  if (stored === undefined || state === undefined) return Effect.undefined
  const changes = SchemaChanges.between(stored, state, "state")
  if (changes.misread === undefined) return Effect.succeed(changes)
  const advice = SchemaChanges.reordering(stored, state) === undefined ? keepState : keepOrder
  return Effect.fail(
    refused(`this program's schema of the state does not fit the stored one: ${changes.misread}`, advice)
  )
}

export type Restore<A, E = StorageError> = (machine: StateMachine["Service"]) => Effect.Effect<A, E>

/**
 * Runs `restore`, which puts the stored state into the machine. Dies with a `StorageError` if the
 * machine's schema refuses the state, or drops the part that `lost` names.
 */
export const restoring = <A, E>(
  machine: StateMachine["Service"],
  { initial }: Format,
  restore: Restore<A, E>,
  lost: string | undefined
): Effect.Effect<A, E> => {
  if (initial === undefined) return restore(machine)
  return Effect.catchDefect(
    Effect.provideService(restore(machine), LostPart, lost),
    (cause) =>
      Effect.die(
        cause instanceof StorageError
          ? cause
          : refused(`this program cannot read the stored state (${Reply.describe(cause)})`, keepState)
      )
  )
}
