/** Clients of a SQL database and of the store beside it. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { isDeepStrictEqual } from "node:util"
import type * as Access from "../../src/features/sql/client/Access.ts"
import * as Database from "../../src/features/sql/Database.ts"
import { encodeCommand, orUndefined, replies, type Version } from "../../src/features/sql/model/Messages.ts"
import { emptyPart, parts } from "../../src/features/sql/pages/ChangedPages.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as NamedRequests from "../../src/services/machine/encoding/NamedRequests.ts"
import type { RaftClient } from "../../src/services/RaftClient.ts"
import type { RaftNode } from "../../src/services/RaftNode.ts"
import type { StateMachine } from "../../src/services/StateMachine.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import type { Outcome } from "../../src/testing/history/Outcome.ts"
import { type Client, drawMode } from "../../src/testing/simulation/Clients.ts"
import type { RequestFailure } from "../../src/testing/simulation/SessionClient.ts"
import type { Overrides } from "../../src/testing/simulation/Swarm.ts"
import type { Session, Workload } from "../../src/testing/simulation/Workload.ts"
import { type Clients, isRefusal, perform, readTwice } from "./databaseClients.ts"
import { commandOf, type Coverage, DatabaseHistory, type Event, noCoverage, type Sent } from "./databaseHistory.ts"
import { allEvents, drawGroup, drawWrite, reads, type Row, setUp, type Write } from "./databaseModel.ts"
import { programsOf, shrinkParts } from "./databaseServers.ts"

/** A snapshot has at least 16 KiB, which would take too long in the usual pieces. */
export const overrides: Overrides = { settings: { snapshotChunkBytes: 16_384, snapshotBytesPerSecondMax: 16 << 20 } }

/** Leaders lose their followers often, and go on leading without them. */
export const deposing: Overrides = {
  size: 3,
  kinds: ["Isolate", "Crash"],
  faultyMs: 4000,
  requestTimeoutMs: 100,
  operator: false,
  settings: { ...overrides.settings, checkQuorum: false, snapshotEntries: 30 }
}

type Propose = Access.Client["propose"]

/** Reads one side of an order, and then the other. Returns the side that is missing. */
const missingSide = Effect.fnUntraced(function*({ shop, store }: Clients, tag: string, isRowFirst: boolean) {
  const hasRow = (one: string) => Effect.map(shop.get("select 1 from events where tag = ?", [one]), Boolean)
  if (isRowFirst) return (yield* hasRow(tag)) && Option.isNone(yield* store.get(`order/${tag}`)) ? `key ${tag}` : ""
  const latest = Option.getOrUndefined(yield* store.get("latest"))?.text()
  return latest !== undefined && !(yield* hasRow(latest)) ? `row ${latest}` : ""
})

/** Ends a turn as a long pause would, but without its time. */
const takingTurn = (turn: Version): Uint8Array =>
  NamedRequests.encode("sql.shop", encodeCommand({ _tag: "Run", work: new Uint8Array(), turn }))

class Requests {
  readonly history: DatabaseHistory
  readonly #seeds: Draws
  readonly #nowNs: () => number
  #isSetUp = false
  #tags = 0
  #order = ""
  /** The nodes that clients have asked directly. */
  readonly #nodes = new Map<unknown, RaftNode["Service"]>()

  constructor(history: DatabaseHistory, seeds: Draws, nowNs: () => number) {
    this.history = history
    this.#seeds = seeds
    this.#nowNs = nowNs
  }

