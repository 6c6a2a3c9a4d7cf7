/**
 * Takes permits of a semaphore: in the order of arrival, or at once for programs that don't wait.
 *
 * A waiter has a key below `waiting/`. When the waiter is first in the queue and enough permits are
 * free, it moves that key to `holding/`.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type { RangeError, Service } from "../../layers/kv/KeyValueClient.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import { awaitTurn, makeTimeout, PlaceLost, type Taken, transitMsMax, type Way } from "./Acquisition.ts"
import { checkSize, hasOtherSize, sizeConditions, type SizeMismatch } from "./AgreedSize.ts"
import type { Request } from "./LockOptions.ts"
import type { RequestError } from "./RequestError.ts"
import { isHolder, takenBy } from "./SemaphoreKeys.ts"
import type { Patience } from "./WaitLimit.ts"
import { nextChange, type Place, type View } from "./WaitQueue.ts"

/** The demand for permits at `revision`: `held` are in use, and waiters ask for `awaited`. */
interface Demand {
  readonly revision: number
  readonly held: number
  readonly awaited: number
}

/**
 * Adds up the held and the awaited permits of all keys below a prefix. Waiters count only if their
 * key was created before the revision `end`.
 */
const countDemand = Effect.fnUntraced(function*(
  store: Service,
  prefix: string,
  end = Infinity
): Effect.fn.Return<Demand, RangeError> {
  let page = yield* store.range(prefix, { keysOnly: true })
  const { revision } = page
  let held = 0
  let awaited = 0
  for (;;) {
    for (const item of page.items) {
      if (isHolder(item)) held += takenBy(item.key)
      else if (item.createRevision < end) awaited += takenBy(item.key)
    }
    const last = page.items.at(-1)
    if (!page.more || last === undefined) return { revision, held, awaited }
    page = yield* store.range(prefix, { keysOnly: true, after: last.key, revision })
  }
}, Effect.retry({ while: ({ _tag }) => _tag === "Compacted" }))

/**
 * The unit of the random backoff when programs race for permits. After its nth conflict, a program
 * pauses for up to n times this many milliseconds.
 */
const conflictMs = 4

export class Seats {
  readonly #store: Service
  readonly #request: Request
  readonly #all: string
  readonly #permits: number
  readonly #take: number
  /** The prefix of the holders' and waiters' keys. It ends with the total number of permits. */
  readonly #prefix: string

  constructor(request: Request, all: string, permits: number, take: number) {
    this.#store = request.store
    this.#all = all
    this.#permits = permits
    this.#take = take
    this.#prefix = `${all}${permits}/`
    const rivals = `${this.#prefix}waiting/`
    this.#request = { ...request, rivals, prefix: `${rivals}${take}/`, conditions: sizeConditions(all, permits) }
  }

  get #checkSize(): Effect.Effect<void, SizeMismatch | RequestError> {
    return checkSize(this.#store, { all: this.#all, name: this.#request.name, size: this.#permits })
  }

  /** Returns the steps for acquiring permits by waiting in the queue. */
  inTurn(patience: Patience): Way<SizeMismatch> {
    return { request: this.#request, seat: (taken) => this.#seatFor(taken, patience) }
  }

  /** Waits until this program is first in the queue and enough permits are free, and takes them. */
  readonly #seatFor = Effect.fnUntraced({ self: this }, function*(this: Seats, taken: Taken, patience: Patience) {
    if (taken.view.token === undefined) {
      yield* this.#checkSize
      return yield* new PlaceLost()
    }
    const store = this.#store
    const take = this.#take
    const holding = `${this.#prefix}holding/`
    const isServed = (token: number) =>
      Effect.map(
        patience.untilAnswered(countDemand(store, this.#prefix, token)),
        ({ awaited, held }) => held + awaited + take <= this.#permits
      )
    const token = yield* awaitTurn(taken, this.#request, patience, isServed)
    for (;;) {
      // Only the first waiter may take permits, and that is this program. So the number of held
      // permits can't grow between this count and the move below.
      const { held, revision } = yield* patience.untilAnswered(countDemand(store, holding))
      if (held + take <= this.#permits) break
      if (patience.isOver) return yield* makeTimeout(this.#request)
      yield* patience.during(nextChange(store, holding, "delete", revision + 1))
    }
    return (yield* patience.untilAnswered(taken.place.move(token, `${holding}${take}/`))) ?? (yield* new PlaceLost())
  })

  /** Returns the steps for acquiring permits without waiting: take them now, or fail. */
  get atOnce(): Way<SizeMismatch> {
    const request = { ...this.#request, prefix: `${this.#prefix}holding/${this.#take}/`, waitMs: 0 }
    return {
      request,
      join: (place) => this.#joinAtOnce(place),
      seat: ({ place, view: { token } }) =>
        token === undefined
          ? Effect.andThen(this.#checkSize, makeTimeout(this.#request))
          : Effect.succeed({ key: place.key, token })
    }
  }

  /**
   * Takes permits without queuing, if there are enough for all waiters and for this program. It
   * writes its key only once the queue is empty, and only if nobody has taken permits since it
   * counted them. Otherwise, it pauses and counts again.
   */
  readonly #joinAtOnce = Effect.fnUntraced(
    { self: this },
    function*(this: Seats, place: Place): Effect.fn.Return<View, RequestError> {
      const clock = yield* Clock.Clock
      let queueMs: number | undefined
      for (let conflicts = 1;; conflicts++) {
        const { awaited, held, revision } = yield* countDemand(this.#store, this.#prefix)
        const refused = { revision, token: undefined, before: undefined }
        if (held + awaited + this.#take > this.#permits) return refused
        if (awaited === 0) {
          queueMs = undefined
          const isUnchanged = Txn.createRevision({ prefix: `${this.#prefix}holding/` }).isBelow(revision + 1)
          const view = yield* place.join([isUnchanged])
          if (view.token !== undefined || (yield* hasOtherSize(this.#store, this.#all, this.#permits))) return view
        } else {
          // There are enough permits for the waiters too, so they should leave the queue soon. Give
          // up if they don't, because one of them may have died.
          const nowMs = monotonicMs(clock)
          queueMs ??= nowMs
          if (nowMs - queueMs > transitMsMax) return refused
        }
        yield* Effect.sleep((yield* TestHooks.of(this.#store).random) * conflictMs * conflicts)
      }
    }
  )
}
