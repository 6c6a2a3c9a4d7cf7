/**
 * The sequential specification of the key-value store, one key at a time, and the check of a whole
 * history against it.
 *
 * Keys are independent except for their revisions, which are positions in one log. The revisions
 * are therefore also checked across keys, and a violation is reported as "Revisions rise".
 */
import { byKey, type Output, type Recorded } from "./History.ts"
import * as Linearizability from "./Linearizability.ts"

type Stored = {
  /**
   * The key's value, or `undefined` if no read in the history returned it. The model treats all
   * such unread values as equal.
   */
  readonly value: string | undefined
  /**
   * The key's revision, or `undefined` if the command that wrote it was never answered. The first
   * answer that shows the revision then determines it.
   */
  readonly revision: number | undefined
  readonly version: number
}

/** The state of one key, as far as it is known. */
export interface State {
  /**
   * The key's highest revision so far, counting only revisions that some answer in the history
   * shows. `Evidence` tells which of the shown revisions must come next.
   */
  readonly last: number
  /**
   * A lower bound on the revision of the key's last mutation (a put or a delete). If that revision
   * is known, `floor` equals it.
   */
  readonly floor: number
  /** `undefined`: the key does not exist. */
  readonly item: Stored | undefined
}

/** A request for one key, with what the rest of the history shows about it. */
export interface Input {
  readonly op: Recorded["op"]
  readonly value: string | null
  readonly expected: number | null
  /** True if a read returned the value that this command writes. */
  readonly isRead: boolean
  /**
   * True if the client never learned the outcome, but a read shows that the command took effect.
   */
  readonly isInferred: boolean
}

/** Facts about one revision of the key, from the answers of a whole history. */
type Shown = {
  /** The next lower revision of this key that an answer shows, or 0. */
  readonly previous: number
  /**
   * An upper bound on the revision of any unanswered mutation that took effect between this
   * revision and the next one that an answer shows.
   */
  readonly ceiling: number
  /** The key's version at this revision, if a read returned it. */
  readonly version: number | undefined
}

/**
 * Everything that the answers show about a key's revisions, by revision. Revision 0 stands for the
 * beginning.
 *
 * `Linearizability.check` searches for an order of the requests that explains their answers. With
 * this evidence, it abandons a wrong order at the misplaced write, rather than at a much later
 * read. That works because mutations take effect in the order of their revisions, and a read tells
 * which version a write must have left.
 */
export type Evidence = ReadonlyMap<number, Shown>

const noEvidence: Evidence = new Map()

/**
 * Returns the state after a mutation that left `item` at `revision`. Returns `undefined` if
 * `evidence` rules that out. That happens if the answers show `revision`, but not as the next one
 * after `last`, or if a read saw another version at `revision`.
 */
const settled = (evidence: Evidence, last: number, revision: number, item: Stored | undefined): State | undefined => {
  const shown = evidence.get(revision)
  if (shown === undefined) return { last, floor: revision, item }
  const isNext = shown.previous === last && (shown.version === undefined || shown.version === item?.version)
  return isNext ? { last: revision, floor: revision, item } : undefined
}

const findCeiling = (evidence: Evidence, { last }: State): number => evidence.get(last)?.ceiling ?? Infinity

/**
 * Returns `state` with the added knowledge that the key has this revision, or `undefined` if it
 * can't have it. Revision 0 means that the key does not exist.
 */
const pinned = (evidence: Evidence, state: State, revision: number): State | undefined => {
  const { floor, item, last } = state
  if (revision === 0 || item === undefined) return revision === 0 && item === undefined ? state : undefined
  if (item.revision !== undefined) return item.revision === revision ? state : undefined
  if (revision < floor || revision > findCeiling(evidence, state)) return undefined
  return settled(evidence, last, revision, { ...item, revision })
}

/**
 * Returns `state` narrowed so that the command's `ifRevision` holds, or `undefined` if it can't.
 */
const admitted = (evidence: Evidence, state: State, { expected }: Input): State | undefined =>
  expected === null ? state : pinned(evidence, state, expected)

/**
 * Returns the state after a mutation at `revision`, or `undefined` if that is impossible. The
 * revision must be higher than that of the previous mutation. If `revision` is unknown, the state's
 * `floor` rises by one.
 */
