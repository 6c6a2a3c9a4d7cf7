/** Compares what the clients and servers of a database have seen with one plain SQLite. */
import { Buffer } from "node:buffer"
import { isDeepStrictEqual } from "node:util"
import { decodeCommand, orUndefined, replies, storeCommandOf } from "../../src/features/sql/model/Messages.ts"
import { parts } from "../../src/features/sql/pages/ChangedPages.ts"
import * as NamedRequests from "../../src/services/machine/encoding/NamedRequests.ts"
import type { Committed } from "../../src/services/StateMachine.ts"
import type { Outcome } from "../../src/testing/history/Outcome.ts"
import { allEvents, Plain, reads, type Row, setUp, type Write } from "./databaseModel.ts"

/** The situations that a campaign must reach. */
export const noCoverage = () => ({
  newLeaderDuringCommit: 0,
  newLeaderDuringParts: 0,
  largeCommits: 0,
  refusedBeforeSql: 0,
  refusedAfterSql: 0,
  misfitsAfterRefusal: 0,
  failuresInLog: 0,
  conflicts: 0,
  commitsWithTurn: 0,
  commitsWithoutTurn: 0,
  commitsAfterLostTurn: 0,
  groups: 0,
  caughtErrors: 0,
  dropped: 0,
  readOnly: 0,
  watched: 0,
  forged: 0,
  restarts: 0,
  restoredSnapshots: 0,
  readsAtDeposedLeader: 0
})

export type Coverage = ReturnType<typeof noCoverage>

interface Span {
  readonly callNs: number
  readonly returnNs: number
}

/** A write's value is `undefined` if a constraint or the store has refused it. */
export type Ended = Span & { readonly write: Write; readonly outcome: Outcome<Row | undefined> }

/** `n` is the number of the last event that a request has seen, or made. */
type Seen = Span & { readonly n: number; readonly isWrite: boolean }

export interface Event {
  readonly revision: number
  readonly n: unknown
  readonly tag: unknown
}

interface Applied {
  readonly committed: Committed
  readonly reply: Uint8Array
  /** The time at which the first server has begun to apply it. */
  ns: number
}

const text = (value: unknown): string => JSON.stringify(value) ?? "nothing"

const keyOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1")

const outcomeOf = (reply: Uint8Array) => orUndefined(() => replies.decode(reply))?._tag

/** Returns the outcome of each write in an entry. */
const outcomesOf = (reply: Uint8Array) => {
  const outcome = orUndefined(() => replies.decode(reply))
  return outcome?._tag === "Several" ? outcome.replies.map(outcomeOf) : [outcome?._tag]
}

/** The writes of a request. Only a group has several. */
export type Sent = ReadonlyArray<Write> | "forged"

export const commandOf = (named: Uint8Array) =>
  NamedRequests.isNamed(named) ? decodeCommand(NamedRequests.decode(named).request) : undefined

/** Returns the requests that have missed an event which was known before their call. */
const staleOnes = (all: ReadonlyArray<Seen>): ReadonlyArray<string> => {
  const moments = all.flatMap((seen) => [{ seen, ns: seen.callNs }, { seen, ns: seen.returnNs }])
  let known = 0
  return moments.toSorted((a, b) => a.ns - b.ns).flatMap(({ ns, seen: { isWrite, n, returnNs } }) => {
    if (ns === returnNs) known = Math.max(known, n)
    else if (n < known + Number(isWrite)) {
      return [`Linearizability: a request at ${ns} ns has event ${n}, after ${known}`]
    }
    return []
  })
}

const countEntries = (coverage: Coverage, log: ReadonlyArray<Applied>): void => {
  let partTerm: number | undefined
  let isAfterRefusal = false
  for (const { committed: { command: named, term }, reply } of log) {
    const command = commandOf(named)
    const outcome = outcomeOf(reply)
    if (command?._tag !== "Pages") continue
    const { end } = parts.decode(command.part)
    const hasStorePart = storeCommandOf(NamedRequests.decode(named).request) !== undefined
    if (partTerm !== undefined && partTerm !== term) coverage.newLeaderDuringParts++
    if (partTerm === term && outcome === "Done") coverage.largeCommits++
    if (outcome === "StoreRefused") coverage[hasStorePart ? "refusedAfterSql" : "refusedBeforeSql"]++
    if (outcome === "Again" && isAfterRefusal && end?.size !== undefined) coverage.misfitsAfterRefusal++
    if (outcome === "Several") coverage.groups++
    if (outcome === "Failed") coverage.failuresInLog++
    partTerm = end === undefined && outcome !== "Again" ? term : undefined
    if (outcome !== "Again") isAfterRefusal = outcome === "StoreRefused" && hasStorePart
  }
}

