/** The databases of one server. A server without any loads neither this module nor SQLite. */
import * as Effect from "effect/Effect"
import { resolve } from "node:path"
import type { Machines } from "../../KeyValueStore.ts"
import type { Client, OwnDatabase } from "../client/Access.ts"
import * as Database from "../Database.ts"
import type { Additions } from "../engine/UserFunctions.ts"
import { machinePrefix, ownMigrationWaitMs } from "../model/Limits.ts"
import type { DatabaseOptions } from "../model/Options.ts"
import * as Machine from "./Machine.ts"
import type { Migration } from "./migrations/MigrationFiles.ts"
import { MigrationGate } from "./migrations/MigrationGate.ts"
import * as Migrations from "./migrations/Migrations.ts"
import type { LocalDatabase } from "./reads/LocalDatabase.ts"
import type * as LocalReads from "./reads/LocalReads.ts"

/** A database whose options are checked, and whose migrations are read. */
export interface Described extends Pick<DatabaseOptions, "bytesMax" | "recordsChanges"> {
  readonly statementMsMax?: number | undefined
  readonly transactionIdleMs?: number | undefined
  readonly name: string
  readonly additions?: Additions
  readonly statementBytesMax?: number
  readonly migrations: ReadonlyArray<Migration>
  /** The path of the directory for migrations. Present only if it contains no migration. */
  readonly emptyDirectory?: string
}

export interface Databases {
  /** A state machine for each database, with its file in the data directory. */
  readonly machines: Machines
  /** The databases whose state machines have been built so far, by name. */
  readonly opened: ReadonlyMap<string, LocalDatabase>
  /** Returns the machines for one server of a test cluster. They start no processes. */
  readonly inThread: (directory: string) => Machines
  /** Applies the migrations. `local` is a client that asks only this server. */
  readonly migrate: (cluster: Client, local: Client) => Effect.Effect<void>
  /**
   * Returns, for each database by name, the functions with which the application inside this server
   * waits for the migrations and reads the local file.
   */
  readonly own: (url: string, deadlineMs?: number) => ReadonlyMap<string, OwnDatabase>
}

const migrate = ({ migrations, name }: Described, gate: MigrationGate, cluster: Client, local: Client) =>
  Migrations.apply({
    cluster: Database.make(cluster, name),
    local: Database.make(local, name),
    onDelay: (reason) => gate.delay = reason
  }, migrations).pipe(
    Effect.matchEffect({
      onSuccess: () => Effect.sync(() => gate.end()),
      // If a migration fails, log the error but keep running, because the cluster may need this
      // server's vote.
      onFailure: ({ message }) => {
        const advice = `${message}; then start the server again`
        return Effect.map(Effect.logError(advice), () => gate.end(advice))
      }
    }),
    Effect.annotateLogs({ database: name })
  )

const warnIfEmpty = ({ emptyDirectory: directory, name }: Described): Effect.Effect<void> =>
  directory === undefined ? Effect.void : Effect.annotateLogs(
    Effect.logWarning("found no migrations; the names of their files must end with .sql"),
    { database: name, directory }
  )

export const fileOf = (directory: string, name: string): string => resolve(directory, "sql", `${name}.db`)

export const make = (described: ReadonlyArray<Described>, directory: string): Databases => {
  const all = described.map((one) => [one, new MigrationGate(one.name, one.migrations.length > 0)] as const)
  const localReads = new Map<string, LocalReads.Read>()
  const opened = new Map<string, LocalDatabase>()
  const machinesIn = (folder: string, own: (name: string) => Partial<Machine.Options>): Machines =>
    Object.fromEntries(all.map(([{ name, ...options }, gate]) => [
      machinePrefix + name,
      Machine.layer({ ...options, gate, path: fileOf(folder, name), ...own(name) })
    ]))
  return {
    machines: machinesIn(directory, (name) => ({
      onLocalReads: (read) => localReads.set(name, read),
      onOpen: (database) => opened.set(name, database)
    })),
    opened,
    inThread: (folder) => machinesIn(folder, () => ({ isInThread: true })),
    migrate: (cluster, local) =>
      Effect.forEach(all, ([one, gate]) => gate.isOpen ? warnIfEmpty(one) : migrate(one, gate, cluster, local), {
        concurrency: "unbounded",
        discard: true
      }),
    own: (url, deadlineMs = ownMigrationWaitMs) =>
      new Map(all.map(([{ name }, gate]) => [name, {
        migrating: () => gate.isOpen ? undefined : gate.enter(url, deadlineMs),
        readStale: (statement, minIndex) => localReads.get(name)?.(statement, minIndex)
      }]))
  }
}
