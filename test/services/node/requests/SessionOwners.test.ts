/** Tests that a limited token has only the sessions of its own name. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import type { NodeId } from "../../../../src/domain/NodeId.ts"
import * as GuardedNode from "../../../../src/layers/teams/GuardedNode.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { type Options, whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf, others, settled } from "../../cluster.ts"
import { bytes, journal, text } from "../../journal.ts"

const limited = (name: string): GuardedNode.Holder => ({
  name,
  role: "write",
  rights: [{ role: "write", kind: "prefix", name: `${name}/`, isPrefix: true }]
})

const holders = {
  shop: limited("shop"),
  pay: limited("pay"),
  root: { name: "root", role: "write" },
  star: { name: "star", role: "write", rights: [{ role: "write", kind: "everything", name: "", isPrefix: true }] }
} satisfies Record<string, GuardedNode.Holder>

type Name = keyof typeof holders

/** Starts a cluster whose state machine permits every command, and answers with their count. */
const started = Effect.fnUntraced(function*(options: Partial<Options> = {}, program = { supported: 3 }) {
  const stateMachine = Layer.effect(StateMachine)(Effect.map(StateMachine, (machine): StateMachine["Service"] => ({
    ...machine,
    nodeHooks: { ...machine.nodeHooks, permit: (_, request) => request },
    levels: { supported: program.supported, neededFor: () => 0 }
  }))).pipe(Layer.provide(journal()))
  const cluster = yield* settled({ stateMachine, ...options })
  const leader = yield* leaderOf(cluster)
  const as = (name: Name, id: NodeId = leader) => GuardedNode.make(cluster.node(id), () => holders[name])
  const open = (name: Name) => whileTimePasses(as(name).openSession)
  /** Returns the answer, or the tag of the error. */
  const attempt = (name: Name, session: number, sequence: number, id?: NodeId) =>
    as(name, id).proposeInSession(bytes(name), { session, sequence, firstUnanswered: sequence }).pipe(
      Effect.match({ onSuccess: text, onFailure: ({ _tag }) => _tag })
    )
  const send = (...given: Parameters<typeof attempt>) => whileTimePasses(attempt(...given))
  return { as, attempt, cluster, leader, open, send }
})

