/** Decides from the servers' hashes at one index which servers differ. */
import * as Schema from "effect/Schema"
import type { Configuration } from "../../../domain/Configuration.ts"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as Quorum from "../../../domain/Quorum.ts"
import { areComparable } from "../../machine/state/StateOutline.ts"
import { Difference, type StateComparison } from "../../status/StateComparison.ts"

const MachineHash = Schema.Struct({
  machine: Schema.String,
  /**
   * Identifies the schema with which the state was hashed. If two servers have different ones,
   * their `exact` and `content` differ even for the same data, and must not be compared.
   */
  version: Schema.String,
  exact: Schema.String,
  /**
   * A hash that ignores the order of collections. Servers compute it only in a *thorough* round,
   * which the leader begins after a mismatch (`ComparisonRounds.ts`). In any other round, it equals
   * `exact`.
   */
  content: Schema.String,
  /**
   * A hash that leaves out absent fields (`PresentValues`), so that two servers can be compared
   * although one's schema has additional fields. It is computed only after a round has found that
   * the servers' schemas differ.
   */
  present: Schema.optionalKey(
    Schema.Struct({ outline: Schema.Record(Schema.String, Schema.String), values: Schema.String })
  )
})
export type MachineHash = typeof MachineHash.Type

/**
 * Says for how long a server has run its program. If two servers differ, the one that has restarted
 * more recently is the probable cause (`Trial.ts`).
 */
const Seniority = Schema.Struct({
  isOnTrial: Schema.Boolean,
  /** The time since this process first had the same state as others. */
  agreedMs: Schema.optionalKey(Schema.Finite)
})
export type Seniority = typeof Seniority.Type

export const Report = Schema.Struct({
  id: Schema.String,
  hashes: Schema.Array(MachineHash),
  costMs: Schema.Finite,
  /**
   * The differences that earlier rounds have found on this server. Each one stands until the server
   * agrees with a majority again.
   */
  diverged: Schema.Array(Difference),
  /**
   * True if this server is willing to replace its state with the leader's snapshot, should the two
   * states differ only in the order of their collections.
   */
  mayReplace: Schema.Boolean,
  /** The server's versions of Effect and Node. */
  runtime: Schema.String,
  /** Tells how long the server has run its program. */
  seniority: Seniority
})
export type Report = typeof Report.Type

type Reports = ReadonlyArray<Report>

const counterpart = ({ hashes }: Report, { machine, version }: MachineHash): MachineHash | undefined =>
  hashes.find((other) => other.machine === machine && other.version === version)

const counterparts = (reports: Reports, hash: MachineHash): ReadonlyArray<MachineHash> =>
  reports.flatMap((report) => counterpart(report, hash) ?? [])

/**
 * Returns true if two servers have different hashes for the same machine and schema. States that
 * differ only in the order of their collections count too.
 */
export const hasMismatch = (reports: Reports): boolean =>
  reports.some(({ hashes }) =>
    hashes.some((hash) => counterparts(reports, hash).some(({ exact }) => exact !== hash.exact))
  )

/**
 * Returns the machines whose schemas differ between servers, as the `version` of their hashes
 * shows.
 */
export const findMixed = (reports: Reports): ReadonlyArray<string> => {
  const all = reports.flatMap(({ hashes }) => hashes)
  const mixed = all.filter((a) => all.some((b) => a.machine === b.machine && a.version !== b.version))
  return [...new Set(mixed.map(({ machine }) => machine))]
}

/**
 * Returns `undefined` if the hashes can't be compared, because they belong to different machines or
 * to schemas that differ too much.
 */
const areEqual = (a: MachineHash, b: MachineHash): boolean | undefined => {
  if (a.machine !== b.machine) return undefined
  if (a.version === b.version) return a.content === b.content
  const isComparable = a.present && b.present && areComparable(a.present.outline, b.present.outline)
  return isComparable ? a.present.values === b.present.values : undefined
}

const agrees = ({ hashes }: Report, hash: MachineHash): boolean =>
  hashes.some((other) => areEqual(hash, other) === true)

const opposing = (reports: Reports, hash: MachineHash): ReadonlyArray<MachineHash> =>
  reports.flatMap(({ hashes }) => hashes.filter((other) => areEqual(hash, other) === false))

export const differsIn = (machine: string, a: Report, b: Report): boolean =>
  a.hashes.some((hash) => hash.machine === machine && opposing([b], hash).length > 0)

/** Returns the result for each server that has reported. */
export const judge = (
  configuration: Configuration,
  index: LogIndex,
  reports: Reports
): ReadonlyMap<NodeId, StateComparison> => {
  const isMajority = (some: Reports): boolean =>
    Quorum.tally(configuration, new Map(some.map(({ id }) => [id, true]))) === "won"
  const agreed = new Set(
    reports.flatMap(({ hashes }) => hashes).filter((hash) =>
      isMajority(reports.filter((report) => agrees(report, hash)))
    )
  )
  const found = ({ machine }: MachineHash): Difference => ({ machine, index })
  const earlier = ({ diverged, hashes }: Report): ReadonlyArray<Difference> =>
    diverged.filter(({ machine }) => !hashes.some((hash) => hash.machine === machine && agreed.has(hash)))
  const undecided = ({ diverged, hashes }: Report): ReadonlyArray<MachineHash> =>
    hashes.filter((hash) => !agreed.has(hash) && !diverged.some(({ machine }) => machine === hash.machine))
  const outvoted = (report: Report): ReadonlyArray<MachineHash> =>
    undecided(report).filter((hash) => opposing(reports, hash).some((other) => agreed.has(other)))
  const trusted = reports.filter((report) => earlier(report).length === 0)
  // Different servers may be outvoted in different machines. Declare servers diverged only if a
  // majority remains that can go on serving.
  const isDecisive = isMajority(trusted.filter((report) => outvoted(report).length === 0))
  return new Map(reports.map((report) => {
    const lost = isDecisive ? outvoted(report) : []
    const disputed = undecided(report).filter((hash) => !lost.includes(hash) && opposing(trusted, hash).length > 0)
    return [report.id, { index, diverged: [...earlier(report), ...lost.map(found)], disputed: disputed.map(found) }]
  }))
}

/** Returns the servers that have the leader's content in every machine, but in another order. */
export const findReordered = (leaderId: NodeId, reports: Reports): ReadonlyArray<NodeId> => {
  const { diverged = [], hashes = [] } = reports.find(({ id }) => id === leaderId) ?? {}
  if (diverged.length > 0) return []
  return reports
    .filter((report) => report.mayReplace && report.hashes.length === hashes.length)
    .filter((report) => hashes.every((hash) => counterpart(report, hash)?.content === hash.content))
    .filter((report) => hashes.some((hash) => counterpart(report, hash)?.exact !== hash.exact))
    .map(({ id }) => id)
}
