/**
 * Checks at the start of a node that its program can correctly read every command of the log. Also
 * gives the state machine the initial state that the log began with, even if the program now has
 * another one.
 *
 * If a schema has changed since the log was written, commands may be refused, or silently read as
 * other values, and acknowledged writes would be lost. The node then refuses to start.
 * `CommandGuard.ts` does the same for commands that are committed later, and both rely on the
 * *notes*: a record beside the log of the schemas that it was written with (`SchemaNotes.ts`).
 */
import * as Effect from "effect/Effect"
import * as Configuration from "../../../domain/Configuration.ts"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as Levels from "../../../domain/Levels.ts"
import { areSame } from "../../../support/Bytes.ts"
import { hasFeature } from "../../../support/Features.ts"
import { type Recovered, type Storage, StorageError } from "../../Storage.ts"
import { owning } from "../decorators/OwnedResults.ts"
import { isOpening } from "../encoding/NamedRequests.ts"
import * as Reply from "../encoding/Reply.ts"
import * as SchemaNotes from "../encoding/SchemaNotes.ts"
import * as VersionEntries from "../encoding/VersionEntries.ts"
import type { CommandChecks, Stored } from "../interface/CommandChecks.ts"
import { commandIn, commandsAfter } from "../interface/EntryCommand.ts"
import type { Format } from "../interface/Extensions.ts"
import type { StateMachine } from "../interface/MachineService.ts"
import * as CommandGuard from "./CommandGuard.ts"
import * as CommandLevels from "./CommandLevels.ts"
import * as FirstStates from "./FirstStates.ts"
import * as NeededKeys from "./NeededKeys.ts"
import * as NeededVersions from "./NeededVersions.ts"
import { keepState, refused, type Restore, restoring, stateChangesSince } from "./StateRestoring.ts"

const keepCommands =
  `Keep all parts of the old schema, and add new ones as optional fields or as new members of a union. Or declare the change with upgrade (docs/change-machines.md). Or ${CommandGuard.replaceCommands}`

const levelsOf = ({ entries, snapshot: { level } }: Recovered): Levels.Levels =>
  Levels.appended(level === undefined ? [] : [level], entries)

/**
 * Returns the log index from which servers apply every command that the leader has accepted, even
 * if their own checks refuse it (`LeaderTrust.ts`).
 */
export const leaderChecksFrom = (recovered: Recovered, ofTitan: (logged: number) => number): LogIndex =>
  levelsOf(recovered).find(({ level }) => hasFeature({ level: ofTitan(level) }, "leaderChecks"))?.index ?? Infinity

/**
 * Like `leaderChecksFrom`, but returns `Infinity` if this server has always been the only member.
 * Such a server has accepted every command itself. If it refuses one now, the program's checks were
 * edited, and the start must report that.
 */
const trustedFrom = (recovered: Recovered, ofTitan: (logged: number) => number): LogIndex => {
  const hasChanges = recovered.entries.some(({ payload }) => payload._tag === "Configuration")
  if (!hasChanges && Configuration.members(recovered.configuration).length === 1) return Infinity
  return leaderChecksFrom(recovered, ofTitan)
}

/**
 * Lists the commands after the snapshot, each with the schemas that may have written it. A command
 * without any known schema is listed only if the storage keeps notes and the command belongs to the
 * machine's running version.
 */
function* unappliedIn(
  recovered: Recovered,
  known: ReadonlyArray<SchemaNotes.Writer>,
  hasNotes: boolean,
  reader: CommandGuard.Reader
): Generator<Stored> {
  const { entries, snapshot } = recovered
  const trustedIndex = trustedFrom(recovered, Levels.ofTitan)
  let writers = known
  let version = reader.running
  for (const { command, index, term } of commandsAfter(entries, snapshot.last.index)) {
    const declared = SchemaNotes.declared(command)
    const switched = VersionEntries.decode(command)
    const present = SchemaNotes.writersAt(writers, index, version)
    if (declared !== undefined) {
      writers = SchemaNotes.withWriter(writers, { from: index + 1, ...declared, isAlone: true })
    } else if (switched !== undefined) version = Math.max(version, switched.version)
    else if (present.length > 0 || (hasNotes && version === reader.running)) {
      yield { committed: { index, term, command }, writers: present, isTrusted: index > trustedIndex }
    }
  }
}

