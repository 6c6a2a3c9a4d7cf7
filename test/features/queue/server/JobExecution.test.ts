/**
 * The commands of queues on the state of one server.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { StoredOptions } from "../../../../src/features/queue/model/Job.ts"
import { codecs, type CommandWithJobs } from "../../../../src/features/queue/model/JobCodecs.ts"
import type { Action, NewJob, Outcome } from "../../../../src/features/queue/model/JobCommands.ts"
import { jobsMax } from "../../../../src/features/queue/model/Limits.ts"
import { keysOf, splitKey } from "../../../../src/features/queue/model/QueueKeys.ts"
import { encodeHeader } from "../../../../src/features/queue/model/QueueRecords.ts"
import { firstKeys, keysIn } from "../../../../src/features/queue/server/JobExecution.ts"
import { unreadable } from "../../../../src/services/machine/encoding/Reply.ts"
import { bytes, make, one, put, remove, txn, write } from "../../../layers/kv/store/coordinated.ts"

type Server = ReturnType<typeof make>

const keys = keysOf("jobs")

const command = (action: Action, timeMs: number = 1000): CommandWithJobs => ({
  _tag: "Jobs",
  queue: "jobs",
  timeMs,
  action
})

const ticket = (options?: StoredOptions, attempts: number = 0): string =>
  encodeHeader({ attempts, payloadBytes: 1, isCustomId: true, maxAttempts: 3, options })

const job = (id: string, options?: StoredOptions): NewJob => ({
  id,
  element: bytes("1"),
  ticket: bytes(ticket(options))
})

const add = (...jobs: ReadonlyArray<NewJob>): Action => ({ _tag: "Add", jobs })

const work = (worker: string, more: Partial<Extract<Action, { _tag: "Work" }>> = {}): Action => (
  { _tag: "Work", worker, ends: [], capacity: 2, ahead: 0, attempts: 3, canReceive: true, ...more }
)

const join = (worker: string) => write(txn([], [put(keys.worker(worker), ""), put(keys.hostOf(worker), "")]))

const below = ({ local }: Server, prefix: string, count: number = Infinity) => firstKeys(local.state, prefix, count)

const contentOf = ({ machine }: Server) =>
  Effect.map(Effect.flatMap(machine.snapshot, Stream.runCollect), (pieces) => Buffer.concat(pieces).toString("latin1"))

const endsOf = (server: Server, worker: string, outcome: Outcome) =>
  below(server, keys.runningAt(worker, ""), jobsMax).map(({ createRevision, key }) => (
    { id: splitKey(keys.running, key).id, revision: createRevision, outcome }
  ))

describe("a command of a queue", () => {
  it.effect.each([0, 1, 2])(
    "is unreadable at level %i, as for servers that know no higher one",
    (level) =>
      Effect.gen(function*() {
        const server = make({ level })
        const before = yield* contentOf(server)
        for (const [i, action] of [add(job("a")), work("w"), { _tag: "Keep", keys: [] } as const].entries()) {
          const encoded = codecs.command.encode(command(action))
          assert.strictEqual(server.machine.levels?.neededFor(encoded), 3)
          assert.deepStrictEqual(yield* server.machine.apply([{ index: i + 1, term: 1, command: encoded }]), [
            unreadable
          ])
        }
        assert.strictEqual(yield* contentOf(server), before)
      })
  )

  it.effect("changes nothing if it ends with an exception, and the next one is executed", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      yield* server.execute(join("w"))
      yield* server.execute(command(work("w")))
      const before = yield* contentOf(server)
      const refused = yield* server.execute(command(add(job("a"), { ...job("b"), element: new Uint8Array(9 << 20) })))
      assert.include(JSON.stringify(refused), "the queue can't execute this command")
      assert.strictEqual(yield* contentOf(server), before)
      assert.isUndefined(server.local.state.jobs.find(keys.root, "a"))
      assert.deepStrictEqual(yield* server.execute(command(add(job("a")))), { _tag: "Jobs", flags: [true] })
      assert.lengthOf(below(server, keys.running), 1)
    }))

  it.effect("is refused if it would lose jobs, or has too many", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      const long = "w".repeat(4050)
      yield* server.execute(join(long))
      yield* server.execute(command(add(job("a".repeat(100)))))
      const before = yield* contentOf(server)
      const many = Array.from({ length: jobsMax + 1 }, (_, i) => job(`${i}`))
      for (const action of [work(long), add(job("b"), job(long)), add(...many)]) {
        assert.strictEqual((yield* server.execute(command(action)))._tag, "Invalid")
      }
      assert.strictEqual(yield* contentOf(server), before)
    }))

  it.effect.each(
    [
      ["long ids", 3900, undefined, 8],
      ["many options", 1, { group: { name: "customer", limit: 500 } }, jobsMax / 2]
    ] as const
  )(
    "moves and gives out fewer jobs with %s, and the next ones do the rest",
    ([, length, options, most]) =>
      Effect.gen(function*() {
        const server = make({ level: 3 })
        const jobs = Array.from(
          { length: jobsMax },
          (_, i) => ({ ...job(`${i}`.padEnd(length, "x"), options), dueMs: 1 })
        )
        for (const each of [join("w"), command(add(...jobs))]) yield* server.execute(each)
        const steps = [
          [{ _tag: "Keep", keys: [] }, keys.waiting],
          [work("w", { capacity: 500 }), keys.running]
        ] as const
        for (const [action, prefix] of steps) {
          for (let moved = 0; moved < jobsMax; moved = below(server, prefix).length) {
            yield* server.execute(command(action))
            assert.closeTo(below(server, prefix).length - moved, (1 + most) / 2, (most - 1) / 2)
          }
        }
      })
  )

  it.effect("can't end a later attempt of the same job at the same worker", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      for (const each of [join("w"), command(add(job("a"))), command(work("w"))]) yield* server.execute(each)
      const late = endsOf(server, "w", { _tag: "Completed" })
      yield* server.execute(command(work("w", { ends: endsOf(server, "w", { _tag: "Released", isCounted: true }) })))
      yield* server.execute(command(work("w", { ends: late })))
      assert.deepStrictEqual([below(server, keys.running).length, below(server, keys.ended).length], [1, 0])
    }))

  it.effect("keeps the record of a job when the time of an earlier one with its id has passed", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      yield* server.execute(join("w"))
      for (const keepMs of [1000, 60_000]) {
        yield* server.execute(command(add({ ...job("a", { keepMs }), replaces: true })))
        yield* server.execute(command(work("w")))
        yield* server.execute(command(work("w", { ends: endsOf(server, "w", { _tag: "Completed" }) })))
      }
      yield* server.execute(command({ _tag: "Keep", keys: [] }, 5000))
      assert.deepStrictEqual([below(server, keys.ended).length, below(server, keys.expiring).length], [1, 1])
    }))
})

const pick = <A>(all: ReadonlyArray<A>) => Effect.map(Random.nextIntBetween(0, all.length - 1), (i) => all[i] as A)

/** Returns a command that a client, a worker or the leader could send in this state. */
const randomCommand = Effect.fnUntraced(function*(server: Server, timeMs: number) {
  const worker = yield* pick(["v", "w", "w"])
  const id = `${yield* Random.nextIntBetween(0, 40)}`
  const options = yield* pick<StoredOptions>([
    { keepMs: 300 },
    { keepMs: 0, priority: 1 },
    { group: { name: "g", limit: 2 } }
  ])
  const outcome = yield* pick<Outcome>([
    { _tag: "Completed", result: bytes("2") },
    { _tag: "Failed", error: "no" },
    { _tag: "Delayed", dueMs: timeMs + 100, delayMs: 100, isCounted: true },
    { _tag: "Released", isCounted: true },
    { _tag: "Returned" }
  ])
  const suspects = [...below(server, keys.running, 50), ...below(server, keys.groups, 50)].map(({ key }) => key)
  return yield* pick([
    command(add({ ...job(id, options), replaces: true }, job(`${id}b`, options)), timeMs),
    command(add({ ...job(id, options), replaces: true, dueMs: timeMs + 200 }), timeMs),
    command(work(worker, { ends: endsOf(server, worker, outcome) }), timeMs),
    command(work(worker, { ends: endsOf(server, worker, outcome), ahead: 3 }), timeMs),
    command({ _tag: "Keep", keys: suspects }, timeMs),
    join(worker),
    write(txn([], [remove(one(keys.worker(worker))), remove(one(keys.hostOf(worker)))])),
    write(put(`${keys.idle}${id}`, yield* pick(["", "1\n2"])))
  ])
})