  /** Notes the commands of a write, and how transactions commit. Sometimes takes their turn. */
  #noting(write: Sent | undefined): (propose: Propose) => Propose {
    const { coverage } = this.history
    let hasLostTurn = false
    return (propose) => (named) => {
      if (write !== undefined) this.history.sent(named, write)
      const run = commandOf(named)
      const turn = run?._tag === "Run" && run.skip === undefined ? run.turn : undefined
      const before = turn !== undefined && this.#seeds.happens(0.05) ? propose(takingTurn(turn)) : Effect.void
      return Effect.tap(Effect.andThen(Effect.ignore(before), () => propose(named)), (reply) =>
        Effect.sync(() => {
          const outcome = orUndefined(() => replies.decode(reply))?._tag
          if (run?._tag !== "Run" || run.turn === undefined || run.work.length === 0) return
          hasLostTurn ||= outcome === "Again" && run.skip === undefined
          if (outcome === "Conflict") coverage.conflicts++
          if (outcome === "Done") coverage[run.skip === undefined ? "commitsWithTurn" : "commitsWithoutTurn"]++
          if (outcome === "Done" && hasLostTurn) coverage.commitsAfterLostTurn++
        }))
    }
  }

  #clientsOf(target: Access.Client, write?: Sent): Clients {
    const noting = this.#noting(write)
    const callNs = this.#nowNs()
    const { coverage, reads: all } = this.history
    const { lane } = target
    const client: Access.Client = {
      ...target,
      propose: noting(target.propose),
      ...(lane && { lane: (...given) => noting(lane(...given)) }),
      status: Effect.succeed([]),
      seeds: (length) => Uint8Array.from({ length }, () => this.#seeds.below(256))
    }
    const shop = Database.make(client, "shop")
    const store = KeyValueClient.make(client as RaftClient["Service"])
    const onRead = (row: Row): void => void all.push({ row, isStale: false, callNs, returnNs: this.#nowNs() })
    return { client, shop, store, coverage, onRead }
  }

  #ask<A>(client: Client, request: (clients: Clients) => Effect.Effect<A, unknown>, write?: Sent) {
    return client.ask((asked) => {
      const node = asked as RaftNode["Service"]
      if (node.proposeAll !== undefined) this.#nodes.set(node.proposeAll, node)
      return request(this.#clientsOf(asked as Access.Client, write)) as Effect.Effect<A, RequestFailure>
    })
  }

  /** Reads at a node if it still leads, although a later leader has committed a write. */
  readonly #probe = Effect.fnUntraced(function*(this: Requests, node: RaftNode["Service"]) {
    const { role, term } = yield* node.status
    if (role !== "Leader" || term >= this.history.latest.version.term) return
    const propose = (command: Uint8Array) =>
      Effect.flatMap(node.proposeAll([{ command, sequenced: undefined }]), ([exit]) => exit ?? Effect.never)
    this.history.coverage.readsAtDeposedLeader++
    yield* readTwice(this.#clientsOf({ ...node, propose } as unknown as Access.Client), "batch", 0)
  }, (probe) => Effect.ignore(probe))

  readonly #change = Effect.fnUntraced(function*(this: Requests, client: Client, write: Write) {
    const callNs = this.#nowNs()
    if (write.isOrder === true) this.#order = write.tag
    const request = (clients: Clients) => {
      const performed: Effect.Effect<Row | undefined, unknown> = perform(clients, write)
      return Effect.catchIf(performed, isRefusal, () => Effect.undefined)
    }
    const outcome: Outcome<Row | undefined> = yield* this.#ask(client, request, [write])
    this.history.writes.push({ write, outcome, callNs, returnNs: this.#nowNs() })
    this.#isSetUp ||= outcome._tag === "Done"
    const nodes = outcome._tag === "Done" ? [...this.#nodes.values()].slice(-10) : []
    for (const node of nodes) yield* Effect.forkDetach(this.#probe(node))
    return outcome
  })

  /** After a failure, the outcomes of the other members are unknown. */
  readonly #changeTogether = Effect.fnUntraced(function*(this: Requests, client: Client, all: ReadonlyArray<Write>) {
    const callNs = this.#nowNs()
    const request = (clients: Clients) =>
      Effect.forEach(all, (write) => Effect.catchIf(perform(clients, write), isRefusal, () => Effect.undefined), {
        concurrency: "unbounded"
      })
    const whole = yield* this.#ask(client, request, all)
    for (const [i, write] of all.entries()) {
      const outcome = whole._tag === "Done" ? { ...whole, value: whole.value[i] } : { _tag: "Unknown" } as const
      this.history.writes.push({ write, outcome, callNs, returnNs: this.#nowNs() })
    }
    return whole
  })

  /** Sends pages that would fit, as only a leader may. */
  #forge(client: Client): Effect.Effect<Outcome<unknown>> {
    const part = parts.encode({ ...emptyPart, end: { reply: replies.encode({ _tag: "IsWrite" }) } })
    const command = encodeCommand({ _tag: "Pages", base: this.history.latest.version, serial: 1 << 30, part })
    const named = NamedRequests.encode("sql.shop", command)
    const count = Effect.sync(() => this.history.coverage.forged++)
    return this.#ask(client, (clients) => Effect.andThen(clients.client.propose(named), count), "forged")
  }

  #watch({ shop }: Clients, from: number, count: number, isWhole: boolean): Effect.Effect<unknown, unknown> {
    const events: Array<Event> = []
    this.history.watches.push({ from, events, countMin: isWhole ? count : 0 })
    return Stream.take(shop.watch("events", { from }), count).pipe(
      Stream.runForEach(({ after, revision }) =>
        Effect.sync(() => {
          events.push({ revision, n: after?.["n"], tag: after?.["tag"] })
          if (!isWhole) this.history.coverage.watched++
        })
      ),
      Effect.catchTag(
        "Compacted",
        ({ message }) => Effect.sync(() => this.history.problems.push(`Watches: ${message}`))
      ),
      Effect.timeoutOption(200)
    )
  }

  readonly #read = Effect.fnUntraced(function*(this: Requests, client: Client) {
    const { draws } = client
    const { coverage, latest, problems } = this.history
    const kind = draws.pick(["sides", "sides", "twice", "twice", "twice", "twice", "plain", "plain", "plain", "watch"])
    if (kind === "watch") {
      const from = Math.max(1, latest.index - draws.below(20))
      return yield* this.#ask(client, (clients) => this.#watch(clients, from, 10, false))
    }
    if (kind === "sides") {
      const outcome = yield* this.#ask(client, (clients) => missingSide(clients, this.#order, draws.happens(0.5)))
      if (outcome._tag === "Done" && outcome.value !== "") problems.push(`Atomicity: no ${outcome.value}`)
      return outcome
    }
    if (kind === "twice") {
      const way = draws.pick(["batch", "transaction", "begun"])
      const pauseMs = draws.pick([0, 0, 20])
      const outcome = yield* this.#ask(client, (clients) => readTwice(clients, way, pauseMs))
      if (outcome._tag !== "Done") return outcome
      coverage.readOnly++
      const [first, second] = outcome.value
      if (!isDeepStrictEqual(first, second)) problems.push(`Serializability: one read ${JSON.stringify(outcome.value)}`)
      return outcome
    }
    const callNs = this.#nowNs()
    const consistency = drawMode(draws)
    const sql = draws.pick(reads)
    const outcome = yield* this.#ask(client, ({ shop }) => shop.get(sql, [], { consistency }))
    if (outcome._tag === "Done") {
      const isStale = consistency === "stale"
      this.history.reads.push({ row: outcome.value ?? {}, isStale, callNs, returnNs: this.#nowNs() })
    }
    return outcome
  })

  next(client: Client, isRead: boolean): Effect.Effect<Outcome<unknown>> {
    if (!this.#isSetUp) return this.#change(client, setUp)
    if (client.draws.happens(0.02)) return this.#forge(client)
    if (isRead) return this.#read(client)
    const tag = `t${++this.#tags}`
    return client.draws.happens(0.1)
      ? this.#changeTogether(client, drawGroup(client.draws, tag))
      : this.#change(client, drawWrite(client.draws, tag, client.isBurst))
  }

  /** Only a command that could commit needs an entry. The others are those of no write. */
  readonly needsNoEntry = (named: Uint8Array): boolean => {
    const command = commandOf(named)
    const write = this.history.writeOf(named)
    if (write === undefined || write === "forged") return true
    return command?._tag === "Run" && (command.holdMs !== undefined || command.work.length === 0)
  }

  readonly contents = Effect.fnUntraced(function*(this: Requests, { query, subscribe }: StateMachine["Service"]) {
    const clients = this.#clientsOf({
      propose: () => Effect.never,
      read: (bytes) => query(bytes),
      readStale: () => Effect.never,
      subscribe: (bytes) => subscribe?.(bytes, { clusterId: "" }) ?? Stream.empty
    })
    const get = (sql: string) => Effect.orElseSucceed(clients.shop.get(sql), () => undefined)
    const entries = yield* Stream.runCollect(clients.store.scan(""))
    const state = yield* get(reads[0])
    const keys = Object.fromEntries(entries.map((one) => [one.key, one.text()]))
    const last = [yield* get(allEvents), state, keys]
    this.history.last = { contents: last, ns: this.#nowNs() }
    if (Number(state?.["n"]) > 0) yield* this.#watch(clients, 1, Number(state?.["n"]), true)
    return JSON.stringify([last, entries, yield* get("select group_concat(token || at) from events")])
  }, Effect.orDie)
}

