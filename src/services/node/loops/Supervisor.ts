/** Runs the loops of a node, and stops the node when one of them ends. */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { StorageError } from "../../Storage.ts"

/**
 * Runs the loops until the scope closes or one of them ends. Then all of them end, waiting callers
 * get an error, and `halted` gives the reason. If the scope closes, `lastWork` runs before
 * the loops end.
 */
export const supervise = Effect.fnUntraced(function*(
  loops: ReadonlyArray<Effect.Effect<never, StorageError>>,
  onStop: Effect.Effect<void>,
  lastWork: Effect.Effect<void> = Effect.void
): Effect.fn.Return<
  {
    readonly halted: Effect.Effect<never, StorageError>
    readonly stopped: Effect.Effect<void>
  },
  never,
  Scope.Scope
> {
  const ended = yield* Deferred.make<void>()
  const halted = yield* Deferred.make<never, StorageError>()
  let stopped = false
  /** Stops the node. Returns false if it had already stopped. */
  const end = Effect.suspend(() => {
    if (stopped) return Effect.succeed(false)
    stopped = true
    return Effect.andThen(onStop, Deferred.succeed(ended, undefined))
  })
  const stop = (cause: Cause.Cause<StorageError>) =>
    Effect.flatMap(end, (isFirst) => {
      if (!isFirst) return Effect.void
      const why = Cause.hasInterruptsOnly(cause) ? Cause.die(new Error("a loop of the node was interrupted")) : cause
      return Effect.andThen(
        // Log the cause only for a defect, whose stack trace is needed. A disk failure is fully
        // described by its message, which `halted` reports.
        Cause.hasDies(why) ? Effect.logError("the node has stopped", why) : Effect.logError("the node has stopped"),
        Deferred.failCause(halted, why)
      )
    })
  // Stop when the first loop ends, without waiting for the others: one of them may hang in a write
  // that the disk never finishes.
  const watched = loops.map((loop) =>
    Effect.onExit(loop, (exit) => exit._tag === "Failure" ? stop(exit.cause) : Effect.void)
  )
  const running = yield* Effect.forkScoped(Effect.all(watched, { concurrency: "unbounded", discard: true }), {
    startImmediately: true
  })
  const finish = lastWork === Effect.void ? lastWork : Effect.raceFirst(lastWork, Effect.asVoid(Fiber.await(running)))
  // When the scope closes, this marks the node as stopped before the loops are interrupted. An
  // interruption of a loop while the node still runs would count as a defect.
  yield* Effect.addFinalizer(() => Effect.flatMap(end, (isFirst) => isFirst ? finish : Effect.void))
  return { halted: Deferred.await(halted), stopped: Deferred.await(ended) }
})