/** Sets the machine to the state that this log began with, and returns that state. */
const begin = ({ initial }: Format, noted: Uint8Array | undefined): Uint8Array | undefined => {
  if (initial === undefined) return undefined
  const own = initial.encoded() ?? initial.encodedEvenIfUnfit?.()
  if (noted === undefined || (own !== undefined && areSame(noted, own))) return own
  initial.replace(noted)
  return noted
}

/**
 * Runs `begin`, and returns the initial state to store in the schema notes. `isNeeded` is false if
 * the server has a snapshot. The initial state is then never used, so it is no error if this
 * program can't read it.
 */
const beginChecked = Effect.fnUntraced(function*(format: Format, noted: Uint8Array | undefined, isNeeded: boolean) {
  const begun = yield* Effect.result(Effect.try({
    try: () => begin(format, noted),
    catch: (cause) =>
      refused(`this program cannot read the state that the log began with (${Reply.describe(cause)})`, keepState)
  }))
  if (begun._tag === "Failure" && isNeeded) return yield* begun.failure
  // A cluster passes this state on in its first snapshot, which needs the same encoding.
  if (isNeeded && format.initial && !format.initial.encoded()) yield* FirstStates.warnOfUnshared("")
  return isNeeded && begun._tag === "Success" ? begun.success : noted
})

/**
 * Turns a defect that is a `StorageError` into a failure. State machines have no typed errors, and
 * die with it if they can't go on.
 */
export const refusing = <A>(restored: Effect.Effect<A, StorageError>): Effect.Effect<A, StorageError> =>
  Effect.catchDefect(
    restored,
    (defect) => defect instanceof StorageError ? Effect.fail(defect) : Effect.die(defect)
  )

/**
 * Removes the log entries that the snapshot covers, if this program would misread them. A follower
 * with the same program would misread them too. Without the entries, this server sends such a
 * follower the snapshot instead.
 */
const withoutTail = Effect.fnUntraced(function*(
  storage: Storage["Service"],
  recovered: Recovered,
  mayMisread: boolean
) {
  const { entries, prev, snapshot: { configuration, last } } = recovered
  if (!mayMisread || last.index <= prev.index) return recovered
  const start = { prev: last, configuration }
  yield* storage.compact(start)
  return { ...recovered, ...start, entries: entries.filter(({ index }) => index > last.index) }
})

/** Calls the machine's optional `reopen`. See `StateMachine.reopen`. */
export const reopen = (
  machine: StateMachine["Service"],
  { entries, prev }: Recovered
): Effect.Effect<number, StorageError> =>
  refusing(machine.reopen?.(({ index, term }) => entries[index - prev.index - 1]?.term === term) ?? Effect.succeed(0))

/**
 * Refuses a log that a machine has written while it ran alone, because the store would skip its
 * commands, and a named machine would begin empty. Only a machine that runs alone writes notes. The
 * store refuses such a machine's snapshot by itself.
 */
const checkNotAlone = Effect.fnUntraced(function*(
  { machineNotes }: Storage["Service"],
  { entries, snapshot }: Recovered,
  commands: ReadonlyArray<Uint8Array>
) {
  if (machineNotes === undefined || snapshot.last.index > 0 || commands.some(isOpening)) return
  if (!entries.some((entry) => commandIn(entry) !== undefined) || (yield* machineNotes.read) === undefined) return
  return yield* refused(
    "the log belongs to a state machine that runs alone, and this program has the key-value store",
    "Start this server with the option stateMachine. The option machines needs a new cluster"
  )
})

/**
 * Restores a machine that has no schemas, such as the key-value store. Then checks the log's
 * commands for the named machines that share its log, if it has any (`NamedMachines`).
 */
