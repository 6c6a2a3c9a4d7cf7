import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { shared } from "../../../../src/features/queue/client/SharedCommands.ts"
import { TooLarge } from "../../../../src/services/errors/RaftErrors.ts"

const tooLarge = new TooLarge({ sizeBytes: 2, limitBytes: 1 })

/** Sends items in one tick, while an earlier command is under way. A command takes a second. */
const start = Effect.fnUntraced(function*(...items: ReadonlyArray<string>) {
  const commands: Array<string> = []
  const sendAll = (all: ReadonlyArray<string>) => {
    commands.push(all.join())
    if (all.includes("bug")) throw tooLarge
    return all.includes("large")
      ? Effect.fail(tooLarge)
      : Effect.as(Effect.sleep(1000), all.map((one) => one !== "old"))
  }
  const send = shared(sendAll, () => 1, () => 1)
  const [, ...fibers] = yield* Effect.forEach(
    ["first", ...items],
    (item) => Effect.forkChild(send(item), { startImmediately: true })
  )
  return { commands, fibers, exits: Effect.andThen(TestClock.adjust("5 seconds"), Fiber.awaitAll(fibers)) }
})

it.effect("a refused item fails alone, and the others get their own flags", () =>
  Effect.gen(function*() {
    const { commands, exits } = yield* start("new", "large", "old")
    assert.deepStrictEqual(yield* exits, [Exit.succeed(true), Exit.fail(tooLarge), Exit.succeed(false)])
    assert.deepStrictEqual(commands, ["first", "new,large,old", "new", "large", "old"])
  }))

it.effect("an interruption withdraws an item that is not sent yet, and affects no other caller", () =>
  Effect.gen(function*() {
    const { commands, exits, fibers } = yield* start("early", "late", "old", "new")
    fibers[0]?.interruptUnsafe()
    yield* TestClock.adjust(500)
    fibers[1]?.interruptUnsafe()
    assert.deepStrictEqual((yield* exits).slice(2), [Exit.succeed(false), Exit.succeed(true)])
    assert.deepStrictEqual(commands, ["first", "late,old,new"])
  }))

it.effect("a defect reaches every caller of its batch", () =>
  Effect.gen(function*() {
    const { exits } = yield* start("new", "bug")
    assert.deepStrictEqual((yield* exits).map(Exit.hasDies), [true, true])
  }))
