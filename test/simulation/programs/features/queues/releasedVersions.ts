/**
 * Loads the releases that have job queues, as they are built from the git history.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { join } from "node:path"
import { pathToFileURL } from "node:url"
import type { NodeHooks } from "../../../../../src/services/machine/interface/NodeHooks.ts"
import { StateMachine } from "../../../../../src/services/StateMachine.ts"
import { build, type Release, releases } from "../../../../processes/releases.ts"
import { countJobs, type Version } from "./Version.ts"

/** Up to 0.4.0, the hooks are members of the machine itself, and two have other names. */
type ReleasedMachine = StateMachine["Service"] & NodeHooks & {
  readonly reserveQuota?: NodeHooks["reserveRoom"]
  readonly dialects?: NodeHooks["versionSchemas"]
}

const hooksOf = ({ dialects, reserveQuota, ...others }: ReleasedMachine): NodeHooks => ({
  ...others,
  ...(reserveQuota && { reserveRoom: reserveQuota }),
  ...(dialects && { versionSchemas: dialects })
})

const withNodeHooks = (released: Layer.Layer<StateMachine>): Layer.Layer<StateMachine> => {
  const adapted = StateMachine.useSync((machine) => ({ nodeHooks: hooksOf(machine), ...machine }))
  return Layer.fresh(Layer.provide(Layer.effect(StateMachine, adapted), released))
}

/** Adapts a released store to this version's node, which would ignore its quotas and rights. */
const forCurrentNode = (store: Version["KeyValueStore"]): Version["KeyValueStore"] => ({
  ...store,
  layer: withNodeHooks(store.layer),
  layerWithLimits: (limits) => withNodeHooks(store.layerWithLimits(limits))
})

export const loadOne = async (release: Release): Promise<Version> => {
  await Effect.runPromise(build(release))
  const moduleAt = (path: string) => import(pathToFileURL(join(release.directory, "dist", path)).href)
  const modules: Omit<Version, "level"> = await moduleAt("index.js")
  const version: Version = { ...modules, KeyValueStore: forCurrentNode(modules.KeyValueStore), level: release.level }
  if (release.level === 1) return version
  if (release.level > 2) {
    if (release.level === 3) countJobs((await moduleAt("layers/effect/queue/QueueAccess.js")).operationsOf)
    else countJobs((await moduleAt(`services/${release.level < 6 ? "" : "time/"}TestHooks.js`)).none.serial)
    return version
  }
  // This release counts the jobs of a process, and orders them by the last six digits.
  const { nextNumber }: { readonly nextNumber: () => number } = await moduleAt("layers/effect/queue/QueueOffers.js")
  const reset = () => {
    for (let left = 999_999 - nextNumber() % 1e6; left > 0; left--) nextNumber()
  }
  return { ...version, reset }
}

export const withOtherQueues: ReadonlyArray<Release> = releases.filter(({ level }) => level > 0)

export const load = (): Promise<ReadonlyArray<Version>> => Promise.all(withOtherQueues.map(loadOne))