/** Returns the keys that have changed more than once in a revision. */
const changedTwice = ({ local: { state: { history } } }: Server): ReadonlyArray<string> => {
  const names = Array.from({ length: history.endPosition - history.firstPosition }, (_, i) => {
    const change = history.at(history.firstPosition + i)
    return `${change?.key} ${change?.revision}`
  }).toSorted()
  return names.filter((name, i) => name === names[i + 1])
}

describe("after random commands", () => {
  it.effect.each([1, 2, 3, 4, 5])(
    "servers that began with a snapshot have the same bytes, and no idle key has changed twice (seed %i)",
    (seed) =>
      Effect.gen(function*() {
        const first = make({ level: 3 })
        const others: Array<Server> = []
        for (let index = 1; index <= 400; index++) {
          const next = yield* randomCommand(first, 20 * index)
          const batch = [{ index, term: 1, command: codecs.command.encode(next) }]
          const replies = yield* first.machine.apply(batch)
          for (const other of others) assert.deepStrictEqual(yield* other.machine.apply(batch), replies)
          if (index % 130 !== 0) continue
          const other = make({ level: 3 })
          yield* other.machine.restore(yield* first.machine.snapshot)
          others.push(other)
        }
        const places = ({ local }: Server) =>
          Array.from({ length: 41 }, (_, id) => local.state.jobs.find(keys.root, `${id}`))
        for (const other of others) {
          assert.isTrue((yield* contentOf(other)) === (yield* contentOf(first)))
          assert.deepStrictEqual(places(other), places(first))
        }
        const twice = changedTwice(first)
        // A job that a command adds and gives away has its waiting key put and deleted.
        assert.isTrue(twice.some((name) => name.startsWith(keys.waiting)))
        assert.deepStrictEqual(twice.filter((name) => name.startsWith(keys.idle)), [])
      }).pipe(Random.withSeed(seed))
  )
})

