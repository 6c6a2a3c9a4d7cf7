/**
 * Runners of Effect Cluster that store their messages in Titan. Each program sends requests to
 * entities, and runs those whose shards it owns.
 */
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as RunnerHealth from "effect/cluster/RunnerHealth"
import * as Runners from "effect/cluster/Runners"
import * as Sharding from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as EffectCluster from "../../../../src/features/effect-cluster/EffectCluster.ts"
import { KeyValueClient } from "../../../../src/layers/kv/KeyValueClient.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"

const Numbered = Entity.make("Numbered", [
  Rpc.make("Number", { payload: { id: Schema.String }, primaryKey: ({ id }) => id, success: Schema.Int })
]).annotateRpcs(ClusterSchema.Persisted, true)

/** A runner that was paused needs this time to notice that it has lost its shards. */
const noticeMs = 2000

interface Run {
  readonly program: Program
  readonly fromMs: number
}

const start = (stage: Stage) => {
  /** The runs of each entity that last. */
  const running = new Map<string, Set<Run>>()
  /** The reply to each request, by cluster, once a program has got it. */
  const repliesByCluster = new Map<number, Map<string, number>>()
  const repliesNow = () => {
    const replies = repliesByCluster.get(stage.servers.clusters) ?? new Map<string, number>()
    repliesByCluster.set(stage.servers.clusters, replies)
    return replies
  }
  const requests: Array<string> = []
  let runs = 0

  const isGuarded = ({ fromMs, program }: Run): boolean =>
    !program.isDead && !program.process.isPaused
    && !program.troubles.has(Math.min(fromMs, stage.nowMs - noticeMs), ["Paused"])
    && !stage.troubles.has(fromMs - 15_000, ["Revoked", "Replaced"])

  /** Requests with the same first letter are for the same entity. */
  const handle = (program: Program) => ({ payload: { id } }: { readonly payload: { readonly id: string } }) =>
    Effect.suspend(() => {
      const entity = id.slice(0, 1)
      const others = running.get(entity) ?? new Set()
      running.set(entity, others)
      const run: Run = { program, fromMs: stage.nowMs }
      stage.note(`${program.name} runs request ${id}`)
      const other = [...others].find((one) => one.program !== program && isGuarded(one))
      if (other !== undefined && isGuarded(run)) {
        stage.fail("an entity runs on one machine", `${other.program.name} and ${program.name} run ${entity}`)
      }
      // The storage refuses the replies of a runner that has lost its shards without noticing it.
      if (repliesNow().has(id) && isGuarded(run)) {
        stage.fail("a request that has a reply never runs again", `${program.name} runs ${id}`)
      }
      others.add(run)
      const number = ++runs
      return Effect.ensuring(
        Effect.as(Effect.sleep(program.draws.between(1, program.draws.pick([20, 1000]))), number),
        Effect.sync(() => others.delete(run))
      )
    })

  const runnerOf = (program: Program) => {
    const Storage = Layer.provide(EffectCluster.layerStorage(), Layer.succeed(KeyValueClient, program.store))
    return Numbered.toLayer(Effect.succeed({ Number: handle(program) })).pipe(
      Layer.provideMerge(Sharding.layer),
      Layer.provide([Runners.layerNoop, RunnerHealth.layerNoop]),
      Layer.provideMerge(Storage),
      Layer.provideMerge(ShardingConfig.layer({
        runnerAddress: Option.some(RunnerAddress.make(program.name, 1)),
        shardsPerGroup: 3,
        shardLockExpiration: "9 seconds",
        entityMessagePollInterval: 1000,
        refreshAssignmentsInterval: 1000
      }))
    )
  }

  /** Sends a request, or one that was sent before. */
  const ask = Effect.fnUntraced(function*(program: Program, client: Effect.Success<typeof Numbered.client>) {
    const { draws } = program
    const isRepeated = requests.length > 0 && draws.happens(0.3)
    const id = isRepeated ? draws.pick(requests) : `${draws.pick(["a", "b", "c"])}${requests.length + 1}`
    if (!isRepeated) requests.push(id)
    const replies = repliesNow()
    const number = yield* program.waitingFor(`the reply to ${id}`, client(id.slice(0, 1)).Number({ id }))
    // A new or restored cluster runs requests again that have got a reply from another one.
    if (replies !== repliesNow()) return
    const first = replies.get(id) ?? number
    stage.note(`${program.name} gets ${number} for request ${id}`)
    if (first !== number) {
      stage.fail("a duplicate gets the first reply", `${program.name} gets ${number} for ${id} instead of ${first}`)
    }
    replies.set(id, first)
  })

  const live = Effect.fnUntraced(function*(program: Program) {
    const context = yield* Layer.build(runnerOf(program))
    const client = yield* Effect.provideContext(Numbered.client, Context.pick(Sharding.Sharding)(context))
    while (!stage.isOver) {
      yield* Effect.ignore(ask(program, client))
      yield* Effect.sleep(program.draws.between(1, program.draws.pick([100, 3000])))
    }
  })

  return {
    work: Effect.fnUntraced(function*(program: Program) {
      // A runner does not start while the store can't be reached.
      while (!stage.isOver) {
        const exit = yield* Effect.exit(Effect.scoped(live(program)))
        if (exit._tag === "Failure") yield* Effect.sleep(1000)
      }
    })
  }
}

export const entities: Feature = { name: "entities", start }
