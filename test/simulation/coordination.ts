/**
 * Clients of the coordination store in a simulated cluster: transactions over several keys, leases
 * and watches. The log is the witness for every answer (`LogOrder.ts`), and a simple model of the
 * store gives the right ones.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as Store from "../../src/features/KeyValueStore.ts"
import * as Watch from "../../src/layers/kv/client/Watch.ts"
import type { StoreAnswer, StoreCommand, StoreQuery, StoreResult } from "../../src/layers/kv/full-path/Messages.ts"
import * as RaftClient from "../../src/services/RaftClient.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import * as LogOrder from "../../src/testing/history/LogOrder.ts"
import type { Outcome } from "../../src/testing/history/Outcome.ts"
import { Calls } from "../../src/testing/picture/Calls.ts"
import type { RecordedCall } from "../../src/testing/picture/Recording.ts"
import { type Client, drawMode, type RequestTarget } from "../../src/testing/simulation/Clients.ts"
import type { RequestFailure } from "../../src/testing/simulation/SessionClient.ts"
import type { Session, Workload } from "../../src/testing/simulation/Workload.ts"
import { lineOf, requestOf } from "./coordinationLines.ts"
import { Locks } from "./coordinationLocks.ts"
import { changesOf, makeReducer, shown } from "./coordinationModel.ts"
import { all, drawCommand, drawQuery, keys } from "./coordinationRequests.ts"
import { Watched } from "./coordinationWatches.ts"
import { leaseProblems, type Reliance, tagged, Witness } from "./coordinationWitness.ts"

/** Events without which runs prove little about the coordination store. */
export interface Coverage {
  /** Transactions that changed several keys. */
  transactions: number
  /** Watches that delivered changes both before and after their server failed. */
  resumedWatches: number
  renewedLeases: number
  expiredLeases: number
  /** Times that a program got a lock. */
  heldLocks: number
}

export const noCoverage = (): Coverage => ({
  transactions: 0,
  resumedWatches: 0,
  renewedLeases: 0,
  expiredLeases: 0,
  heldLocks: 0
})

