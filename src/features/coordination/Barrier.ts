/**
 * Barriers at which programs wait for each other.
 *
 * A barrier opens when enough programs have arrived, and can then be used again. The programs that
 * are counted for one opening either all pass, or none of them does.
 *
 * @since 0.2.0
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import * as ErrorIdentity from "../../services/errors/ErrorIdentity.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import { OutcomeUnknown } from "../../services/errors/RaftErrors.ts"
import type * as KnownOptions from "../../services/options/KnownOptions.ts"
import { isPassing } from "../../services/retries/Retry.ts"
import { inBackground, type Join, PlaceLost, repeated, take, whileLeased } from "./Acquisition.ts"
import { checkSize, sizeConditions, type SizeMismatch, sizeProblem } from "./AgreedSize.ts"
import { type Arrival, type End, Gate } from "./BarrierGate.ts"
import { partiesMax } from "./Limits.ts"
import * as Request from "./LockOptions.ts"
import type { RequestError } from "./RequestError.ts"
import type { Patience } from "./WaitLimit.ts"

export { SizeMismatch } from "./AgreedSize.ts"
export type { Options } from "./LockOptions.ts"

/**
 * Not enough programs arrived at a barrier in the time that the caller wanted to wait. This program
 * no longer counts as arrived.
 *
 * @category errors
 * @since 0.2.0
 */
export class BarrierTimeout extends Schema.TaggedError<BarrierTimeout>()("BarrierTimeout", {
  name: Schema.String,
  parties: Schema.Int,
  waitMs: Schema.Finite,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: fewer than ${this.parties} programs arrived at ${
      JSON.stringify(this.name)
    } within ${this.waitMs} ms; try again, or wait longer`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this)
  }
}

ErrorIdentity.share({ BarrierTimeout })

/**
 * The errors with which a wait at a barrier can fail.
 *
 * @category errors
 * @since 0.2.0
 */
export type BarrierError = BarrierTimeout | SizeMismatch | RequestError

const optionNames: KnownOptions.Names<Omit<Request.Options, "grace">> = { ttl: true, wait: true, label: true }

/**
 * Waits until `parties` programs have arrived at a barrier. A program that dies while it waits
 * counts until its lease ends.
 *
 * **Details**
 *
 * The barrier can be used again at once. If more programs arrive than it needs, the last ones wait
 * for its next opening.
 *
 * The call fails with `OutcomeUnknown` if this program can't tell whether the others have counted
 * it and passed. This happens if the program gives up waiting, and the cluster doesn't confirm that
 * it has left. It also happens if the program was cut off for over 20 minutes, and the key history
 * of that time is compacted.
 *
 * **Example** (Starting a load test on three machines at the same time)
 *
 * ```ts
 * import { Console, Effect } from "effect"
 * import { Barrier } from "titan-raft"
 *
 * const test = Effect.andThen(Barrier.wait("load test", 3), Console.log("starts"))
 * ```
 *
 * @category barriers
 * @since 0.2.0
 */
export const wait = Effect.fnUntraced(function*(
  name: string,
  parties: number,
  options?: Omit<Request.Options, "grace">
): Effect.fn.Return<void, BarrierError, KeyValueClient> {
  yield* refuseIf(
    sizeProblem("parties", parties, partiesMax) ??
      Request.unknownOption(options, optionNames, Request.subjectOf("barriers", name))
  )
  const store = yield* KeyValueClient
  const all = prefixOf("barriers", name)
  const made = yield* Request.make(store, "barriers", name, "write", options)
  const prefix = `${all}${parties}/`
  const conditions = sizeConditions(all, parties)
  // A barrier has no queue, so no arrival waits behind another. `rivals`, the keys to wait behind,
  // is therefore a prefix without any keys.
  const request: Request.Request = { ...made, prefix, rivals: `${all}none/`, conditions }
  const timeout = () => new BarrierTimeout({ name, parties, waitMs: made.waitMs })
  /** This call's arrivals whose keys may still exist. Each attempt arrives with a new key. */
  let arrivals: ReadonlyArray<Arrival> = []
  const attempt = Effect.fnUntraced(function*(patience: Patience) {
    const gate = new Gate(store, all, parties, patience)
    // If an earlier attempt lost its key, check first whether the barrier had already opened for
    // it.
    const again = yield* gate.returnOf(arrivals)
    if (typeof again === "string") return again
    const before = arrivals
    const join: Join = (place) => {
      arrivals = [...before, { key: place.key, token: undefined }]
      return place.join(again.conditions, again.operations)
    }
    const taken = yield* take(request, patience, join, Effect.succeed)
    const { place, shared, view: { token } } = taken
    // To open the barrier, a program first writes a key below `opening/` (`BarrierGate.ts`). If
    // another program opens the barrier first, that key can stay behind. So end the shared lease
    // once nothing uses it, which deletes the key.
    shared.endWithUsers()
    if (token === undefined) {
      arrivals = before
      yield* checkSize(store, { all, name, size: parties })
      return yield* new PlaceLost()
    }
    const arrival = { key: place.key, token }
    arrivals = [arrival]
    const passing = Effect.onInterrupt(gate.pass(taken, arrival), () => inBackground(store, gate.abandon(place.key)))
    const result = yield* whileLeased(shared, passing)
    if (result === "Late") return yield* timeout()
    return result === "Lost" ? yield* new PlaceLost() : result
  })
  const end = yield* Effect.scoped(repeated<End, BarrierTimeout | SizeMismatch>(request, attempt)).pipe(
    Effect.mapError((error): BarrierError => {
      if (error instanceof PlaceLost) return timeout()
      // If an arrival was confirmed, the others may have counted this program and passed. A
      // temporary error then leaves the outcome unknown.
      return isPassing(error) && arrivals.some(({ token }) => token !== undefined) ? new OutcomeUnknown() : error
    })
  )
  if (end === "Unknown") return yield* new OutcomeUnknown()
})