const sessionOf = (requests: Requests): Omit<Session, "stateMachine"> => {
  const { history, needsNoEntry } = requests
  const counts = { done: 0, notApplied: 0, unknown: 0 }
  let open = 0
  let quietMs = 0
  return {
    needsNoEntry,
    // The check of the recovery allows no time for transactions that keep the turn for a second.
    settle: Effect.gen(function*() {
      history.haveFaultsEnded = true
      for (let i = 0; i < 100; i++) if (open > 0) yield* Effect.sleep(100)
      yield* Effect.sleep(Math.max(0, quietMs - (yield* Clock.currentTimeMillis)))
    }),
    request: Effect.fnUntraced(function*(client, isRead) {
      open++
      const outcome = yield* requests.next(client, isRead)
      open--
      // A request whose client has given up can get the turn for five seconds.
      if (outcome._tag === "Unknown") quietMs = (yield* Clock.currentTimeMillis) + 5000
      counts[outcome._tag === "Done" ? "done" : outcome._tag === "Unknown" ? "unknown" : "notApplied"]++
      return outcome
    }),
    contents: (machine) => requests.contents(machine),
    findings: () => history.findings(),
    counts: () => counts,
    history: () => [...history.writes, ...history.reads].map((one) => `${JSON.stringify(one)}\n`).join("")
  }
}

/** Calls `use` with the workload. The files of a run are removed when the next one starts. */
export const withDatabases = <A>(use: (workload: Workload, coverage: Coverage) => A): A => {
  const coverage = noCoverage()
  let end = (): void => {}
  const start: Workload["start"] = ({ draws, nowNs }) => {
    end()
    const directory = Fs.mkdtempSync(join(tmpdir(), "titan-simulation-"))
    const files = Scope.makeUnsafe()
    const restoreParts = shrinkParts(draws.pick([1, 3, 3, 256]))
    end = () => {
      restoreParts()
      const closed = Effect.runSyncExit(Scope.close(files, Exit.void))
      // A violation stops a run at once, so some of its fibers can never end.
      const error = Exit.isFailure(closed) ? Cause.squash(closed.cause) : undefined
      if (error !== undefined && !Cause.isAsyncFiberError(error)) throw error
      Fs.rmSync(directory, { recursive: true })
    }
    const history = new DatabaseHistory(nowNs, coverage)
    return {
      ...programsOf(history, draws.fork(), directory, files),
      ...sessionOf(new Requests(history, draws.fork(), nowNs))
    }
  }
  try {
    return use({ start }, coverage)
  } finally {
    end()
  }
}
