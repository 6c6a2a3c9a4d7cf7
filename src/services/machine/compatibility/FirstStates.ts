/**
 * Checks the states with which machines begin. Until a snapshot has a machine, a server gets that
 * state from the entry that opens the machine, or that begins it at a later version.
 */
import * as Effect from "effect/Effect"
import type { StorageError } from "../../Storage.ts"
import * as NamedRequests from "../encoding/NamedRequests.ts"
import * as Reply from "../encoding/Reply.ts"
import * as SchemaChanges from "../encoding/SchemaChanges.ts"
import * as VersionEntries from "../encoding/VersionEntries.ts"
import type { Service } from "../interface/MachineService.ts"
import { type Versioned, versionedIn } from "../interface/UpgradeTargets.ts"
import { keepState, LostPart, refused } from "./StateRestoring.ts"

const named = (name: string): string => `the state machine${name && ` ${name}`}`

/** Returns the refusal of a first state, at which this program's schema has failed with `cause`. */
export const unreadable = (name: string, cause: unknown): StorageError =>
  refused(`this program cannot read the state that ${named(name)} began with (${Reply.describe(cause)})`, keepState)

/** Warns of an initial state that the cluster can't pass on to its servers. */
export const warnOfUnshared = (name: string): Effect.Effect<void> =>
  Effect.logWarning(
    `the initial state of ${named(name)} doesn't fit its schema or is too large for the log, so each server begins `
      + "with its own. Give all servers the same initial, without a time or a random value, and edit it only after "
      + "each has a snapshot (titan snapshot take)"
  )

type First = Pick<NamedRequests.Opening, "initial" | "state" | "version">

/** Lists the first states that the machine will take from these commands. */
function* firstStatesOf(
  { commandIn, isOpen, name, versions }: Versioned,
  commands: ReadonlyArray<Uint8Array>
): Generator<First> {
  let isOpened = isOpen()
  let running = versions.running()
  for (const bytes of commands) {
    // Skip the rest of the log, which may be long, as soon as it can have no further first state.
    if (isOpened && running >= versions.newest) return
    const opening = !isOpened && NamedRequests.isOpening(bytes) ? NamedRequests.decodeOpening(bytes) : undefined
    if (opening?.name === name) {
      isOpened = true
      // An opening has no schema if its leader lacked version 1. The machine then begins later.
      if (opening.command !== undefined) yield opening
    }
    const command = running < versions.newest ? commandIn(bytes) : undefined
    const next = command && VersionEntries.decode(command)
    if (next === undefined || next.version <= running) continue
    running = next.version
    if (next.beginning?.length) yield { version: running, initial: new Uint8Array(next.beginning) }
  }
}

const checkOne = ({ name, versions }: Versioned, first: First): Effect.Effect<void, StorageError> => {
  const { initial, state, version = 1 } = first
  const format = versions.formatOf(version)
  if (format?.initial?.tryReading === undefined) return Effect.void
  if (initial === undefined) return warnOfUnshared(name)
  const lost = state && format.state && SchemaChanges.between(state, format.state, "state").lost
  return format.initial.tryReading(initial).pipe(
    Effect.provideService(LostPart, lost),
    Effect.catchDefect((cause) => Effect.fail(unreadable(name, cause)))
  )
}

/**
 * Fails if this program can't read a first state in the log, or would read it only in part. Call it
 * after the machine has restored its snapshot, with the commands that follow that snapshot.
 */
export const check = (machine: Service, commands: ReadonlyArray<Uint8Array>): Effect.Effect<void, StorageError> =>
  Effect.forEach(
    versionedIn(machine),
    (one) => Effect.forEach(firstStatesOf(one, commands), (first) => checkOne(one, first)),
    { discard: true }
  )
