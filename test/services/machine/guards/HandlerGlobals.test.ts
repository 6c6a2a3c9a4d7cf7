import { assert, describe, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Schema from "effect/Schema"
import { randomBytes, randomInt } from "node:crypto"
import { hostname } from "node:os"
import { vi } from "vitest"
import { guarding, watching } from "../../../../src/services/machine/guards/HandlerGlobals.ts"
import type { CommandContext } from "../../../../src/services/named-machines/PlainContext.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { inCluster } from "../../node/comparedCluster.ts"

const leaderMs = Date.UTC(2031, 1, 3, 23, 30)

describe("inside a handler", () => {
  it.each<[string, () => unknown, unknown]>([
    ["Date.now()", () => Date.now(), leaderMs],
    ["new Date()", () => new Date().getTime(), leaderMs],
    ["new Date(5)", () => new Date(5).getTime(), 5],
    ["Effect's DateTime", () => DateTime.nowUnsafe().epochMilliseconds, leaderMs],
    ["Temporal.Now.instant()", () => Temporal.Now.instant().epochMilliseconds, leaderMs],
    ["the date in a named zone", () => String(Temporal.Now.plainDateISO("Asia/Tokyo")), "2031-02-04"],
    ["a stopwatch", () => performance.now() + Number(process.hrtime.bigint()) + process.hrtime()[0], 0],
    ["a test for dates", () => new Date() instanceof Date && new Date(0).constructor === Date, true]
  ])("%s is the same on every server", (_, read, expected) => assert.strictEqual(guarding(leaderMs, read), expected))

  it.each<[string, () => unknown]>([
    ["Math.random", () => Math.random()],
    ["crypto.randomUUID", () => crypto.randomUUID()],
    ["crypto.randomInt", () => randomInt(9)],
    ["crypto.randomBytes", () => randomBytes(4)],
    ["crypto.getRandomValues", () => crypto.getRandomValues(new Uint8Array(4))],
    ["fetch", () => fetch("data:,")],
    ["a time zone", () => Temporal.Now.plainDateISO()]
  ])("a call that needs %s is refused", (name, call) => assert.throws(() => guarding(leaderMs, call), TypeError, name))

  it.each([() => fetch("data:,"), () => crypto.randomUUID(), () => Math.random()])(
    "a forbidden call in an async helper fails the command, and rejects no promise",
    async (call) => {
      const started: Array<Promise<unknown>> = []
      const helper = async () => call()
      assert.throws(() => guarding(leaderMs, () => started.push(helper())), "must not call")
      await Promise.race([...started, Promise.resolve()])
    }
  )

  it("a library can't fill a pool of random bytes for later commands", () => {
    let pool: Uint8Array | undefined
    assert.throws(() => guarding(leaderMs, () => pool ??= randomBytes(8)), "must not call")
    assert.isUndefined(pool)
  })

  it("Effect may draw the hash of a class for the first time", () => {
    class Seat extends Schema.Class<Seat>("Seat")({ n: Schema.Int }) {
      next(): number {
        return this.n + 1
      }
    }
    const runs: Array<boolean> = []
    const compare = (isRepeated: boolean) =>
      runs.push(isRepeated) && Equal.equals(new Seat({ n: 1 }), new Seat({ n: 1 }))
    assert.isTrue(guarding(leaderMs, compare))
    assert.deepStrictEqual(runs, [false, true])
  })
})

it("code outside of handlers keeps its own functions, also with fake timers", () => {
  const globals = () => [Date, Date.prototype.constructor, Math.random, fetch, performance.now, process.hrtime]
  const before = globals()
  assert.throws(() => guarding(leaderMs, () => Math.random()))
  assert.sameOrderedMembers(globals(), before)
  assert.notDeepEqual(randomBytes(16), randomBytes(16))
  vi.useFakeTimers({ now: 7 })
  try {
    assert.deepStrictEqual([guarding(leaderMs, () => Date.now()), Date.now()], [leaderMs, 7])
  } finally {
    vi.useRealTimers()
  }
})

it("a test's mock of a module of Node doesn't outlast the test", () => {
  // A replaced `randomUUID` makes the guards wrap their functions again.
  const mocks = [vi.spyOn(process.getBuiltinModule("node:os"), "hostname"), vi.spyOn(crypto, "randomUUID")]
  guarding(leaderMs, () => 0)
  for (const mock of mocks) mock.mockRestore()
  assert.isFalse(vi.isMockFunction(hostname))
})

it("below the feature level of the guards, a forbidden call works, and is reported", () => {
  const called: Array<string> = []
  assert.lengthOf(watching(() => crypto.randomUUID(), (name) => called.push(name)), 36)
  assert.deepStrictEqual(called, ["crypto.randomUUID"])
})

describe("in a cluster", () => {
  const stamp = (command: string, timeMs: number) => command === "random" ? crypto.randomUUID() : Date.now() - timeMs
  const typed = StateMachine.make({
    command: Schema.String,
    result: Schema.Unknown,
    query: Schema.Void,
    answer: Schema.Int,
    state: Schema.Int,
    initial: 0,
    apply: (count, command, { timeMs }) => ({
      state: count + 1,
      result: stamp(command, timeMs),
      timers: command === "later" ? { again: { atMs: timeMs + 500, command: "time" } } : undefined
    }),
    respond: (count) => count
  })
  const plain = {
    initial: { count: 0 },
    apply: (state: { count: number }, command: string, at: CommandContext<string>) => {
      state.count++
      if (command === "later") at.setTimer("again", at.timeMs + 500, "time")
      return stamp(command, at.timeMs)
    },
    query: ({ count }: { count: number }) => count
  }

  it.effect.each(["typed", "plain"])(
    "a %s machine has the time and timers, and no random values",
    (name) =>
      inCluster({ machines: { typed, plain: PlainMachine.make(plain) } }, function*({ client, takeViolation }) {
        const machine = name === "typed" ? typed.on(client, name) : PlainMachine.on(client, name, plain) as never
        assert.include((yield* Effect.flip(machine.propose("random"))).message, "must not call crypto.randomUUID")
        assert.strictEqual(yield* machine.propose("later"), 0)
        assert.strictEqual((yield* takeViolation)?.property, "the handlers of a state machine are pure")
        yield* Effect.sleep(1000)
        assert.strictEqual(yield* machine.read(), 2)
      })()
  )
})
