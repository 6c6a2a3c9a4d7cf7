import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Tracer from "effect/Tracer"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import { recording } from "../../../fixtures/spans.ts"
import { during, leaderOf, on, others, settled } from "../../cluster.ts"

/** Returns a span's name, its peer, its duration in milliseconds and its result. */
const told = ({ attributes, name, status }: Tracer.Span): string => {
  if (status._tag !== "Ended") return `${name} goes on`
  const peer = attributes.get("titan.peer")
  const outcome = status.exit._tag === "Success"
    ? "done"
    : Cause.hasInterruptsOnly(status.exit.cause)
    ? "left open"
    : (Cause.squash(status.exit.cause) as { readonly _tag: string })._tag
  return [name, peer, Number(status.endTime - status.startTime) / 1e6, outcome].filter((part) => part !== undefined)
    .join(" ")
}

const traced = <A, E, R>(tracer: Tracer.Tracer, effect: Effect.Effect<A, E, R>) =>
  effect.pipe(Effect.withSpan("caller"), Effect.withTracer(tracer))

describe("the spans of a command", () => {
  it.effect("show what it waited for, and interrupt the replication to a follower that was not needed", () =>
    Effect.gen(function*() {
      const { spans, tracer } = recording()
      const cluster = yield* settled({ network: { delayMsMin: 20, delayMsMax: 20 } })
      const leader = yield* leaderOf(cluster)
      const [near = "", far = ""] = others(cluster, leader)
      yield* cluster.isolate(far)
      yield* during(traced(tracer, on(cluster, leader).propose("a")), 300)
      const [, caller, whole, ...parts] = spans
      assert.deepStrictEqual([caller?.name, whole?.name], ["machine/propose", "titan.propose"])
      assert.strictEqual(Option.getOrUndefined(whole?.parent ?? Option.none()), caller)
      for (const part of parts) assert.strictEqual(Option.getOrUndefined(part.parent), whole)
      // The duration of the disk write is random.
      assert.sameMembers(parts.map((part) => told(part).replace(/^titan.append \d+/, "titan.append")), [
        "titan.append done",
        `titan.replicate ${near} 40 done`,
        `titan.replicate ${far} 40 left open`,
        "titan.commit 40 done",
        "titan.apply 0 done"
      ])
    }).pipe(Effect.provideService(RaftNode.Tracing, true)))

  it.effect("end with the error that the caller gets", () =>
    Effect.gen(function*() {
      const { spans, tracer } = recording()
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const [follower = ""] = others(cluster, leader)
      yield* during(traced(tracer, on(cluster, follower).propose("a")), 100)
      yield* cluster.isolate(leader)
      yield* during(traced(tracer, on(cluster, leader).propose("b")), 6000)
      const wholes = spans.filter(({ name }) => name === "titan.propose").map(told)
      assert.match(wholes[0] ?? "", /^titan.propose \d+ NotLeader$/)
      assert.match(wholes[1] ?? "", /^titan.propose \d+ OutcomeUnknown$/)
      assert.deepStrictEqual(spans.map(told).filter((span) => span.endsWith("goes on")), [])
    }).pipe(Effect.provideService(RaftNode.Tracing, true)))

  it.effect("are not made unless tracing is on and the caller's trace is sampled", () =>
    Effect.gen(function*() {
      const { spans, tracer } = recording()
      const plain = yield* settled()
      yield* during(traced(tracer, on(plain, yield* leaderOf(plain)).propose("a")), 100)
      const cluster = yield* Effect.provideService(settled(), RaftNode.Tracing, true)
      const propose = on(cluster, yield* leaderOf(cluster)).propose("a")
      yield* during(propose.pipe(Effect.withSpan("caller", { sampled: false }), Effect.withTracer(tracer)), 100)
      assert.deepStrictEqual(spans.map(({ name }) => name), ["caller", "machine/propose"])
    }))
})