const openNamed = Effect.fnUntraced(function*<A>(
  machine: StateMachine["Service"],
  storage: Storage["Service"],
  recovered: Recovered,
  restore: Restore<A>
): Effect.fn.Return<Pick<Opened<A>, "recovered" | "restored">, StorageError> {
  const { machines } = machine
  const restored = yield* refusing(restore(machine))
  if (machines === undefined) return { recovered, restored }
  yield* NeededVersions.check(machine, recovered)
  yield* NeededKeys.check(machine, recovered)
  const { entries, snapshot: { last } } = recovered
  const levels = levelsOf(recovered)
  const unapplied = commandsAfter(entries, last.index).filter(({ command, index }) =>
    !CommandLevels.isTooNew(machine, Levels.at(levels, index))(command)
  )
  const commands = unapplied.map(({ command }) => command)
  yield* checkNotAlone(storage, recovered, commands)
  const trustedIndex = trustedFrom(recovered, Levels.ofMachine)
  const problem = (yield* refusing(Effect.sync(() => machines.problemWith(unapplied, trustedIndex))))
    ?? (yield* machines.rehearse?.(unapplied) ?? Effect.undefined)
  if (problem !== undefined) return yield* refused(problem, keepCommands)
  yield* FirstStates.check(machine, commands)
  return { recovered: yield* withoutTail(storage, recovered, machines.mayMisread()), restored }
})

interface Opened<A> {
  readonly machine: StateMachine["Service"]
  readonly recovered: Recovered
  readonly restored: A
  readonly schemas: Schemas
}

/** The checks of schemas that go on while the node runs. */
export interface Schemas {
  /** The version of each machine in the snapshot, by its name. */
  readonly storedVersions: ReadonlyMap<string, number>
  /**
   * Records that earlier leaders may have used other schemas. It must run before a new server takes
   * part in an existing cluster.
   */
  readonly onJoining: Effect.Effect<void>
  /**
   * Returns the refusal for a command that this program can't read, and `undefined` for others.
   * Such a command must not get into the log, because a later version of the program might be able
   * to read it, and would apply what other servers have refused. The exception is a command that is
   * marked with a higher level (`CommandLevels.ts`): no server applies it before that level.
   */
  readonly refusalOf: (command: Uint8Array) => Uint8Array | undefined
}

const supportedLevel = ({ levels }: StateMachine["Service"]): number => levels?.supported ?? 0

/** Returns the function for `Schemas.refusalOf`, which refuses unreadable commands. */
const refusalsOf = ({ isReadable }: Format, levelMax: number) => (command: Uint8Array): Uint8Array | undefined =>
  isReadable(command) || CommandLevels.read(command).level > levelMax ? undefined : Reply.unreadable

const readNotes = Effect.fnUntraced(function*({ machineNotes }: Storage["Service"], checks: CommandChecks) {
  const stored = machineNotes === undefined ? undefined : yield* machineNotes.read
  const noted = stored === undefined ? undefined : yield* Effect.try({
    try: () => SchemaNotes.notes.decode(stored),
    catch: (cause) =>
      refused(
        `the notes on the state machine cannot be read (${Reply.describe(cause)})`,
        "Start this server with the version of Titan that wrote them, or a later one"
      )
  })
  if (noted === undefined || checks.seesClientBytes || noted.coversWrappers === true) return { stored, noted }
  // The program wraps the machine's `apply`, and these notes are from an earlier Titan, which
  // didn't update the notes of such a machine. The schemas may have changed since, so ignore the
  // ones in the notes.
  const unknown: SchemaNotes.Notes = { writers: [], isUnsure: noted.isUnsure }
  return { stored, noted: unknown }
})

/**
 * Runs `stateChangesSince` for each version of the machine whose state schema is in the notes,
 * because the snapshot may be of any of them. Returns the first part of a stored state that this
 * program's schemas lack, if any.
 */
const lostPartSince = Effect.fnUntraced(function*(noted: SchemaNotes.Notes | undefined, reader: CommandGuard.Reader) {
  let lost: string | undefined
  for (const [version, state] of Object.entries({ 1: noted?.state, ...noted?.laterStates })) {
    const format = reader.formatOf(Number(version))
    const changes = state && format && (yield* stateChangesSince(state, format))
    lost ??= changes?.lost
  }
  return lost
})

type OwnSchemas = Pick<SchemaNotes.Notes, "laterStates" | "state" | "writers">

/**
 * Returns this program's schemas for the notes. It leaves out versions of the machine that haven't
 * run yet, because a later release may still change their schemas.
 */
