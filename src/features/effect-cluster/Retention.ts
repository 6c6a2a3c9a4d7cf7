/**
 * Deletes completed requests after the retention time. One runner does this for the whole cluster.
 *
 * A reply's timestamp is not enough to decide that its request may be deleted. The timestamp can be
 * wrong, and callers can't read replies during an outage of the store. So each runner reads the
 * store's revision at a regular interval. Each such reading is a *look*, and a reply is kept for as
 * many looks as fit into the retention time. Outages and jumps of a clock add no looks.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as FailureLog from "../../services/observation/FailureLog.ts"
import * as Durations from "../../services/options/Durations.ts"
import { namesBelow } from "../coordination/NameListing.ts"
import { retentionBatch, retentionStartMs } from "./Limits.ts"
import type { Mail } from "./Mail.ts"
import type { MessageRemoval } from "./MessageRemoval.ts"

/**
 * Returns true if the requests of this entity type are never deleted. Workflows and cron jobs read
 * their old replies to learn what has run.
 */
const isKept = (entityType: string): boolean => /^(?:Workflow|ClusterCron)\//.test(entityType)

/** The store's revision and time at the moment of one look. */
interface Look {
  readonly revision: number
  /** The time by the leader's clock. */
  readonly timeMs: number
}

/** The latest looks, which together span the time for which replies are kept. */
class Looks {
  readonly #afterMs: number
  readonly #all: Array<Look> = []
  readonly everyMs: number

  constructor(afterMs: number) {
    this.#afterMs = afterMs
    this.everyMs = Math.min(Math.max(afterMs / 10, 1000), 60_000)
  }

  /** A lower bound for how long the store has been available since the oldest look. */
  get #spanMs(): number {
    // Leave out the first interval, because the store may have failed right after the oldest look.
    return (this.#all.length - 2) * this.everyMs
  }

  add(look: Look): void {
    if (this.#spanMs >= this.#afterMs) this.#all.shift()
    this.#all.push(look)
  }

  /**
   * Returns the revision and the time up to which replies may be deleted. Until the looks span the
   * whole retention time, replies from before the first look are judged by their timestamps.
   * Otherwise, runners that restart often would never delete anything.
   */
  get old(): Look | undefined {
    const first = this.#all[0]
    const last = this.#all.at(-1)
    if (first === undefined || last === undefined || this.#spanMs < Math.min(this.#afterMs, retentionStartMs)) {
      return undefined
    }
    return { revision: first.revision, timeMs: Math.min(first.timeMs + this.#spanMs, last.timeMs) - this.#afterMs }
  }
}

export const run = (mail: Mail, removal: MessageRemoval, after: Durations.Input): Effect.Effect<never> =>
  Effect.suspend(() => {
    const looks = new Looks(Durations.toMs(after))
    const look = Effect.gen(function*() {
      const { revision } = yield* mail.store.range({ key: mail.keys.machine }, { countOnly: true })
      looks.add({ revision, timeMs: yield* mail.store.leaderTimeMs })
    })
    const round = Effect.gen(function*() {
      const { old } = looks
      // Skip revision 0 (an empty store), because a read would treat that bound as no limit.
      if (old === undefined || old.revision === 0 || !(yield* mail.isFirstOwner)) return
      const types = Stream.filter(namesBelow(mail.store, mail.keys.allDone), (type) => !isKept(type))
      yield* Stream.runForEach(
        types,
        (type) =>
          Effect.repeat(removal.deleteProcessed(type, old.timeMs, retentionBatch, old.revision), {
            while: (deleted) => deleted === retentionBatch
          })
      )
    })
    return Effect.andThen(look, round).pipe(
      Effect.catchCause((cause) =>
        Effect.logWarning(...FailureLog.formatFailure("could not delete completed requests; trying again later", cause))
      ),
      Effect.andThen(Effect.sleep(looks.everyMs)),
      Effect.forever
    )
  })