const mutated = (
  evidence: Evidence,
  state: State,
  { isRead, op, value }: Input,
  revision: number | undefined
): State | undefined => {
  const item: Stored | undefined = op === "delete"
    ? undefined
    : { value: isRead && value !== null ? value : undefined, revision, version: (state.item?.version ?? 0) + 1 }
  if (revision !== undefined) return revision > state.floor ? settled(evidence, state.last, revision, item) : undefined
  const floor = state.floor + 1
  return floor <= findCeiling(evidence, state) ? { last: state.last, floor, item } : undefined
}

const applied = (evidence: Evidence, state: State, input: Input, output: Output | undefined): State | undefined => {
  if (output === undefined) {
    // The outcome is unknown, so consider only the case in which the command's condition held.
    // Otherwise it changed nothing, which is the same as leaving it out of the order.
    const before = input.op === "get" ? undefined : admitted(evidence, state, input)
    return before && mutated(evidence, before, input, undefined)
  }
  switch (output._tag) {
    case "Written":
    case "Deleted": {
      const isAnswer = input.op === (output._tag === "Written" ? "put" : "delete")
      const before = isAnswer ? admitted(evidence, state, input) : undefined
      if (before === undefined) return undefined
      if (output._tag === "Deleted" && output.deleted !== (before.item !== undefined)) return undefined
      return mutated(evidence, before, input, output.revision)
    }
    case "RevisionMismatch":
      return input.op === "get" || input.expected === null || input.expected === output.revision
        ? undefined
        : pinned(evidence, state, output.revision)
    case "Found": {
      const { item } = state
      const isSame = input.op === "get" && item?.value === output.value && item.version === output.version
      return isSame ? pinned(evidence, state, output.revision) : undefined
    }
    case "Missing":
      return input.op === "get" && state.item === undefined ? state : undefined
  }
}

const outcomeText = (output: Output): string => {
  switch (output._tag) {
    case "Found":
      return `Found ${JSON.stringify(output.value)}, revision ${output.revision}, version ${output.version}`
    case "Deleted":
      return `Deleted, revision ${output.revision}, ${output.deleted ? "the key existed" : "the key did not exist"}`
    default:
      return `${output._tag}, revision ${output.revision}`
  }
}

const describe = ({ expected, isInferred, op, value }: Input, output: Output | undefined): string => {
  const request = `${op}${value === null ? "" : ` ${JSON.stringify(value)}`}${
    expected === null ? "" : ` if ${expected}`
  }`
  const outcome = output === undefined
    ? "no answer; assumed to be applied"
    : isInferred && output._tag === "Written"
    ? `no answer; a read shows revision ${output.revision}`
    : outcomeText(output)
  return `${request.padEnd(24)}  ${outcome}`
}

const describeState = ({ floor, item }: State): string => {
  if (item === undefined) return `missing; last revision ${floor} or later`
  const value = item.value === undefined ? "a value that no read returned" : JSON.stringify(item.value)
  return `${value}, revision ${item.revision ?? `${floor} or later`}, version ${item.version}`
}

const stateKey = ({ item, last }: State): string =>
  item === undefined
    ? `${last}`
    : `${last} ${item.revision ?? "?"} ${item.version}${item.value === undefined ? "" : ` ${item.value}`}`

/**
 * Returns the model of one key of the store, for `Linearizability.check`.
 *
 * `evidence` never changes the verdict. Without it, the search of a long history may take
 * practically forever.
 *
 * @see {@link check} for a whole history
 */
export const modelOf = (evidence: Evidence = noEvidence): Linearizability.Model<State, Input, Output> => ({
  initial: { last: 0, floor: 0, item: undefined },
  apply: (state, input, output) => {
    const next = applied(evidence, state, input, output)
    return next === undefined ? [] : [next]
  },
  keyOf: stateKey,
  // If two states differ only in `floor`, the one with the lower floor allows every continuation
  // that the other allows, as `rank` requires. That stays true, because each mutation raises both
  // floors alike.
  rank: ({ floor }) => floor,
  // An answer that reports no mutation counts as a read, which the search puts at the earliest
  // possible point of the order. Trying later points would gain nothing. An answer that shows a
  // revision is impossible after the next mutation, and an answer `Missing` leaves the state
  // unchanged wherever it is put.
  isRead: (_, output) => output._tag !== "Written" && output._tag !== "Deleted",
  isOver: ({ floor }, { expected }) => expected !== null && expected > 0 && expected < floor,
  inputKey: ({ expected, isRead, op, value }) => `${op} ${expected ?? "-"}${isRead ? ` ${value ?? ""}` : ""}`,
  describe,
  describeState
})

type Operation = Linearizability.Operation<Input, Output>