/** Executes a command, and returns the number of keys that it has read and changed. */
const costOf = Effect.fnUntraced(function*(server: Server, action: Action) {
  const { history, keys: table } = server.local.state
  const get = table.get.bind(table)
  const entries = table.entries.bind(table)
  const position = history.endPosition
  let reads = 0
  Object.assign(table, {
    get: (key: string) => {
      reads++
      return get(key)
    },
    *entries(from: string) {
      for (const entry of entries(from)) {
        reads++
        yield entry
      }
    }
  })
  assert.strictEqual((yield* server.execute(command(action)))._tag, "Jobs")
  for (const name of ["get", "entries"]) Reflect.deleteProperty(table, name)
  return { reads, changes: history.endPosition - position }
})

describe("no command reads or changes more than a fixed number of keys, with very many", () => {
  const count = 3000
  const inGroup = (name: string, limit: number) => ticket({ group: { name, limit } })
  const cases: Record<string, (id: string) => Record<string, string>> = {
    "delayed jobs": (id) => ({ [keys.delayedUntil(1, id)]: ticket() }),
    "delayed jobs of as many groups": (id) => ({ [keys.delayedUntil(1, id)]: inGroup(id, 1) }),
    "jobs of one group without a limit": (id) => ({ [`${keys.waitingIn("g")}0/${id}`]: inGroup("g", 1e6) }),
    "jobs without attempts": (id) => ({ [keys.waitingAt("0", id)]: ticket({ attempts: 1 }, 1) }),
    "expiring records": (id) => ({ [keys.endOf(id)]: "completed 0", [keys.expiringAt(1, id)]: "" }),
    "dead workers": (id) => ({ [keys.runningAt(`w${id}`, id)]: ticket(undefined, 1) }),
    "workers of earlier versions": (id) => ({ [keys.delayedUntil(1, id)]: ticket(), [`${keys.idle}${id}`]: "1\n2" })
  }
  for (const [title, keysFor] of Object.entries(cases)) {
    it.effect(title, () =>
      Effect.gen(function*() {
        const server = make({ level: 3 })
        const store = keysIn(server.local.state, 1)
        for (let i = 0; i < count; i++) {
          const all = { [keys.job(`${i}`)]: "1", [keys.failedAt(1, `f${i}`)]: "{}", ...keysFor(`${i}`) }
          for (const [key, value] of Object.entries(all)) store.put(key, value)
        }
        server.skipTo(2)
        yield* server.execute(join("a"))
        const left = () =>
          [keys.delayed, keys.groups, keys.expiring, keys.waiting, keys.running].map(store.count).join("")
        for (let round = 0; left() !== "00000"; round++) {
          assert.isBelow(round, 200)
          const suspects = [keys.running, keys.waitingInGroups].flatMap((prefix) => below(server, prefix, jobsMax))
          const actions = [
            () => ({ _tag: "Keep", keys: suspects.slice(-jobsMax).map(({ key }) => key) }) as const,
            () => work("a", { capacity: 1e6, ahead: 1e6, canReceive: false }),
            () => work("a", { capacity: 0, ends: endsOf(server, "a", { _tag: "Failed", error: "no" }) })
          ]
          for (const action of actions) {
            const { changes, reads } = yield* costOf(server, action())
            assert.isAtMost(changes, 8 * jobsMax)
            assert.isAtMost(reads, 16 * jobsMax)
          }
        }
      }))
  }
})