/** Describes a request for the picture of a run. */
const describe = (request: LogOrder.Request<StoreCommand, StoreQuery>): Pick<RecordedCall, "keys" | "text"> => {
  const [op, content] = requestOf(request._tag === "Command" ? request.command : request.query)
  const text = `${op} ${JSON.stringify(content)}`
  return { text, keys: [...new Set(Array.from(text.matchAll(/"key":"([^"]*)"/g), ([, key = ""]) => key))] }
}

/** The number of keys that a transaction has changed. */
const changedBy = (answer: StoreAnswer | StoreResult): number => {
  if (answer._tag !== "Done" || answer.result._tag !== "Ran") return 0
  return answer.result.results.filter((result) =>
    result._tag === "Wrote" || (result._tag === "Deleted" && result.deleted > 0)
  ).length
}

/** Everything that clients know, and what servers did. */
class Run {
  readonly #coverage: Coverage
  readonly #nowNs: () => number
  readonly witness: Witness
  readonly history: Array<LogOrder.Recorded<StoreCommand, StoreResult, StoreQuery, StoreAnswer>> = []
  readonly #stale: Array<LogOrder.StaleRead<StoreQuery, StoreAnswer>> = []
  readonly #watches: Array<Watched> = []
  readonly #reliances: Array<Reliance> = []
  readonly #locks: Locks
  readonly counts = { done: 0, notApplied: 0, unknown: 0 }
  readonly calls = new Calls()
  #revision = 0
  #lease: number | undefined
  #values = 0

  constructor(witness: Witness, nowNs: () => number, coverage: Coverage) {
    this.witness = witness
    this.#locks = new Locks(witness)
    this.#nowNs = nowNs
    this.#coverage = coverage
  }

  get #seen() {
    return { revision: this.#revision, lease: this.#lease }
  }

  #count<A>(outcome: Outcome<A>): Outcome<A> {
    if (outcome._tag === "Done") this.counts.done++
    else if (outcome._tag === "Unknown") this.counts.unknown++
    else this.counts.notApplied++
    return outcome
  }

  readonly request = (client: Client, isRead: boolean): Effect.Effect<Outcome<unknown>> => {
    const { draws, isBurst } = client
    if (!isRead) {
      const command = drawCommand(draws, this.#seen, () => `v${++this.#values}`)
      return this.#ask(client, { _tag: "Command", command })
    }
    const lease = this.#lease
    if (!isBurst && draws.happens(0.1)) return this.#watch(client)
    if (!isBurst && draws.happens(0.1)) return this.#lock(client)
    if (lease !== undefined && draws.happens(0.3)) return this.#keepAlive(client, lease)
    return this.#ask(client, { _tag: "Query", query: drawQuery(draws, this.#seen) })
  }

  #ask(client: Client, request: LogOrder.Request<StoreCommand, StoreQuery>): Effect.Effect<Outcome<unknown>> {
    const mode = drawMode(client.draws)
    if (request._tag === "Query" && mode === "stale") return this.#readStale(client, request.query)
    const consistency = mode === "stale" ? "linearizable" : mode
    const id = this.witness.next()
    if (request._tag === "Command") this.witness.commands.set(id, request.command)
    const call = this.#nowNs()
    const since = this.witness.now
    const ended = this.calls.begin(client.number, call, () => describe(request))
    const asked = client.ask((asked: RequestTarget): Effect.Effect<StoreAnswer | StoreResult, RequestFailure> => {
      const store = Protocol.store.on({ ...asked, propose: (command) => asked.propose(tagged(id, command)) })
      return request._tag === "Command" ? store.propose(request.command) : store.read(request.query, { consistency })
    })
    return Effect.map(asked, (outcome) => {
      if (outcome._tag === "Done") this.#learn(outcome.value, since)
      const endNs = this.#nowNs()
      ended(outcome, endNs)
      const end = outcome._tag === "Unknown" ? undefined : endNs
      this.history.push({ id, client: client.number, request, outcome, call, return: end })
      return this.#count(outcome)
    })
  }

  #learn(answer: StoreAnswer | StoreResult, since: Reliance["since"]): void {
    if ("revision" in answer) this.#revision = Math.max(this.#revision, answer.revision)
    if (changedBy(answer) > 1) this.#coverage.transactions++
    if (answer._tag !== "Granted") return
    this.#lease = answer.lease
    this.#reliances.push({ lease: answer.lease, ttlMs: answer.ttlMs, since })
  }

  /** A read that may be stale is not part of the history. Its answer is checked separately. */
  #readStale(client: Client, query: StoreQuery): Effect.Effect<Outcome<unknown>> {
    return Effect.map(client.ask((asked) => Protocol.store.on(asked).readStale(query)), (outcome) => {
      if (outcome._tag === "Done") this.#stale.push({ query, ...outcome.value })
      return this.#count(outcome)
    })
  }

  /**
   * Renews a lease, with every kind of read. A server that has not been confirmed as the leader
   * must not answer.
   */
  #keepAlive(client: Client, lease: number): Effect.Effect<Outcome<unknown>> {
    const mode = drawMode(client.draws)
    const query: StoreQuery = { _tag: "KeepAlive", leases: [lease] }
    const since = this.witness.now
    const asked = client.ask((asked) => {
      const store = Protocol.store.on(asked)
      return mode === "stale"
        ? Effect.map(store.readStale(query), ({ answer }) => answer)
        : store.read(query, { consistency: mode })
    })
    return Effect.map(asked, (outcome) => {
      const ttlMs = outcome._tag === "Done" && outcome.value._tag === "KeptAlive"
        ? outcome.value.leases[0]?.ttlMs ?? 0
        : 0
      if (ttlMs > 0) {
        this.#coverage.renewedLeases++
        this.#reliances.push({ lease, ttlMs, since })
      }
      return this.#count(outcome)
    })
  }

  /** Begins a watch that goes on while the client makes other requests. */
  #watch(client: Client): Effect.Effect<Outcome<unknown>> {
    const { draws } = client
    const watched = new Watched(draws.pick(["", "", ...keys]), draws.happens(0.5))
    this.#watches.push(watched)
    const from = draws.happens(0.5) && this.#revision > 0 ? { from: this.#revision } : {}
    // Faults alone rarely end a subscription between two changes.
    const messagesMax = this.#watches.length % 3 === 0 ? 4 : Infinity
    const follow = (asked: RequestTarget) => {
      const client: RaftClient.RaftClient["Service"] = asked as unknown as RaftClient.RaftClient["Service"]
      const subscribe = (request: Uint8Array) => {
        watched.onConnect()
        return Stream.take(RaftClient.subscribe(client, request), messagesMax)
      }
      const revisions = Watch.revisions({ ...client, subscribe }, watched.prefix, {
        ...from,
        previous: watched.hasPrevious
      })
      return Stream.runForEach(revisions, (changes) => Effect.sync(() => watched.receive(changes))).pipe(
        Effect.timeoutOption(draws.between(100, 20_000)),
        Effect.ignore
      )
    }
    const started = client.ask((asked) => Effect.asVoid(Effect.forkDetach(follow(asked))))
    return Effect.map(started, (outcome) => this.#count(outcome))
  }

  /** Starts a program that uses a lock while the client makes other requests. */
  #lock(client: Client): Effect.Effect<Outcome<unknown>> {
    const { draws } = client
    const started = client.ask((asked) => Effect.asVoid(Effect.forkDetach(this.#locks.program(asked, draws))))
    return Effect.map(started, (outcome) => this.#count(outcome))
  }

  findings(): ReadonlyArray<string> {
    const { commands, expiries, log } = this.witness
    this.#coverage.expiredLeases += expiries.size
    this.#coverage.heldLocks += this.#locks.count
    this.#coverage.resumedWatches += this.#watches.filter(({ isResumed }) => isResumed).length
    const { history } = this
    const reducer = makeReducer()
    const isSame = (a: unknown, b: unknown): boolean => shown(a) === shown(b)
    const wrong = LogOrder.check({ reducer, commands, log, history, stale: this.#stale, isSame, format: shown })
    const changes = changesOf(reducer.initial)
    return [
      ...wrong,
      ...this.#watches.flatMap((watched) => watched.problems(changes)),
      ...leaseProblems(this.#reliances, this.witness),
      ...this.#locks.problems()
    ]
  }
}

/** Returns everything that servers must agree on: their size, and the keys now and earlier. */
const contentsOf = Effect.fnUntraced(function*({ query }: StateMachine["Service"]) {
  const store = Protocol.store.on({ propose: () => Effect.never, read: query })
  const ask = (asked: StoreQuery) => Effect.result(store.read(asked))
  const description = yield* store.read({ _tag: "Describe" })
  const [first, last] = description._tag === "Description"
    ? [description.compactedRevision, description.revision]
    : [0, 0]
  const revisions = [first, Math.floor((first + last) / 2), last]
  const items = yield* Effect.forEach(
    revisions,
    (revision) => ask({ _tag: "Run", operation: { _tag: "Get", keys: all, revision } })
  )
  return shown({ description, items })
})

const makeSession = (draws: Draws, nowNs: () => number, coverage: Coverage): Session => {
  // Faults can delay the feature level for the whole run, so most runs begin with it.
  const witness = new Witness(draws.happens(0.7))
  const run = new Run(witness, nowNs, coverage)
  // With little room for history, servers compact it all the time, and snapshots stay small. In
  // runs without pre-vote, a removed server could interrupt the transfer of a larger one forever.
  const limits = { historyBytesMax: draws.pick([1000, 3000, 3000]) }
  const observed = Effect.gen(function*() {
    return witness.observe(yield* StateMachine, yield* Clock.Clock)
  })
  return {
    stateMachine: Layer.effect(StateMachine, observed).pipe(Layer.provide(Store.layerWithLimits(limits))),
    request: run.request,
    contents: (machine) => Effect.catch(contentsOf(machine), (error) => Effect.succeed(String(error))),
    findings: () => run.findings(),
    counts: () => run.counts,
    history: () => run.history.map(lineOf).join(""),
    calls: run.calls.recorded
  }
}

/** Returns the workload. It adds to `coverage` what its runs contain. */
export const coordination = (coverage: Coverage = noCoverage()): Workload => ({
  start: ({ draws, nowNs }) => makeSession(draws, nowNs, coverage)
})