/**
 * Converts the records of one key to operations.
 *
 * The conversion simplifies the search in two ways, neither of which changes the verdict:
 * - If a read returned the value of a put of unknown outcome, and no other put wrote that value,
 *   the put took effect before the read returned, at the revision that the read shows.
 * - All values that no read returned are treated as equal.
 */
export const operationsOf = (records: ReadonlyArray<Recorded>): ReadonlyArray<Operation> => {
  const writers = new Map<string, number>()
  const firstRead = new Map<string, { readonly revision: number; readonly return: number }>()
  for (const { op, output, return: end, value } of records) {
    if (op === "put" && value !== null) writers.set(value, (writers.get(value) ?? 0) + 1)
    if (output?._tag !== "Found" || end === null) continue
    const earlier = firstRead.get(output.value)
    if (earlier === undefined || end < earlier.return) {
      firstRead.set(output.value, { revision: output.revision, return: end })
    }
  }
  return records.map(({ call, client, expected, ok, op, output, return: end, value }): Operation => {
    const read = value === null ? undefined : firstRead.get(value)
    const input = { op, value, expected, isRead: read !== undefined, isInferred: false }
    if (ok !== null) return { client, input, output: output ?? undefined, call, return: end ?? undefined }
    const isInferred = value !== null && read !== undefined && writers.get(value) === 1 && read.return >= call
    if (!isInferred) return { client, input, output: undefined, call, return: undefined }
    const written: Output = { _tag: "Written", revision: read.revision }
    return { client, input: { ...input, isInferred }, output: written, call, return: read.return }
  })
}

/**
 * Collects everything that the answers to `operations` show about the key's revisions. If answers
 * contradict each other, one of them is used.
 */
export const evidenceOf = (operations: ReadonlyArray<Operation>): Evidence => {
  const answered = new Set<number>()
  const versions = new Map<number, number | undefined>()
  const show = (revision: number, version: number | undefined) => {
    if (revision > 0) versions.set(revision, version ?? versions.get(revision))
  }
  for (const { input, output } of operations) {
    if (output === undefined || output._tag === "Missing") continue
    show(output.revision, output._tag === "Found" ? output.version : undefined)
    if (output._tag !== "Written" && output._tag !== "Deleted") continue
    answered.add(output.revision)
    show(input.expected ?? 0, undefined)
  }
  const revisions = [0, ...[...versions.keys()].toSorted((a, b) => a - b)]
  return new Map(revisions.map((revision, i) => {
    const next = revisions[i + 1] ?? Infinity
    const ceiling = answered.has(next) ? next - 1 : next
    return [revision, { previous: revisions[i - 1] ?? 0, ceiling, version: versions.get(revision) }]
  }))
}

const isMutation = ({ output }: Recorded): boolean => output?._tag === "Written" || output?._tag === "Deleted"

const outputRevision = ({ output }: Recorded): number => output?.revision ?? 0

const requestText = ({ call, client, key, op, output }: Recorded): string =>
  `client ${client}'s ${op} of ${JSON.stringify(key)} called at ${(call / 1e6).toFixed(3)} ms `
  + `(${output === null ? "no answer" : outcomeText(output)})`

/**
 * The most problems that `revisionFindings` lists. If the history was recorded with a broken clock,
 * nearly every request would otherwise be listed.
 */
const findingsMax = 10

/**
 * Checks the revisions across keys, since they are positions in one log:
 *
 * - No two mutations have the same revision.
 * - A mutation's revision is higher than every revision that was answered before its call.
 * - The revision of an answer `Missing` is at least as high as every revision that was answered
 *   before its call, because it is that of the store's last mutation.
 */
const revisionFindings = (history: ReadonlyArray<Recorded>): ReadonlyArray<string> => {
  const findings: Array<string> = []
  const answered = history.filter(({ ok, output }) => ok === true && output !== null)
  const mutations = answered.filter(isMutation).toSorted((a, b) => outputRevision(a) - outputRevision(b))
  for (const [i, one] of mutations.entries()) {
    const next = mutations[i + 1]
    if (next !== undefined && outputRevision(next) === outputRevision(one)) {
      findings.push(`${requestText(one)} has the same revision as ${requestText(next)}`)
    }
  }
  const byReturn = answered.toSorted((a, b) => (a.return ?? Infinity) - (b.return ?? Infinity))
  let highest: Recorded | undefined
  let returned = 0
  for (const one of answered.toSorted((a, b) => a.call - b.call)) {
    for (let earlier = byReturn[returned]; earlier !== undefined; earlier = byReturn[++returned]) {
      if (earlier.return === null || earlier.return >= one.call) break
      if (highest === undefined || outputRevision(earlier) > outputRevision(highest)) highest = earlier
    }
    if (highest === undefined) continue
    const lowest = isMutation(one)
      ? outputRevision(highest) + 1
      : one.output?._tag === "Missing"
      ? outputRevision(highest)
      : 0
    if (outputRevision(one) < lowest) {
      findings.push(`${requestText(one)} came after the answer to ${requestText(highest)}`)
    }
  }
  const more = findings.length - findingsMax
  return [...findings.slice(0, findingsMax), ...(more > 0 ? [`${more} more`] : [])].map((text) =>
    `Revisions rise: ${text}`
  )
}

