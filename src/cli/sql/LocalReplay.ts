/**
 * Restores a cluster's snapshot and applies the log entries after it, in this process and without
 * Raft, to get the SQLite file of one database. The key-value store and the other databases are
 * replayed too. A SQL transaction may also use keys or jobs, so whether it takes effect can depend
 * on those state machines.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Stream from "effect/Stream"
import { join } from "node:path"
import * as KeyValueStore from "../../features/KeyValueStore.ts"
import { queries } from "../../features/sql/model/Messages.ts"
import * as Machine from "../../features/sql/server/Machine.ts"
import { decodeEntries } from "../../layers/wire/EntryCodec.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import * as NamedContent from "../../services/named-machines/NamedContent.ts"
import * as Replay from "../../services/node/recovery/Replay.ts"
import * as ReplayContent from "../../services/node/recovery/ReplayContent.ts"
import * as SessionContent from "../../services/snapshot-content/SessionContent.ts"
import { StateMachine } from "../../services/StateMachine.ts"
import { databaseOf } from "../../services/status/MachineStatus.ts"
import { StorageError } from "../../services/Storage.ts"

/** The bytes of a snapshot that holds a state and the log entries after it (`ReplayContent.ts`). */
type Content = Stream.Stream<Uint8Array, StorageError>

/** Returns the snapshot's state machines, except for the key-value store. */
export const machinesIn = Effect.fnUntraced(
  function*(content: Content) {
    let heads: ReadonlyArray<NamedContent.Head> = []
    const { state } = yield* ReplayContent.open(content)
    yield* SessionContent.read(state, (whole) =>
      NamedContent.read<StorageError | "Enough">(whole, {
        begin: (found) => void (heads = found),
        store: () => Effect.fail("Enough"),
        machine: () => Effect.void
      })).pipe(Effect.catchIf((error) => error === "Enough", () => Effect.void))
    return heads
  },
  Effect.scoped,
  Effect.catchDefect((defect) =>
    Effect.fail(new StorageError({ reason: "Unsupported", path: "snapshot", message: Reply.describe(defect) }))
  )
)

/** A stub that ignores all commands. It replaces the user's machines, whose code `titan` lacks. */
const skipping = Layer.succeed(StateMachine)({
  apply: (commands) => Effect.succeed(commands.map(() => Reply.unreadable)),
  query: () => Effect.succeed(Reply.unreadable),
  snapshot: Effect.die(new Error("an export takes no snapshot")),
  restore: () => Effect.void,
  levels: { supported: Number.MAX_SAFE_INTEGER, neededFor: () => 0 }
})

/**
 * Wraps a database's state machine so that it doesn't build its SQLite file, which isn't needed.
 * The machine can apply commands without the file, and builds the file only after its `attach` hook
 * was called, so this layer disables that hook.
 */
const withoutFile = Layer.effect(
  StateMachine,
  Effect.map(
    StateMachine,
    (machine) => ({ ...machine, nodeHooks: { ...machine.nodeHooks, attach: () => {}, canSnapshot: Effect.void } })
  )
)

interface Options {
  readonly content: Content
  /** An empty folder for the files of the databases. */
  readonly folder: string
  /** The name of the state machine of the database whose file is wanted. */
  readonly machine: string
  /** The names of all state machines except the key-value store. */
  readonly machines: ReadonlyArray<string>
}

const anyRead = queries.encode({ _tag: "Read", statement: { sql: "select 1", values: [] } })

/** Returns the closed file of the database, and the revision of its last write. */
export const run = Effect.fnUntraced(function*({ content, folder, machine: wanted, machines }: Options) {
  const fileOf = (name: string): string => join(folder, `${machines.indexOf(name)}.db`)
  const layerOf = (name: string): Layer.Layer<StateMachine> => {
    if (databaseOf(name) === undefined) return skipping
    const database = Machine.layer({ path: fileOf(name), isInThread: true })
    return name === wanted ? database : Layer.provide(withoutFile, database)
  }
  const all = KeyValueStore.layerWithMachines(Object.fromEntries(machines.map((name) => [name, layerOf(name)])))
  const file = fileOf(wanted)
  const replayed = Effect.gen(function*() {
    const machine = yield* StateMachine
    yield* Replay.apply(machine, { content, decodeEntries })
    // Check with a read that the file is complete. On a full disk, commits stay in memory, and a
    // read fails unless the file has all of them.
    if (Reply.isFailure(yield* machine.query(NamedRequests.encode(wanted, anyRead)))) {
      return yield* new StorageError({ reason: "Failed", path: file, message: `cannot write ${file}. Free some space` })
    }
    return machine.machines?.statuses?.().find(({ name }) => name === wanted)?.revision ?? 0
  })
  return { file, revision: yield* Effect.provide(replayed, all) }
})
