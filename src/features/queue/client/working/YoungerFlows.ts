/**
 * Tells a worker which jobs to delay while a full store refuses its results: the children in all
 * flows (trees of jobs) but the oldest. The oldest flow is picked in the same way as in
 * `QueueGrowth.ts`, because the store reserves the most room for that flow.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { decodeMember, flowKeysOf } from "../../model/FlowRecords.ts"
import type { JobRef } from "../../model/JobCommands.ts"
import { keysOf, splitKey } from "../../model/QueueKeys.ts"
import type { QueueClient } from "../QueueClient.ts"

const memberOf = Effect.fnUntraced(function*({ store }: QueueClient, job: JobRef) {
  const stored = yield* store.get(flowKeysOf(job).member)
  return Option.isNone(stored) ? undefined : yield* Effect.try(() => decodeMember(stored.value.value))
})

/** Returns true if a job is known to be a child in a flow other than the oldest waiting one. */
export const isOfYoungerFlow: (queue: QueueClient, id: string) => Effect.Effect<boolean> = Effect.fnUntraced(
  function*(queue: QueueClient, id: string) {
    const member = yield* memberOf(queue, { queue: queue.keys.name, id })
    if (member?.parent === undefined) return false
    const { blocked, name } = keysOf(member.parent.queue)
    const { items: [first] } = yield* queue.store.range({ prefix: blocked }, { limit: 1, keysOnly: true })
    const oldest = first && (yield* memberOf(queue, { queue: name, id: splitKey(blocked, first.key).id }))?.root
    return oldest !== undefined && (oldest.id !== member.root.id || oldest.queue !== member.root.queue)
  },
  Effect.orElseSucceed(() => false)
)