/**
 * The most states that each search in `explain` visits. If a search gives up, the prefix of the
 * history that it examined counts as linearizable.
 */
const explanationStatesMax = 20_000

/**
 * Returns the records as they were known at `ns`: requests that had returned, and calls that were
 * still open as operations of unknown outcome.
 */
const knownAt = (records: ReadonlyArray<Recorded>, ns: number): ReadonlyArray<Recorded> =>
  records.flatMap((record) => {
    if (record.call > ns) return []
    if (record.ok !== true || (record.return ?? Infinity) <= ns) return [record]
    return record.op === "get" ? [] : [{ ...record, ok: null, output: null, return: null }]
  })

/**
 * Explains the first wrong answer. Every prefix of a linearizable history is linearizable, so
 * bisection finds the earliest moment at which `records` stop being linearizable. The answers given
 * at that moment are in doubt, so the final search takes its `Evidence` only from earlier answers.
 */
const explain = (records: ReadonlyArray<Recorded>): string | undefined => {
  const options = { statesMax: explanationStatesMax }
  const returns = [...new Set(records.flatMap((record) => record.ok === true ? record.return ?? [] : []))]
    .toSorted((a, b) => a - b)
  const isWrong = (ns: number): boolean => {
    const operations = operationsOf(knownAt(records, ns))
    return Linearizability.check(modelOf(evidenceOf(operations)), operations, options)._tag === "NotLinearizable"
  }
  let right = -1
  let wrong = returns.length - 1
  while (wrong - right > 1) {
    const middle = (right + wrong) >> 1
    if (isWrong(returns[middle] ?? 0)) wrong = middle
    else right = middle
  }
  const ns = returns[wrong] ?? 0
  const known = knownAt(records, ns)
  const evidence = evidenceOf(operationsOf(known.filter((record) => record.return === null || record.return < ns)))
  const verdict = Linearizability.check(modelOf(evidence), operationsOf(known), options)
  if (verdict._tag !== "NotLinearizable") return undefined
  return `no order explains the answers given up to ${(ns / 1e6).toFixed(3)} ms\n${verdict.explanation}`
}

const checkKey = (records: ReadonlyArray<Recorded>, options: Linearizability.Options) => {
  const operations = operationsOf(records)
  const verdict = Linearizability.check(modelOf(evidenceOf(operations)), operations, options)
  if (verdict._tag !== "NotLinearizable") return verdict
  return { ...verdict, explanation: explain(records) ?? verdict.explanation }
}

/**
 * Returns every problem of a history, or an empty array if a correct store could have given these
 * answers.
 *
 * Each problem is a text that begins in one of three ways:
 * - `Linearizability (key …)`: no order of the key's requests explains their answers.
 * - `Revisions rise`: two mutations share a revision, or a later request shows too low a revision.
 * - `Undecided (key …)`: the search gave up. That is a failure too: use a shorter history or fewer
 *   clients.
 *
 * The store must be empty when the history begins. Write each value only once, so that a read
 * identifies its write. Checking thousands of requests then takes milliseconds, even if a hundred
 * of them have an unknown outcome. If values are written repeatedly, a long history may stay
 * undecided.
 */
export const check = (
  history: ReadonlyArray<Recorded>,
  options: Linearizability.Options = {}
): ReadonlyArray<string> => {
  const findings: Array<string> = []
  for (const [key, records] of byKey(history)) {
    const verdict = checkKey(records, options)
    if (verdict._tag === "Linearizable") continue
    const name = verdict._tag === "Undecided" ? "Undecided" : "Linearizability"
    findings.push(`${name} (key ${key}): ${verdict.explanation}`)
  }
  return [...findings, ...revisionFindings(history)]
}
