/** The readiness of whole nodes whose logs advance, lag or stand still. */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import { report } from "../../../src/services/status/ServerStatus.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { type Cluster, leaderOf, others, settled } from "../cluster.ts"
import { bytes, journal } from "../journal.ts"

/** A command is the number of milliseconds that it takes. */
const slow = Layer.effect(StateMachine)(StateMachine.useSync((machine) =>
  StateMachine.of({
    ...machine,
    patienceMs: () => Infinity,
    apply: (commands) => {
      const ms = commands.reduce((sum, { command }) => sum + Number(new TextDecoder().decode(command)), 0)
      return Effect.delay(machine.apply(commands), ms)
    }
  })
)).pipe(Layer.provide(journal()))

interface Given {
  readonly cluster: Cluster
  readonly leader: string
  readonly follower: string
  readonly write: (ms?: number) => Effect.Effect<unknown>
}

const test = (
  title: string,
  body: (given: Given) => Effect.Effect<unknown, unknown>,
  options: Partial<TestCluster.Options> = {}
): void =>
  it.effect(title, () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: slow, skipIdleTime: false, ...options })
      const leader = yield* leaderOf(cluster)
      const write = (ms = 0) => Effect.forkChild(Effect.ignore(cluster.node(leader).propose(bytes(`${ms}`))))
      yield* TestCluster.whileTimePasses(
        body({ cluster, leader, follower: others(cluster, leader)[0] ?? leader, write })
      )
    }))

const statusOf = (cluster: Cluster, id: string) =>
  Effect.map(cluster.node(id).status, (status) => report(status, () => undefined))

/** Returns the failed check of each running server after `ms`. */
const checksAfter = (cluster: Cluster, ms: number, ids = cluster.running()) =>
  Effect.delay(
    Effect.forEach(ids, (id) => Effect.map(statusOf(cluster, id), ({ failedCheck = "ok" }) => failedCheck)),
    ms
  )

const allOk = ["ok", "ok", "ok"]

/** Lets only heartbeats and votes reach `ids`. */
const dropEntries = ({ network }: Cluster, ids: ReadonlyArray<string>) => {
  const { send } = network
  return vi.spyOn(network, "send").mockImplementation((from, to, message) => {
    const hasData = message._tag === "InstallSnapshot" ||
      (message._tag === "AppendEntries" && message.entries.length > 0)
    return hasData && ids.includes(to) ? Effect.void : send(from, to, message)
  })
}

/** Returns the last applied index at the first moment at which the server is ready. */
const appliedWhenReady = Effect.fnUntraced(function*(cluster: Cluster, id: string) {
  for (let i = 0; i < 2000; i++) {
    const { lastApplied, notReady } = yield* statusOf(cluster, id)
    if (notReady === null) return lastApplied
    yield* Effect.sleep(10)
  }
  return assert.fail(`${id} never gets ready`)
})

describe("a log that doesn't commit", () => {
  test(
    "makes all servers unready after 5 s, until it commits again",
    Effect.fn(function*({ cluster, write }) {
      const dropping = dropEntries(cluster, cluster.ids)
      assert.deepEqual(yield* checksAfter(cluster, 6000), allOk)
      yield* write()
      assert.deepEqual(yield* checksAfter(cluster, 4800), allOk)
      assert.deepEqual(yield* checksAfter(cluster, 600), ["commits", "commits", "commits"])
      dropping.mockRestore()
      assert.deepEqual(yield* checksAfter(cluster, 300), allOk)
    })
  )

  test(
    "is not hidden by a new leader",
    Effect.fn(function*({ cluster, leader, write }) {
      dropEntries(cluster, cluster.ids)
      yield* write()
      yield* Effect.sleep(4000)
      yield* cluster.crash(leader)
      assert.deepEqual(yield* checksAfter(cluster, 2500), ["commits", "commits"])
    })
  )

  test(
    "gets more time with long election timeouts",
    Effect.fn(function*({ cluster, write }) {
      dropEntries(cluster, cluster.ids)
      yield* write()
      assert.deepEqual(yield* checksAfter(cluster, 6500), allOk)
      assert.notInclude(yield* checksAfter(cluster, 1000), "ok")
    }),
    { settings: { electionTimeoutMsMax: 700 } }
  )
})