describe("at feature level 3", () => {
  it.effect("the commands for steps, debounced jobs and schedules are unreadable", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      const range = { from: 0, count: 0 }
      const actions: ReadonlyArray<Action> = [
        { _tag: "Send", id: "a", name: "b", message: bytes("1") },
        { _tag: "Debounce", job: job("a") },
        { _tag: "Fire", schedules: [] },
        { _tag: "Flow", step: { _tag: "Children", id: "a", worker: "w", revision: 1, range, jobs: [] } },
        { _tag: "Steps", steps: [], isShortOfRoom: false },
        work("w", { ends: [{ id: "a", revision: 1, outcome: { _tag: "Suspended", dueMs: 1, isForChildren: false } }] })
      ]
      for (const action of actions) {
        assert.deepStrictEqual(yield* server.target.propose(codecs.command.encode(command(action))), unreadable)
      }
    }))

  it.effect("the keys of later limits count for nothing, and even an infinite limit prevents prefetching", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      const limit = `${keys.limits}Infinity-1`
      const group = { name: "g", limit: 5 }
      const forged = [limit, `${keys.limitedBy(limit)}w`, keys.runningLimitOf("w", 1), `${keys.groupRates}1-1000/w`]
      yield* Effect.andThen(server.execute(join("w")), server.run(txn([], forged.map((key) => put(key, "")))))
      yield* server.execute(command(add(job("a", { group }), job("b", { group }), job("c"))))
      yield* server.execute(command(add(job("d"))))
      yield* server.execute(command(work("w", { capacity: 3, ahead: 5 })))
      assert.deepStrictEqual([below(server, keys.running).length, below(server, keys.starts).length], [3, 0])
    }))
})