const withOwnSchemas = (known: OwnSchemas["writers"], from: number, reader: CommandGuard.Reader): OwnSchemas => {
  let writers = known
  const states: Record<string, SchemaNotes.Writer["form"]> = {}
  for (const version of new Set([reader.running, ...known.map((writer) => writer.version ?? 1)])) {
    const format = reader.formatOf(version)
    if (format === undefined) continue
    const own = { from, form: format.command, isAlone: false, ...SchemaNotes.ofVersion(version) }
    writers = SchemaNotes.withWriter(writers, own)
    if (format.state !== undefined) states[version] = format.state
  }
  const { 1: state, ...laterStates } = states
  return { writers, ...(state && { state }), ...(Object.keys(laterStates).length > 0 && { laterStates }) }
}

const openWithoutFormat = Effect.fnUntraced(function*<A>(
  machine: StateMachine["Service"],
  storage: Storage["Service"],
  recovered: Recovered,
  restore: Restore<A>
): Effect.fn.Return<Opened<A>, StorageError> {
  return {
    // Copy the results of a machine that runs alone, because it may reuse their memory.
    // `Combined.ts` does that for named machines.
    machine: machine.machines === undefined ? owning(machine) : machine,
    ...yield* openNamed(machine, storage, recovered, restore),
    schemas: {
      storedVersions: NeededVersions.running(machine),
      onJoining: Effect.void,
      refusalOf: (command) => machine.machines?.refusalOf(command)
    }
  }
})

/**
 * Prepares the machine to continue the log in `storage`. Fails if this program can't. `restore`
 * puts the state of the latest snapshot, if there is one, into the machine.
 */
export const open = Effect.fnUntraced(function*<A>(
  machine: StateMachine["Service"],
  format: Format | undefined,
  storage: Storage["Service"],
  recovered: Recovered,
  restore: Restore<A>
): Effect.fn.Return<Opened<A>, StorageError> {
  if (format === undefined) return yield* openWithoutFormat(machine, storage, recovered, restore)
  const { machineNotes } = storage
  const reader = new CommandGuard.Reader(format, machine)
  const { noted, stored } = yield* readNotes(storage, reader.checks)
  const known = noted?.writers ?? []
  const { last } = recovered.snapshot
  const lost = yield* lostPartSince(noted, reader)
  const first = reader.formatOf(1)
  const initial = first && (yield* beginChecked(first, noted?.initial, last.index === 0))
  // Restore before writing the notes. If the restore fails, the notes must still have the schema
  // with which the stored state was written.
  const restored = yield* refusing(restoring(machine, format, restore, lost))
  // These checks follow the restore, because only the restored state tells which version of the
  // machine the first commands of the log belong to.
  yield* NeededVersions.check(machine, recovered)
  yield* NeededKeys.check(machine, recovered)
  const problem = yield* reader.checkStored(unappliedIn(recovered, known, machineNotes !== undefined, reader))
  if (problem !== undefined) {
    return yield* refused(`this program's schema of commands does not fit the log: ${problem}`, keepCommands)
  }
  yield* FirstStates.check(machine, commandsAfter(recovered.entries, last.index).map(({ command }) => command))
  const mayMisread = reader.mayMisread(SchemaNotes.writersAt(known, last.index + 1, reader.running))
  const log = yield* withoutTail(storage, recovered, mayMisread)
  const lastIndex = Math.max(log.entries.at(-1)?.index ?? 0, log.prev.index, last.index)
  // Find the first index that counts as written with this program's schema. Without earlier notes,
  // that is right after the snapshot: the check above has decoded all later commands, except those
  // that only a wrapper can unpack.
  const next = (known.length === 0 ? last.index : lastIndex) + 1
  const isAssumed = known.length === 0 && !reader.checks.seesClientBytes && machineNotes !== undefined
  const assumedIndex = isAssumed ? lastIndex : noted?.assumedIndex ?? 0
  const guard = yield* CommandGuard.make({
    machine,
    format,
    reader,
    stored,
    save: machineNotes?.write,
    notes: {
      ...withOwnSchemas(SchemaNotes.since(known, last.index, reader.running), next, reader),
      ...(initial === undefined ? {} : { initial }),
      ...(assumedIndex > last.index && { assumedIndex }),
      coversWrappers: true,
      isUnsure: noted?.isUnsure ?? Configuration.isSame(recovered.configuration, Configuration.unknown)
    }
  })
  return {
    machine: guard.machine,
    recovered: log,
    restored,
    schemas: {
      storedVersions: NeededVersions.running(machine),
      onJoining: guard.onJoining,
      refusalOf: refusalsOf(format, supportedLevel(machine))
    }
  }
})
