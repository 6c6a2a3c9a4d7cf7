import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as LaneCommands from "../../../src/services/client/LaneCommands.ts"
import { Overloaded } from "../../../src/services/errors/RaftErrors.ts"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { type Answer, each, silent } from "../../layers/scriptedServers.ts"

const quick = Uint8Array.of(0, 1)
const slow = Uint8Array.of(0, 2)

const running = Effect.delay(Effect.succeed(Reply.running), 100)

/** The server answers `quick` at once, and `slow` as the test says. */
const start = Effect.fnUntraced(function*(answer: (attempt: number) => Answer) {
  const numbers = new Set<string>()
  let sessions = 0
  let attempts = 0
  const client = yield* RaftClient.make({ endpoints: ["a"], deadlineMs: 1000 }, () =>
    Effect.succeed({
      ...silent,
      openSession: Effect.sync(() => ++sessions),
      propose: (all) =>
        each(all, ({ command, sequenced }) => {
          numbers.add(`${sequenced?.session}.${sequenced?.sequence}`)
          return command[1] === quick[1] ? Effect.succeed(command) : answer(++attempts)
        })
    }))
  return { client, lane: client.lane ?? assert.fail(), numbers, sessions: () => sessions }
})

const after = <A, E>(ms: number, effect: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.forkChild(effect), (fiber) => Effect.andThen(TestClock.adjust(ms), Fiber.join(fiber)))

describe("a command in a lane", () => {
  it.effect("keeps its lane behind a decorator, unless that replaces its bytes", () =>
    Effect.gen(function*() {
      const { client } = yield* start(() => Effect.succeed(slow))
      const through = (propose: typeof client.propose) =>
        LaneCommands.propose({ ...client, propose }, () => quick.slice(), (lane) => lane("a", false)(slow))
      assert.deepEqual(yield* through((command) => client.propose(command)), slow)
      assert.deepEqual(yield* through((command) => client.propose(command.slice())), quick)
    }))

  it.effect("asks under one number for as long as the leader says that it runs", () =>
    Effect.gen(function*() {
      const { lane, numbers } = yield* start((attempt) => attempt < 30 ? running : Effect.succeed(slow))
      assert.deepEqual(yield* after(3000, lane("a", false)(slow)), slow)
      assert.deepEqual([...numbers], ["1.1"])
    }))

  it.effect("has an unknown outcome if the leader refuses it after it has begun", () =>
    Effect.gen(function*() {
      const { lane } = yield* start((attempt) => attempt === 1 ? running : Effect.fail(new Overloaded()))
      assert.strictEqual((yield* after(2000, Effect.flip(lane("a", false)(slow))))._tag, "OutcomeUnknown")
    }))

  it.effect("ends if the leader begins and refuses it again and again", () =>
    Effect.gen(function*() {
      const { lane } = yield* start((attempt) => attempt % 2 === 1 ? running : Effect.fail(new Overloaded()))
      const fiber = yield* Effect.forkChild(Effect.flip(lane("a", false)(slow)))
      yield* TestClock.adjust(5000)
      assert.isDefined(fiber.pollUnsafe())
    }))

  it.effect("is revised only while it was certainly not applied", () =>
    Effect.gen(function*() {
      const { lane } = yield* start((attempt) =>
        attempt === 1 ? Effect.fail(new Overloaded()) : attempt < 5 ? running : Effect.succeed(slow)
      )
      let revisions = 0
      yield* after(3000, lane("a", false)(slow, () => void revisions++))
      assert.strictEqual(revisions, 2)
    }))

  it.effect("holds up neither other lanes and commands, nor its own lane if that is eager", () =>
    Effect.gen(function*() {
      const { client, lane } = yield* start(() => Effect.never)
      yield* Effect.forkChild(Effect.all([lane("a", false)(slow), lane("b", true)(slow)], { concurrency: 2 }))
      yield* TestClock.adjust(1)
      const answers = yield* Effect.all([client.propose(quick), lane("c", false)(quick), lane("b", true)(quick)])
      assert.deepEqual(answers, [quick, quick, quick])
    }))

  it.effect("shares a session with others if there are too many names", () =>
    Effect.gen(function*() {
      const { lane, sessions } = yield* start(() => Effect.never)
      for (let i = 0; i < 100; i++) yield* lane(`${i}`, false)(quick)
      assert.strictEqual(sessions(), 65)
    }))

  it.effect("is interrupted when its client closes, and afterwards", () =>
    Effect.gen(function*() {
      const scope = yield* Scope.make()
      const { lane } = yield* Scope.provide(start(() => Effect.never), scope)
      const waiting = yield* Effect.forkChild(lane("a", false)(slow), { startImmediately: true })
      yield* Scope.close(scope, Exit.void)
      const exits = [yield* Fiber.await(waiting), yield* Fiber.await(yield* Effect.forkChild(lane("b", false)(quick)))]
      assert.isTrue(exits.every(Exit.hasInterrupts))
    }))
})