describe("a server is ready only with the log applied", () => {
  for (const [who, size] of [["follower", 3], ["leader", 3], ["leader", 1]] as const) {
    test(
      `after a restart as the ${who} of ${size}`,
      Effect.fn(function*({ cluster, leader, write, ...given }) {
        const id = who === "leader" ? leader : given.follower
        yield* write(2000)
        const { lastApplied } = yield* Effect.delay(statusOf(cluster, id), 2500)
        yield* cluster.crash(id)
        yield* cluster.restart(id)
        assert.isAtLeast(yield* appliedWhenReady(cluster, id), lastApplied)
      }),
      { size }
    )
  }

  test(
    "after a partition, with the entries that arrive while it catches up",
    Effect.fn(function*({ cluster, follower, leader, write }) {
      yield* cluster.isolate(follower)
      yield* write(3000)
      yield* Effect.sleep(3500)
      yield* cluster.heal
      yield* Effect.sleep(1000)
      yield* write(1500)
      const { commitIndex } = yield* Effect.delay(statusOf(cluster, leader), 100)
      assert.strictEqual(yield* appliedWhenReady(cluster, follower), commitIndex)
    })
  )

  test(
    "as a new member, which gets a fresh snapshot",
    Effect.fn(function*({ cluster, leader, write }) {
      yield* cluster.node(leader).takeSnapshot
      yield* cluster.isolate("n4")
      yield* cluster.node(leader).reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Learner" }])
      yield* write(2000)
      const { commitIndex } = yield* Effect.delay(statusOf(cluster, leader), 2500)
      yield* cluster.heal
      // The leader appends a no-op for the new member (rule M8).
      assert.strictEqual(yield* appliedWhenReady(cluster, "n4"), commitIndex + 1)
    }),
    { spares: 1 }
  )

  test(
    "if it alone gets no entries",
    Effect.fn(function*({ cluster, follower, write }) {
      const dropping = dropEntries(cluster, [follower])
      yield* write()
      assert.deepEqual(yield* checksAfter(cluster, 5500, others(cluster, follower)), ["ok", "ok"])
      const { notReady } = yield* statusOf(cluster, follower)
      assert.strictEqual(notReady, `${follower} is catching up with the log, and has 1 entry left to apply`)
      dropping.mockRestore()
      assert.deepEqual(yield* checksAfter(cluster, 300), allOk)
    })
  )

  test(
    "if it alone has stood still for 5 s, however long the election timeouts are",
    Effect.fn(function*({ cluster, follower, write }) {
      const dropping = dropEntries(cluster, [follower])
      yield* write()
      assert.deepEqual(yield* checksAfter(cluster, 4800), allOk)
      assert.deepEqual(yield* checksAfter(cluster, 700, [follower, ...others(cluster, follower)]), ["log", "ok", "ok"])
      dropping.mockRestore()
      assert.deepEqual(yield* checksAfter(cluster, 300), allOk)
    }),
    { settings: { electionTimeoutMsMax: 2000 } }
  )
})

describe("servers stay ready", () => {
  test(
    "while entries always wait, and the state machines fall behind",
    Effect.fn(function*({ cluster, write }) {
      cluster.network.setFaults({ delayMsMin: 40, delayMsMax: 40 })
      for (let i = 0; i < 140; i++) {
        yield* write(i === 0 ? 6000 : 100)
        assert.deepEqual(yield* checksAfter(cluster, 50), allOk)
      }
    })
  )

  test(
    "through an election",
    Effect.fn(function*({ cluster, leader, write }) {
      yield* write(2000)
      yield* Effect.delay(cluster.crash(leader), 100)
      for (let i = 0; i < 100; i++) assert.deepEqual(yield* checksAfter(cluster, 10), ["ok", "ok"])
    })
  )

  for (const count of [1, 2]) {
    test(
      `with a full disk, unless the others commit without it (${count} full)`,
      Effect.fn(function*({ cluster, leader, write }) {
        const full = others(cluster, leader).slice(0, count)
        dropEntries(cluster, full)
        for (const id of full) Object.assign(cluster.disks.get(id) ?? {}, { hasRoom: false })
        yield* write()
        assert.deepEqual(yield* checksAfter(cluster, 6000, full), count === 1 ? ["log"] : ["ok", "ok"])
      })
    )
  }
})
