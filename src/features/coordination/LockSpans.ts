/**
 * Makes the tracing spans of locks, semaphores and elections. The name of a lock is an attribute
 * and not part of the span's name, because it often contains an id, and tracing systems group spans
 * by name.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import * as Tracer from "effect/Tracer"
import * as Spans from "../../services/observation/Spans.ts"
import type { Request } from "./LockOptions.ts"

const holding = new WeakMap<object, Tracer.Span>()

/** Traces the wait of `acquire`, and then the time until the scope closes. */
export const tracing = <H extends { readonly token: number }, E extends { readonly _tag: string }>(
  { name, noun, waitMs }: Request,
  acquire: Effect.Effect<H, E, Scope.Scope>
): Effect.Effect<H, E, Scope.Scope> =>
  Effect.withFiber((fiber) => {
    if (Spans.tracerOf(fiber) === undefined) return acquire
    const attributes = { "titan.name": name }
    // The wait's span is not made the parent span, because the later requests that release the lock
    // would become its children too.
    const waited = Effect.useSpan(`titan.${noun}.wait`, { attributes }, (span) =>
      acquire.pipe(
        Effect.map((held): Exit.Exit<H, E> => Exit.succeed(held)),
        // With `wait: 0`, it is normal that others hold the lock, so the span shows no error.
        Effect.catchIf(({ _tag }) => _tag === "LockTimeout" && waitMs === 0, (e) => Effect.succeed(Exit.fail(e))),
        Effect.onExit((exit) => Effect.sync(() => Spans.noteError(span, exit)))
      ))
    return Effect.tap(
      Effect.flatten(waited),
      Effect.fnUntraced(function*(held) {
        const span = yield* Effect.makeSpanScoped(`titan.${noun}.hold`, {
          attributes: { ...attributes, "titan.token": held.token }
        })
        yield* Effect.addFinalizer((exit) => Effect.sync(() => Spans.noteError(span, exit)))
        holding.set(held, span)
      })
    )
  })

/** Runs work in the span of its lock. */
export const under = <A, E, R>(held: object, work: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  const span = holding.get(held)
  return span === undefined ? work : Effect.provideService(work, Tracer.ParentSpan, span)
}
