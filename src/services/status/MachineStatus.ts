/** The status of the state machines, such as SQL databases, that run beside the key-value store. */
import * as Schema from "effect/Schema"

/**
 * The result of a comparison of the servers' copies of a SQL database. Equal copies have the same
 * `hash`.
 */
export const Comparison = Schema.Struct({
  revision: Schema.Int,
  hash: Schema.String,
  /** The first tables that differ from those of the server that led the comparison. */
  differing: Schema.Array(Schema.String)
})
export type Comparison = typeof Comparison.Type

/** One server's copy of a state machine. The database `shop` has the name `sql.shop`. */
export const MachineStatus = Schema.Struct({
  name: Schema.String,
  bytes: Schema.Finite,
  /** The log index of the machine's last command. */
  revision: Schema.Int,
  /**
   * The current problem with opening, reading or writing the machine's file. Absent once the
   * problem has gone away.
   */
  writeProblem: Schema.optionalKey(Schema.String),
  /**
   * Present while the machine can't serve requests, which makes the server unready. The value is
   * Loading, Failing, or a word that a later version adds.
   */
  unavailable: Schema.optionalKey(Schema.String),
  /** The latest comparison of the servers' copies. Only servers of feature level 3 make one. */
  comparison: Schema.optionalKey(Comparison),
  /** Counts of events since the server started, for metrics. */
  counts: Schema.optionalKey(Schema.Record(Schema.String, Schema.Finite))
})
export type MachineStatus = typeof MachineStatus.Type

/** Returns the database's name if the machine is an SQL database: `shop` for `sql.shop`. */
export const databaseOf = (machine: string): string | undefined => /^sql\.(.*)$/s.exec(machine)?.[1]

/** Returns the SQL databases of a server, with the prefix `sql.` removed from their names. */
export const databasesIn = (
  { machines = [] }: { readonly machines?: ReadonlyArray<MachineStatus> | undefined }
): ReadonlyArray<MachineStatus> =>
  machines.flatMap((machine) => {
    const name = databaseOf(machine.name)
    return name === undefined || name === "" ? [] : { ...machine, name }
  })

/**
 * Estimates the disk space that the next snapshot takes. `latestBytes` is the size of the latest
 * snapshot, but the databases may have grown since. `sharedBytes` is the part that both snapshots
 * share on the disk, which needs no new space.
 */
export const nextSnapshotBytes = (
  latestBytes: number,
  machines: ReadonlyArray<MachineStatus> = [],
  sharedBytes = 0
): number => Math.max(0, Math.max(latestBytes, machines.reduce((sum, { bytes }) => sum + bytes, 0)) - sharedBytes)
