/**
 * Deletes completed requests after a time. One runner does it for all.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Durations from "../../../services/Durations.ts"
import * as FailureLog from "../../../services/FailureLog.ts"
import { namesBelow } from "../../coordination/NamesBelow.ts"
import type { Mail } from "./Mail.ts"
import type { MessageRemoval } from "./MessageRemoval.ts"

/** The requests that one round reads at once. */
const batch = 1000

/** Workflows and cron jobs look at their old replies, to know what has run. */
const isKept = (entityType: string): boolean => /^(?:Workflow|ClusterCron)\//.test(entityType)

export const run = (mail: Mail, removal: MessageRemoval, after: Durations.Input): Effect.Effect<never> => {
  const afterMs = Durations.toMs(after)
  const everyMs = Math.min(Math.max(afterMs / 10, 1000), 60_000)
  const round = Effect.gen(function*() {
    if (!(yield* mail.isFirstOwner)) return
    const completedBefore = (yield* mail.store.leaderTimeMs) - afterMs
    const types = Stream.filter(namesBelow(mail.store, mail.keys.allDone), (type) => !isKept(type))
    yield* Stream.runForEach(types, (type) =>
      Effect.repeat(removal.deleteProcessed(type, completedBefore, batch), {
        while: (deleted) => deleted === batch
      }))
  })
  return round.pipe(
    Effect.catchCause((cause) =>
      Effect.logWarning(...FailureLog.formatFailure("could not delete completed requests; trying again later", cause))
    ),
    Effect.delay(everyMs),
    Effect.forever
  )
}
