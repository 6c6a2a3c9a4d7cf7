/** Tests the check of a pass with a voter whose answers the test chooses. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { randomUUID } from "node:crypto"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as ProgramPasses from "../../../src/layers/client-protocol/ProgramPasses.ts"
import type { Grant } from "../../../src/layers/http/Tokens.ts"

const grant = { name: "app", role: "write", isRevoked: () => false, revoked: Effect.never } as Grant

const yes = Effect.succeed({ isOwnPass: true })

const setUp = (answerOf: (id: string) => Effect.Effect<unknown>) => {
  const world = { voters: ["n1", "n2", "n3"], asked: 0 }
  const outline = Effect.sync(() => ({ id: "n1", configuration: Configuration.ofVoters(world.voters) }))
  const check = ProgramPasses.makeCheck(outline, (id) => `http://${id}.invalid`, {
    getJson: ({ id }) => Effect.andThen(Effect.sync(() => world.asked++), answerOf(id))
  })
  const connect = Effect.fnUntraced(function*(sender: string, token?: Grant, pass: string = randomUUID()) {
    const { holder, revoked } = yield* check(`${sender} ${pass}`, token)
    return { role: () => holder()?.role, closed: yield* Effect.forkChild(revoked) }
  })
  return { connect, world }
}

describe("a connection with a pass", () => {
  it.effect("ends when its server stops voting, and lends nothing to a successor with that id", () =>
    Effect.gen(function*() {
      const { connect, world } = setUp(() => yes)
      const { closed, role } = yield* connect("n2", grant)
      assert.strictEqual(role(), "admin")
      world.voters = ["n1", "n3"]
      yield* TestClock.adjust("2 seconds")
      assert.isDefined(closed.pollUnsafe(), "its subscriptions would go on")
      world.voters = ["n1", "n2", "n3"]
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(role(), "write")
    }))

  it.effect("asks once about an invented pass, and never about a malformed one or a stranger's", () =>
    Effect.gen(function*() {
      const { connect, world } = setUp(() => Effect.succeed({ isOwnPass: false }))
      const all = [yield* connect("n2", grant), yield* connect("n2", grant, "%"), yield* connect("n9", grant)]
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(all.map(({ role }) => role()), ["write", "write", "write"])
      assert.strictEqual(world.asked, 1)
    }))

  it.effect("sends few questions to a silent voter, and they delay no other voter", () =>
    Effect.gen(function*() {
      const { connect, world } = setUp((id) => id === "n2" ? Effect.never : yes)
      const flood = yield* Effect.forEach(Array.from({ length: 100 }), () => Effect.forkChild(connect("n2")))
      yield* TestClock.adjust(1)
      assert.strictEqual(world.asked, 4)
      assert.strictEqual((yield* connect("n3")).role(), "admin")
      yield* Effect.forkChild(connect("n2", grant))
      yield* TestClock.adjust(1)
      assert.strictEqual(world.asked, 6, "callers without a token delay no caller with one")
      yield* TestClock.adjust("1 second")
      for (const one of flood) assert.isUndefined((yield* Fiber.join(one)).role())
    }))

  it.effect("gets its rights later if the voter is slow", () =>
    Effect.gen(function*() {
      const connecting = yield* Effect.forkChild(Effect.flatMap(
        setUp(() => Effect.delay(yes, "2 seconds")).connect("n2", grant),
        ({ role }) => Effect.map(Effect.delay(Effect.succeed(role()), "5 seconds"), (first) => [first, role()])
      ))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(yield* Fiber.join(connecting), ["write", "admin"])
    }))
})
