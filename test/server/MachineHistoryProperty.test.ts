/**
 * Compares replays with the results that clients saw under faults.
 *
 * @module-tag long/seeds
 */
import { assert, describe, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as MachineHistory from "../../src/server/MachineHistory.ts"
import { MachineError } from "../../src/services/Machine.ts"
import { Draws } from "../../src/testing/Draws.ts"
import { whileTimePasses } from "../../src/testing/TestCluster.ts"
import { Till, TillLive } from "../services/procedures/till.ts"
import { Bank, clientOf, First, inCluster, Second, Short, type World } from "./bank.ts"

const replayOf = ({ archive }: World, alone: boolean) =>
  Stream.runCollect(MachineHistory.replay(Second, { archive, alone }))

type Step = Effect.Success<ReturnType<typeof replayOf>>[number]

/** The outcomes of the calls with each id. Only keyed commands have several. */
type Seen = Map<string, Array<string>>

const outcomeOfCall = (exit: Exit.Exit<number, unknown>): string => {
  if (Exit.isSuccess(exit)) return `total ${exit.value}`
  const error = Cause.squash(exit.cause)
  if (error instanceof Short) return `short ${error.total}`
  if (String(error).includes("unlucky")) return "threw"
  return error instanceof MachineError ? error.outcome : assert.fail(String(error))
}

const outcomeOfStep = ({ result }: Step): string => {
  if (result === undefined) return "threw"
  return "value" in result ? `total ${result.value}` : `short ${Object(result.error).total}`
}

const programOf = (bank: typeof First | typeof Second, alone: boolean) =>
  alone ? { stateMachine: bank } : { machines: { bank, till: TillLive } }

const send = Effect.fnUntraced(function*({ cluster }: World, alone: boolean, draws: Draws, name: string, seen: Seen) {
  const bank = yield* clientOf(Bank, cluster.client, alone)
  const till = yield* clientOf(Till, cluster.client)
  for (let i = 0;; i++) {
    const tag = (["Add", "Pay", "Plan"] as const)[draws.below(3)] ?? "Add"
    const booking = { id: `${tag} ${name}${i}`, cents: draws.happens(0.1) ? 13 : draws.below(24) - 14 }
    // The cluster keeps no exception for a key, so a repetition would run again.
    const calls = tag === "Pay" && booking.cents !== 13 ? 1 + draws.below(3) : 1
    const outcomes: Array<string> = []
    seen.set(booking.id, outcomes)
    for (let call = 0; call < calls; call++) {
      outcomes.push("unknown")
      outcomes[call] = outcomeOfCall(yield* Effect.exit(bank[tag](booking)))
    }
    if (!alone && draws.happens(0.3)) {
      yield* Effect.ignore(KeyValueClient.make(cluster.client).put(name, booking.id))
      yield* Effect.ignore(till.Pay({ order: booking.id, cents: 1 }))
    }
    yield* Effect.sleep(draws.below(400))
  }
})

/** Crashes or isolates the leader in each round, and deploys version 2 in the middle. */
const disturb = Effect.fnUntraced(function*(world: World, alone: boolean, draws: Draws) {
  const { cluster } = world
  const pause = Effect.suspend(() => TestClock.adjust(300 + draws.below(1000)))
  for (let round = 0; round < 6; round++) {
    cluster.network.setFaults({ lossProbability: draws.below(15) / 100 })
    yield* pause
    const id = (yield* cluster.leader) ?? "n1"
    yield* round % 2 === 0 ? world.kill(id) : cluster.isolate(id)
    // Without a quorum, clients give up.
    if (round === 4) yield* cluster.partition(...cluster.ids.map((one) => [one]))
    yield* pause
    yield* cluster.heal
    if (round % 2 === 0) yield* whileTimePasses(world.restart(id))
    for (const one of round === 2 ? cluster.ids : []) {
      yield* world.kill(one)
      yield* whileTimePasses(world.restartWith(one, programOf(Second, alone)))
      yield* pause
    }
  }
  cluster.network.setFaults({ lossProbability: 0 })
  yield* TestClock.adjust("1 second")
})

const assertAgrees = (steps: ReadonlyArray<Step>, seen: Seen): void => {
  const idOf = ({ command }: Step): string => Object(command).id
  const byId = Arr.groupBy(steps.filter(({ _tag }) => _tag !== "Switch"), idOf)
  for (const [id, outcomes] of seen) {
    const found = (byId[id] ?? []).map(outcomeOfStep)
    assert.isAtMost(found.length, outcomes.every((one) => one === "not-applied") ? 0 : 1, id)
    for (const one of outcomes) if (one !== "unknown" && one !== "not-applied") assert.deepStrictEqual(found, [one], id)
  }
  const idsOf = (tag: Step["_tag"]) => steps.filter(({ _tag }) => _tag === tag).map(idOf)
  assert.includeMembers([...seen.keys()], idsOf("Command"))
  const plans = idsOf("Command").filter((id) => id.startsWith("Plan"))
  assert.sameMembers(idsOf("Timer"), plans.map((id) => `after ${id}`))
  for (const [i, step] of steps.entries()) {
    const previous = steps[i - 1]
    assert.deepStrictEqual(step.before, previous?.state ?? Second.reducer.initial)
    assert.isAtLeast(step.index, (previous?.index ?? 0) + (step._tag === "Timer" ? 0 : 1))
    assert.strictEqual(step.version, (previous?.version ?? 1) + (step._tag === "Switch" ? 1 : 0))
  }
}

const cases = Array.from({ length: 20 }, (_, i) => ({ seed: i + 1, alone: i % 2 === 1 }))

describe("a replay agrees with the clients of a cluster under faults", () => {
  for (const { alone, seed } of cases) {
    it.effect(
      `seed ${seed}, ${alone ? "alone" : "beside the store"}`,
      () =>
        inCluster(
          { size: 3, seed, client: { deadlineMs: 400 }, ...programOf(First, alone) },
          Effect.fnUntraced(function*(world) {
            const draws = new Draws(seed)
            const seen: Seen = new Map()
            const clients = yield* Effect.forkChild(
              Effect.forEach([..."abc"], (name) => send(world, alone, draws.fork(), name, seen), { concurrency: 3 })
            )
            yield* disturb(world, alone, draws)
            assert.isUndefined(clients.pollUnsafe())
            yield* Fiber.interrupt(clients)
            yield* TestClock.adjust("5 seconds")

            const steps = yield* replayOf(world, alone)
            assertAgrees(steps, seen)
            const bank = yield* clientOf(Bank, world.cluster.client, alone)
            assert.strictEqual(steps.at(-1)?.state.total, yield* whileTimePasses(bank.Total()))
            assert.includeMembers(steps.map(({ _tag }) => _tag), ["Command", "Timer", "Switch"])
            const kinds = [...seen.values()].flat().map((outcome) => outcome.split(" ")[0])
            assert.includeMembers(kinds, ["total", "short", "threw", "unknown", "not-applied"])
          })
        ),
      { tags: seed <= 2 ? "slow" : "long/seeds" }
    )
  }
})
