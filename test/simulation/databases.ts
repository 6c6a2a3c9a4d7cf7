/**
 * Clients of a SQL database and of the store beside it. SQLite runs in this thread, on temporary
 * files. When a node starts, its file is sometimes missing, older or damaged.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as KeyValueClient from "../../src/layers/kv/Client.ts"
import * as Txn from "../../src/layers/kv/client/Txn.ts"
import * as Store from "../../src/layers/kv/Store.ts"
import * as Database from "../../src/layers/sql/Database.ts"
import * as Machine from "../../src/layers/sql/server/Machine.ts"
import type { RaftClient } from "../../src/services/RaftClient.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import { StartingNode } from "../../src/testing/cluster/Nodes.ts"
import type { Outcome } from "../../src/testing/history/Outcome.ts"
import { type Client, drawMode } from "../../src/testing/simulation/Clients.ts"
import type { Draws } from "../../src/testing/simulation/Draws.ts"
import type { RequestFailure } from "../../src/testing/simulation/SessionClient.ts"
import type { Overrides } from "../../src/testing/simulation/Swarm.ts"
import type { Session, Workload } from "../../src/testing/simulation/Workload.ts"
import { DatabaseHistory } from "./databaseHistory.ts"
import { allEvents, drawWrite, reads, type Row, setUp, type Statement, type Step, type Write } from "./databaseModel.ts"

/** A snapshot has at least 16 KiB, which would take too long in the usual pieces. */
export const overrides: Overrides = { settings: { snapshotChunkBytes: 8192, snapshotBytesPerSecondMax: 1 << 20 } }

type Target = Pick<RaftClient["Service"], "propose" | "read" | "readStale">

/** The way of the present request. Requests share a `Database`, and with it its proofs. */
class Way extends Context.Service<Way, Target>()("test/Way") {}

const clientsOf = (draws: Draws) => {
  const through = <A, E>(use: (way: Target) => Effect.Effect<A, E>) => Way.use(use) as Effect.Effect<A, E>
  const client = {
    propose: (command) => through((way) => way.propose(command)),
    read: (query, options) => through((way) => way.read(query, options)),
    readStale: (query, options) => through((way) => way.readStale(query, options)),
    subscribe: () => Stream.never
  } satisfies Partial<RaftClient["Service"]>
  const seeds = (length: number) => Uint8Array.from({ length }, () => draws.below(256))
  return {
    shop: Database.make({ ...client, seeds }, "shop"),
    store: KeyValueClient.make(client as unknown as RaftClient["Service"])
  }
}

type Clients = ReturnType<typeof clientsOf>

/** Only for programs that ignore the rows of their statements. */
const stepsOf = ({ program }: Write): Array<Step> => [...program() as Iterable<Step>]

const inTransaction = ({ program }: Write) =>
  Effect.fnUntraced(function*(tx: Database.Transaction) {
    const running = program()
    let next = running.next({})
    while (next.done !== true) {
      const step = next.value
      if ("put" in step) yield* tx.store(Txn.put(step.put, step.value))
      if ("require" in step) yield* tx.require(Txn.exists(step.require))
      next = running.next("sql" in step ? (yield* tx.get(step.sql, step.values)) ?? {} : {})
    }
    return next.value
  })

const perform = Effect.fnUntraced(function*({ shop, store }: Clients, write: Write) {
  if (write.kind === "transaction" || write.kind === "order") return yield* shop.transaction(inTransaction(write))
  if (write.kind === "store") {
    const [step = { remove: "" }] = stepsOf(write)
    if ("put" in step) yield* store.put(step.put, step.value)
    if ("remove" in step) yield* store.delete(step.remove)
    return {}
  }
  const statements = stepsOf(write) as Array<Statement>
  const { sql = "", values } = statements.at(-1) ?? {}
  if (write.kind === "single") return yield* shop.get(sql, values)
  if (write.kind === "migration") return yield* Effect.as(shop.migrate(sql, statements.slice(0, -1)), {})
  return { n: (yield* shop.batch(statements))[0]?.rows[0]?.[0] }
})

const isRefusal = (error: unknown): boolean =>
  error instanceof Database.DatabaseError && (error.reason === "Constraint" || error.reason === "Condition")

/** Reads one side of an order, and then the other. Returns the side that is missing. */
const missingSide = Effect.fnUntraced(function*({ shop, store }: Clients, tag: string, isRowFirst: boolean) {
  const hasRow = (one: string) => Effect.map(shop.get("select 1 from events where tag = ?", [one]), Boolean)
  if (isRowFirst) return (yield* hasRow(tag)) && Option.isNone(yield* store.get(`order/${tag}`)) ? `key ${tag}` : ""
  const latest = Option.getOrUndefined(yield* store.get("latest"))?.text()
  return latest !== undefined && !(yield* hasRow(latest)) ? `row ${latest}` : ""
})

const fileEnds = ["", "-wal", "-shm"]

/** Does to the file of a starting node what a power loss, a disk or an operator may do. */
const disturb = (path: string, draws: Draws): void => {
  const replace = (from: string, to: string): void => {
    for (const end of fileEnds) {
      Fs.rmSync(to + end, { force: true })
      if (Fs.existsSync(from + end)) Fs.copyFileSync(from + end, to + end)
    }
  }
  const luck = draws.below(12)
  if (!Fs.existsSync(path)) return
  if (luck === 0) Fs.rmSync(path)
  else if (luck === 1) replace(`${path}.old`, path)
  else if (luck === 2) Fs.rmSync(`${path}-wal`, { force: true })
  else if (luck === 3) {
    Fs.rmSync(`${path}-wal`, { force: true })
    Fs.writeFileSync(path, "damaged".repeat(999))
  } else replace(path, `${path}.old`)
}