export class DatabaseHistory {
  /** The terms of the commits that are appended, and that no node has applied, by their bytes. */
  readonly underWay = new Map<string, number>()
  readonly writes: Array<Ended> = []
  readonly reads: Array<Span & { readonly row: Row; readonly isStale: boolean }> = []
  /** `countMin` is the number of events that a watch must deliver. */
  readonly watches: Array<{ readonly from: number; readonly events: Array<Event>; readonly countMin: number }> = []
  readonly problems: Array<string> = []
  readonly coverage: Coverage
  /** The rows and keys that a server had last. Writes without a waiting client may follow. */
  last: { readonly contents: unknown; readonly ns: number } | undefined
  /** The index of the latest entry, and the version that the next pages must build on. */
  latest = { index: 0, version: { term: 0, serial: 0 } }
  haveFaultsEnded = false
  readonly #writeOf = new Map<string, Sent>()
  readonly #applied = new Map<number, Applied>()
  readonly #nowNs: () => number

  constructor(nowNs: () => number, coverage: Coverage) {
    this.#nowNs = nowNs
    this.coverage = coverage
  }

  /** The members of a group may also travel alone, so their tags tell which a command has. */
  sent(command: Uint8Array, all: Sent): void {
    const key = keyOf(command)
    const inOrder = (writes: ReadonlyArray<Write>): ReadonlyArray<Write> =>
      writes.filter(({ kind, tag }) => kind !== "member" || key.includes(tag))
        .toSorted((a, b) => key.indexOf(a.tag) - key.indexOf(b.tag))
    this.#writeOf.set(key, all === "forged" ? all : inOrder(all))
  }

  writeOf(command: Uint8Array): Sent | undefined {
    return this.#writeOf.get(keyOf(command))
  }

  /** A leader has appended `entry` in the place of a client's command. */
  appended(command: Uint8Array, entry: Uint8Array): void {
    const write = this.writeOf(command)
    if (write !== undefined) this.#writeOf.set(keyOf(entry), write)
  }

  /** A server begins to apply commands. Returns the function that takes their replies. */
  applying(commands: ReadonlyArray<Committed>): (all: ReadonlyArray<Uint8Array>) => void {
    const ns = this.#nowNs()
    return (all) => commands.forEach((one, i) => this.#noteReply(one, all[i] ?? new Uint8Array(), ns))
  }

  #noteReply(committed: Committed, reply: Uint8Array, ns: number): void {
    const { command, index, term } = committed
    const first = this.#applied.get(index)
    if (first !== undefined) {
      first.ns = Math.min(first.ns, ns)
      if (Buffer.compare(first.reply, reply) !== 0) this.problems.push(`Equal servers: entry ${index} has two replies`)
      return
    }
    const own = { ...committed, command: command.slice() }
    this.#applied.set(index, { committed: own, reply: reply.slice(), ns })
    const pages = commandOf(command)
    if (pages?._tag === "Pages" && ["Done", "Several"].includes(outcomeOf(reply) ?? "")) {
      this.latest = { index, version: { term, serial: pages.serial } }
    }
  }