describe("a session of a limited token", () => {
  it.effect("is untouched by another limited token, which gets the refusal of an unknown session", () =>
    Effect.gen(function*() {
      const { as, open, send } = yield* started()
      const session = yield* open("shop")
      assert.strictEqual(yield* send("shop", session, 1), "1")
      for (const sequence of [1, 2, 5000]) assert.strictEqual(yield* send("pay", session, sequence), "SessionExpired")
      const refusal = (session: number) =>
        whileTimePasses(
          Effect.flip(as("pay").proposeInSession(bytes(""), { session, sequence: 1, firstUnanswered: 1 }))
        )
      assert.deepStrictEqual(yield* refusal(session), yield* refusal(session + 1000))
      assert.strictEqual(yield* send("shop", session, 1), "1")
      assert.strictEqual(yield* send("shop", session, 2), "2")
    }))

  it.effect("is open to tokens that write everything, whose own sessions no limited token gets", () =>
    Effect.gen(function*() {
      const { open, send } = yield* started()
      const session = yield* open("shop")
      assert.strictEqual(yield* send("root", session, 1), "1")
      assert.strictEqual(yield* send("star", session, 2), "2")
      for (const name of ["root", "star"] as const) {
        assert.strictEqual(yield* send("shop", yield* open(name), 1), "SessionExpired")
      }
    }))

  it.effect("is checked for each command of a batch, by leaders and followers", () =>
    Effect.gen(function*() {
      const { as, cluster, leader, open } = yield* started()
      const batch = [yield* open("pay"), undefined, yield* open("shop")].map((session) => ({
        command: bytes("x"),
        sequenced: session === undefined ? undefined : { session, sequence: 1, firstUnanswered: 1 }
      }))
      const answersAt = (id?: NodeId) =>
        whileTimePasses(Effect.flatMap(
          as("shop", id).proposeAll(batch),
          (exits) =>
            Effect.forEach(exits, (exit) => Effect.match(exit, { onSuccess: text, onFailure: ({ _tag }) => _tag }))
        ))
      assert.deepStrictEqual(yield* answersAt(), ["SessionExpired", "1", "2"])
      assert.deepStrictEqual(yield* answersAt(others(cluster, leader)[0]), ["NotLeader", "NotLeader", "NotLeader"])
    }))

  it.effect("is safe from a command that guesses its id before it is opened", () =>
    Effect.gen(function*() {
      const { as, attempt, cluster, leader, send } = yield* started()
      const guessed = (yield* cluster.node(leader).status).lastLogIndex + 1
      const both = Effect.all([attempt("pay", guessed, 1), as("shop").openSession], { concurrency: 2 })
      assert.deepStrictEqual(yield* whileTimePasses(both), ["SessionExpired", guessed])
      assert.strictEqual(yield* send("shop", guessed, 1), "1")
    }))

  it.effect("does not expire at a new leader that has not applied it yet", () =>
    Effect.gen(function*() {
      const { attempt, cluster, leader, open, send } = yield* started()
      const session = yield* open("shop")
      assert.strictEqual(yield* send("shop", session, 1), "1")
      // After a restart, servers apply their logs only once a new leader has committed an entry.
      for (const id of cluster.ids) yield* cluster.crash(id)
      for (const id of others(cluster, leader)) yield* cluster.restart(id)
      for (const disk of cluster.disks.values()) disk.syncDelayMs = 30
      while ((yield* cluster.leader) === undefined) yield* TestClock.adjust(5)
      const next = yield* leaderOf(cluster)
      assert.isBelow((yield* cluster.node(next).status).lastApplied, session)
      assert.strictEqual(yield* attempt("shop", session, 1, next), "OutcomeUnknown")
      assert.strictEqual(yield* attempt("pay", session, 1, next), "OutcomeUnknown")
      yield* TestClock.adjust(500)
      assert.strictEqual(yield* send("pay", session, 1, next), "SessionExpired")
      assert.strictEqual(yield* send("shop", session, 1, next), "1")
    }))

  it.effect("does not expire at a deposed leader that has never heard of it", () =>
    Effect.gen(function*() {
      const { attempt, cluster, leader, send } = yield* started()
      yield* cluster.isolate(leader)
      const unknown = (yield* cluster.node(leader).status).lastLogIndex + 2
      assert.notStrictEqual(yield* send("shop", unknown, 1), "SessionExpired")
      assert.strictEqual(yield* attempt("shop", unknown, 1), "NotLeader")
    }))

  it.effect("keeps its owner in snapshots", () =>
    Effect.gen(function*() {
      const { cluster, open, send } = yield* started()
      const ownerless = yield* open("root")
      const session = yield* open("shop")
      assert.strictEqual(yield* send("shop", session, 1), "1")
      yield* TestClock.adjust(200)
      for (const id of cluster.ids) yield* whileTimePasses(cluster.node(id).takeSnapshot)
      for (const id of cluster.ids) yield* Effect.andThen(cluster.crash(id), cluster.restart(id))
      yield* TestClock.adjust("2 seconds")
      const next = yield* leaderOf(cluster)
      assert.strictEqual(yield* send("pay", session, 1, next), "SessionExpired")
      assert.strictEqual(yield* send("shop", ownerless, 1, next), "SessionExpired")
      assert.strictEqual(yield* send("shop", session, 1, next), "1")
    }))

  it.effect("is refused by a machine whose feature levels have no sessions with owners", () =>
    Effect.gen(function*() {
      const { as } = yield* started({}, { supported: 2 })
      assert.strictEqual((yield* whileTimePasses(Effect.flip(as("shop").openSession)))._tag, "Forbidden")
      yield* whileTimePasses(as("root").openSession)
    }))

  it.effect("is refused while the active sessions of its name take half of the table", () =>
    Effect.gen(function*() {
      const { as, open } = yield* started({ settings: { sessionsMax: 6 } })
      const many = Effect.forEach([1, 2, 3, 4, 5], () => Effect.exit(as("shop").openSession), { concurrency: 5 })
      const opened = yield* whileTimePasses(many)
      assert.strictEqual(opened.filter(Exit.isSuccess).length, 3)
      assert.strictEqual((yield* Effect.flip(open("shop")))._tag, "Overloaded")
      for (const name of ["pay", "pay", "root"] as const) yield* open(name)
      yield* TestClock.adjust("3 seconds")
      yield* open("shop")
    }))
})