/** Returns the programs of the nodes: with the database, and before it was added. */
const programsOf = (history: DatabaseHistory, draws: Draws, directory: string, files: Scope.Scope) => {
  const recording = Layer.effect(
    StateMachine,
    StateMachine.useSync((machine): StateMachine["Service"] => ({
      ...machine,
      apply: (commands) =>
        Effect.tap(
          machine.apply(commands),
          (replies) =>
            Effect.sync(() => commands.forEach((one, i) => history.applied(one, replies[i] ?? new Uint8Array())))
        )
    }))
  )
  // A run never closes its scopes, so `files` ends the connections that are left.
  const database = Layer.effectContext(Effect.gen(function*() {
    const path = join(directory, `${yield* StartingNode}.db`)
    disturb(path, draws)
    const scope = yield* Effect.acquireRelease(Scope.fork(files), (own) => Scope.close(own, Exit.void))
    return yield* Layer.buildWithScope(Machine.layer({ path, isInThread: true }), scope)
  }))
  return {
    stateMachine: Layer.provide(recording, Store.layerWithMachines({ "sql.shop": database })),
    ...(draws.happens(0.2) ? { earlierStateMachine: Layer.provide(recording, Store.layer) } : {})
  }
}

const contentsOf = Effect.fnUntraced(function*({ shop, store }: Clients, history: DatabaseHistory) {
  const get = (sql: string) => Effect.orElseSucceed(shop.get(sql), () => undefined)
  const entries = yield* Stream.runCollect(store.scan(""))
  const keys = Object.fromEntries(entries.map((entry) => [entry.key, entry.text()]))
  history.last = [yield* get(allEvents), yield* get(reads[0]), keys]
  return JSON.stringify([history.last, entries, yield* get("select group_concat(token || at) from events")])
})

const start = ({ draws, nowNs }: Parameters<Workload["start"]>[0], directory: string, files: Scope.Scope): Session => {
  const history = new DatabaseHistory()
  const counts = { done: 0, notApplied: 0, unknown: 0 }
  const seeds = draws.fork()
  const programs = [clientsOf(seeds), clientsOf(seeds)]
  let [isSetUp, tags, order] = [false, 0, ""]

  const ask = <A>(client: Client, request: (clients: Clients) => Effect.Effect<A, unknown>, write?: Write) =>
    client.ask((asked) => {
      const propose = (command: Uint8Array) => {
        if (write !== undefined) history.sent(command, write)
        return asked.propose(command)
      }
      const asking = Effect.provideService(request(client.draws.pick(programs)), Way, { ...asked, propose } as Target)
      return asking as Effect.Effect<A, RequestFailure>
    })

  const change = Effect.fnUntraced(function*(client: Client, write: Write) {
    const callNs = nowNs()
    if (write.kind === "order") order = write.tag
    const request = (clients: Clients) => Effect.catchIf(perform(clients, write), isRefusal, () => Effect.undefined)
    const outcome: Outcome<Row | undefined> = yield* ask(client, request, write)
    history.writes.push({ write, outcome, callNs, returnNs: nowNs() })
    isSetUp ||= outcome._tag === "Done"
    return outcome
  })

  const read = Effect.fnUntraced(function*(client: Client) {
    if (client.draws.happens(0.3)) {
      const outcome = yield* ask(client, (clients) => missingSide(clients, order, client.draws.happens(0.5)))
      if (outcome._tag === "Done" && outcome.value !== "") history.problems.push(`Atomicity: no ${outcome.value}`)
      return outcome
    }
    const [callNs, consistency, sql] = [nowNs(), drawMode(client.draws), client.draws.pick(reads)]
    const outcome = yield* ask(client, ({ shop }) => shop.get(sql, [], { consistency }))
    if (outcome._tag === "Done") {
      history.reads.push({ row: outcome.value ?? {}, isStale: consistency === "stale", callNs, returnNs: nowNs() })
    }
    return outcome
  })

  return {
    ...programsOf(history, draws.fork(), directory, files),
    request: Effect.fnUntraced(function*(client, isRead) {
      const outcome = yield* isSetUp && isRead
        ? read(client)
        : change(client, isSetUp ? drawWrite(client.draws, `t${++tags}`) : setUp)
      counts[outcome._tag === "Done" ? "done" : outcome._tag === "Unknown" ? "unknown" : "notApplied"]++
      return outcome
    }),
    contents: ({ query }) =>
      Effect.orDie(contentsOf(clientsOf(seeds), history)).pipe(
        Effect.provideService(Way, { propose: () => Effect.never, read: query, readStale: () => Effect.never })
      ),
    findings: () => history.findings(),
    counts: () => counts,
    history: () => [...history.writes, ...history.reads].map((one) => `${JSON.stringify(one)}\n`).join("")
  }
}

/** Calls `use` with the workload. The files of a run are removed when the next one starts. */
export const withDatabases = <A>(use: (workload: Workload) => A): A => {
  let end = (): void => {}
  try {
    return use({
      start: (options) => {
        end()
        const [directory, files] = [Fs.mkdtempSync(join(tmpdir(), "titan-simulation-")), Scope.makeUnsafe()]
        end = () => {
          Effect.runSync(Scope.close(files, Exit.void))
          Fs.rmSync(directory, { recursive: true })
        }
        return start(options, directory, files)
      }
    })
  } finally {
    end()
  }
}
