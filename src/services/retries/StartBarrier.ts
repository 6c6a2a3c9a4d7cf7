/**
 * Holds back a client's writes until its earlier subscriptions know where they start. So a program
 * can subscribe, write, and then iterate, without missing its own write.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { identity } from "effect/Function"

/** The position at which a subscription starts, or `undefined` if the cluster can't tell it. */
export type Position = number | undefined

/** A linearizable read of the position at which a new subscription would start. */
type Present<E> = Effect.Effect<Position, E>

type Start = Deferred.Deferred<Position>

/**
 * A write or a subscriber may have to wait for a subscription's start position. If the position is
 * still unknown after this time, the waiting caller sends another read to find it.
 */
export const patienceMs = 250

export class StartBarrier {
  readonly #unfixed = new Set<Start>()

  /**
   * Registers a new subscription, and tries once to read its start position. Returns an effect that
   * waits for that position. If that effect fails, the start remains unknown, and the caller can
   * run the effect again.
   */
  begin<E>(present: Present<E>): Effect.Effect<Effect.Effect<Position, E>> {
    return Effect.suspend(() => {
      const start: Start = Deferred.makeUnsafe()
      this.#unfixed.add(start)
      const position = Effect.andThen(this.#untilFixed(present, [start]), Deferred.await(start))
      return Effect.as(Effect.ignore(this.fix(present, identity)), position)
    })
  }

  /**
   * Runs a linearizable read. Its answer sets the start position of all subscriptions that were
   * registered before the read was sent.
   */
  fix<A, E>(read: Effect.Effect<A, E>, positionOf: (answer: A) => Position): Effect.Effect<A, E> {
    return Effect.suspend(() => {
      const earlier = [...this.#unfixed]
      return Effect.map(read, (answer) => {
        for (const start of earlier) this.#unfixed.delete(start)
        for (const start of earlier) Deferred.doneUnsafe(start, Exit.succeed(positionOf(answer)))
        return answer
      })
    })
  }

  /**
   * Wraps `write` so that it waits until earlier subscriptions know their start positions. If
   * `present` fails, the write is not sent.
   */
  holding<Given extends ReadonlyArray<unknown>, A, E, E2>(
    present: Present<E>,
    write: (...given: Given) => Effect.Effect<A, E2>,
    self?: object
  ): (...given: Given) => Effect.Effect<A, E | E2> {
    return (...given) =>
      Effect.suspend((): Effect.Effect<A, E | E2> =>
        this.#unfixed.size === 0
          ? write.call(self, ...given)
          : Effect.andThen(this.#untilFixed(present, [...this.#unfixed]), () => write.call(self, ...given))
      )
  }

  #untilFixed<E>(present: Present<E>, starts: ReadonlyArray<Start>): Effect.Effect<unknown, E> {
    const fixed = Effect.forEach(starts, Deferred.await, { discard: true })
    return Effect.raceFirst(fixed, Effect.delay(this.fix(present, identity), patienceMs))
  }
}