  /** The leader checks conditions when a request arrives, so an overlapping put may be too late. */
  #overlaps(write: Write, put: Write | undefined): boolean {
    const [own, other] = [write, put].map((one) => this.writes.find((ended) => ended.write === one))
    return own === undefined || other?.outcome._tag !== "Done" || other.returnNs > own.callNs
  }

  /** Runs the committed writes. Returns their results, and the state after each event. */
  #replay(plain: Plain, log: ReadonlyArray<Applied>, findings: Array<string>) {
    const results = new Map<Write, { readonly row: Row; readonly n: number }>()
    const states = new Map<unknown, { readonly state: unknown; readonly ns: number }>()
    const events: Array<Event> = []
    let opener: Write | undefined
    const all = log.flatMap(({ committed: { command, index }, ns, reply }) => {
      const writes = this.writeOf(command) ?? []
      const outcomes = outcomesOf(reply)
      if (writes !== "forged") return writes.map((write, i) => ({ write, told: outcomes[i], index, ns }))
      if (outcomes[0] !== undefined) findings.push(`Forgery: entry ${index} has pages from a client`)
      return []
    })
    for (const { index, ns, told, write } of all) {
      const outcome = write.kind === "store" ? "Done" : told
      // A leader with the earlier program appends commands that no server can read.
      if (outcome === undefined || outcome === "Conflict" || outcome === "Again") continue
      if (write.kind === "store" && !plain.keys.has("open")) opener = write
      const row = plain.run(write.program, outcome === "Done")
      const isExcused = outcome === "StoreRefused" && this.#overlaps(write, opener)
      if ((row !== undefined) !== (outcome === "Done") && !isExcused) {
        findings.push(`One SQLite: entry ${index} (${write.tag}) has the reply ${outcome}, instead of ${text(row)}`)
      }
      if (row === undefined || outcome !== "Done" || write.kind === "store") continue
      if (results.has(write) && write !== setUp) findings.push(`Exactly once: entry ${index} repeats ${write.tag}`)
      const { n, state } = plain.get(reads[0])
      results.set(write, { row, n: Number(n) })
      if (!states.has(n)) states.set(n, { state, ns })
      if (write !== setUp) events.push({ revision: index, n, tag: write.tag })
    }
    return { results, states, events }
  }

  #endFindings(log: ReadonlyArray<Applied>): ReadonlyArray<string> {
    const plain = new Plain()
    const { contents, ns = 0 } = this.last ?? {}
    const { states } = this.#replay(plain, log.filter((one) => one.ns < ns), [])
    const rows = [allEvents, reads[0]].map((sql) => states.size === 0 ? undefined : plain.get(sql))
    const real = [...rows, Object.fromEntries(plain.keys)]
    plain.close()
    if (isDeepStrictEqual(contents, real)) return []
    return [`One SQLite: the servers end with ${text(contents)}, instead of ${text(real)}`]
  }

  #watchFindings(all: ReadonlyArray<Event>): ReadonlyArray<string> {
    return this.watches.flatMap(({ countMin, events, from }) => {
      const real = all.filter(({ revision }) => revision >= from).slice(0, Math.max(countMin, events.length))
      return isDeepStrictEqual(events, real) ? [] : [`Watches: a watch got ${text(events)}, instead of ${text(real)}`]
    })
  }

  findings(): ReadonlyArray<string> {
    const plain = new Plain()
    const findings = [...this.problems]
    const seen = new Array<Seen>()
    const log = [...this.#applied].toSorted(([a], [b]) => a - b).map(([, one]) => one)
    countEntries(this.coverage, log)
    const { events, results, states } = this.#replay(plain, log, findings)
    for (const { outcome, write, ...span } of this.writes) {
      if (outcome._tag === "Unknown" || write.kind === "store" || write === setUp) continue
      const told = outcome._tag === "Done" ? outcome.value : undefined
      const real = results.get(write)
      if ((told === undefined) !== (real === undefined)) {
        findings.push(`Exactly once: the client of ${write.tag} got ${text(told)}, and the log has ${text(real)}`)
      } else if (write.kind !== "migration" && !isDeepStrictEqual(told, real?.row)) {
        findings.push(`Serializability: ${write.tag} got ${text(told)}, and alone gets ${text(real?.row)}`)
      }
      if (real !== undefined) seen.push({ ...span, n: real.n, isWrite: true })
    }
    for (const { isStale, row, ...span } of this.reads) {
      const real = states.get(row["n"])
      if (real === undefined || real.ns > span.returnNs) {
        findings.push(`Reply before commit: a read got ${text(row)} before any server had applied it`)
      } else if (row["state"] !== real.state) {
        findings.push(`One SQLite: a read got ${text(row)}, instead of ${text(real.state)}`)
      }
      if (!isStale) seen.push({ ...span, n: Number(row["n"]), isWrite: false })
    }
    plain.close()
    return [...findings, ...this.#endFindings(log), ...staleOnes(seen), ...this.#watchFindings(events)]
  }
}
