/** Runs the programs of one of Titan's features, with the faults of an operator as well. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import crypto from "node:crypto"
import { syncBuiltinESMExports } from "node:module"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as TestHooks from "../../../src/services/time/TestHooks.ts"
import { Draws } from "../../../src/testing/Draws.ts"
import { type Plan, scaleDefault } from "../../../src/testing/programs/plan.ts"
import type { Program } from "../../../src/testing/programs/Program.ts"
import { prepare, type Report } from "../../../src/testing/programs/run.ts"
import type { Feature, Stage } from "../../../src/testing/programs/Stage.ts"
import { Simulator } from "../../../src/testing/simulation/Simulator.ts"
import { Operations } from "./Operations.ts"
import { ReplaceableServers } from "./ReplaceableServers.ts"

/**
 * Makes `randomUUID` count, because the ids of jobs decide their order, and the clients of
 * releases have no hooks. Returns what undoes that.
 */
const countIds = (): () => void => {
  const { randomUUID } = crypto
  const use = (make: typeof randomUUID) => {
    crypto.randomUUID = globalThis.crypto.randomUUID = make
    syncBuiltinESMExports()
  }
  let ids = 0
  use(() => `0-0-0-0-${++ids}`)
  return () => use(randomUUID)
}

/** Keeps the real process out of labels, so that a seed writes the same bytes on every machine. */
const withFixedHost: NonNullable<Feature["client"]> = (make) =>
  Effect.map(make, (client) => TestHooks.attach(client, { ...TestHooks.none, host: { pid: 1, name: "test" } }))

/** Adds the keys of the store to the trace, because they often explain why a program waits. */
const describeStore = (stage: Stage, operator: Program): Effect.Effect<void> => {
  const listed = Effect.map(operator.store.range({ prefix: "" }, { sortBy: "createRevision" }), ({ items }) => {
    for (const { createRevision, key, lease, value } of items.slice(-20)) {
      const text = new TextDecoder().decode(value.subarray(0, 60))
      stage.note(`in the store: ${key} = ${JSON.stringify(text)}, created at ${createRevision}, lease ${lease}`)
    }
  })
  return operator.run(Effect.ignore(Effect.timeoutOption(listed, 5000)))
}

export interface Options {
  readonly trace?: boolean
  /** If true, no change of members follows a restore or a recovery. */
  readonly keepsMembers?: boolean | undefined
}

/** Runs `plan` to its end. The same plan gives the same report. */
export const run = (plan: Plan, feature: Feature, options: Options = {}): Report => {
  const { storeBytesMax } = feature.scale ?? scaleDefault
  const stateMachine = feature.machines === undefined
    ? KeyValueStore.layerWithLimits({ storeBytesMax })
    : KeyValueStore.layerWithMachines(feature.machines, { storeBytesMax })
  // These draws leave all others of the seed as they are.
  const memberDraws = options.keepsMembers === true ? undefined : new Draws(Math.imul(plan.seed, 0xc2b2ae35))
  const { isBroken, program, report, simulator } = prepare(
    plan,
    { client: withFixedHost, ...feature },
    {
      isTraced: options.trace === true,
      simulator: (given) => new Simulator(given),
      servers: (given) => new ReplaceableServers({ ...given, stateMachine, node: feature.node ?? {} }),
      operations: (...given) => new Operations(...given, memberDraws).begin,
      explain: describeStore
    }
  )
  const { stackTraceLimit } = Error
  // Refusals are errors, and most of their cost would be a trace that nobody reads.
  if (options.trace !== true) Error.stackTraceLimit = 0
  const restoreIds = countIds()
  try {
    return report(simulator.run(program, { until: isBroken }))
  } catch (error) {
    return report(Exit.die(error))
  } finally {
    Error.stackTraceLimit = stackTraceLimit
    restoreIds()
  }
}
