/** The parts of a database that the libSQL streams of the same server use directly. */
import * as Effect from "effect/Effect"
import type { Counters } from "../../engine/Reader.ts"
import type { MigrationGate } from "../migrations/MigrationGate.ts"
import type { Replica } from "../Replica.ts"
import type { Lent } from "../replica/ReadSnapshots.ts"
import type { SizeLimit } from "../SizeLimit.ts"

export interface LocalDatabase {
  /**
   * Opens a read transaction that sees at least `revision`. The caller must have checked that its
   * client may read. With `isExtra`, the limit on the number of such snapshots doesn't apply.
   */
  readonly snapshot: (revision: number, counters?: Counters, isExtra?: boolean) => Effect.Effect<Lent>
  readonly transactionIdleMs: number
}

interface Parts {
  readonly replica: Replica
  readonly usage: SizeLimit
  readonly gate: MigrationGate | undefined
  readonly statementMsMax: number
  readonly transactionIdleMs: number
  readonly hasDiverged: () => boolean
}

/** The longest wait for this server's file to reach the requested revision, in milliseconds. */
const catchUpMs = 2000
const pollMs = 2

export const make = (
  { gate, hasDiverged, replica, statementMsMax, transactionIdleMs, usage }: Parts
): LocalDatabase => ({
  transactionIdleMs,
  snapshot: Effect.fnUntraced(function*(revision, counters, isExtra): Effect.fn.Return<Lent> {
    yield* gate?.settled ?? Effect.void
    yield* replica.open
    for (let waitedMs = 0; replica.revision < revision || replica.current.show() === undefined; waitedMs += pollMs) {
      if (waitedMs >= catchUpMs) return "NoFile"
      yield* Effect.sleep(pollMs)
    }
    if (hasDiverged()) return "NoFile"
    const lent = yield* replica.snapshots.open(replica.revision, counters, statementMsMax, isExtra)
    replica.pages.rebuildIfDeleted()
    if (typeof lent === "string") return lent
    return {
      ...lent,
      read: (statement) => Effect.map(lent.read(statement), (reply) => reply && usage.count(reply, "reads"))
    }
  })
})
