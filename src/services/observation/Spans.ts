/**
 * Makes the spans of clients. A fiber without a tracer makes none, because even the spans of
 * Effect's default tracer take microseconds.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Tracer from "effect/Tracer"
import { propertiesOf } from "../../support/Properties.ts"

/** Returns the tracer that the program has given to a fiber, unless tracing is turned off. */
export const tracerOf = ({ cache }: Fiber.Fiber<unknown, unknown>): Tracer.Tracer | undefined =>
  cache.tracerEnabled && cache.tracer?.span !== Tracer.nativeTracer.span ? cache.tracer : undefined

/** Returns the attribute `error.type` of OpenTelemetry's conventions, if `exit` has an error. */
export const errorType = (exit: Exit.Exit<unknown, unknown>): string | undefined => {
  if (Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)) return undefined
  const { _tag, name } = propertiesOf(Cause.squash(exit.cause))
  return [_tag, name].find((one) => typeof one === "string") ?? "_OTHER"
}

export const noteError = (span: Tracer.Span, exit: Exit.Exit<unknown, unknown>): void => {
  const type = errorType(exit)
  if (type !== undefined) span.attribute("error.type", type)
}

/** Runs `effect` in a new span. `describe` is called only if the fiber has a tracer. */
export const within = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  describe: () => Tracer.SpanOptionsNoTrace & { readonly name: string }
): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    if (tracerOf(fiber) === undefined) return effect
    const { name, ...options } = describe()
    return Effect.useSpan(name, options, (span) =>
      Effect.onExit(
        Effect.provideService(effect, Tracer.ParentSpan, span),
        (exit) => Effect.sync(() => noteError(span, exit))
      ))
  })

const withoutSpan = <R>(context: Context.Context<R>): Context.Context<R> =>
  Context.omit(Tracer.ParentSpan)(context) as Context.Context<R>

/** Runs background work outside of the trace of the caller that happens to start it. */
export const detached = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber(({ cache }) => cache.span === undefined ? effect : Effect.updateContext(effect, withoutSpan<R>))

/** If one request does the work of several callers, this holds the spans of all those callers. */
export const Sharing = Context.Reference<ReadonlyArray<Tracer.AnySpan> | undefined>("titan/Spans/Sharing", {
  defaultValue: () => undefined
})

/**
 * Returns the spans of the callers for whom the running fiber sends requests: those in `Sharing`,
 * or else its own. Call it from an effect.
 */
export const current = (): ReadonlyArray<Tracer.AnySpan> | undefined => {
  const fiber = Fiber.getCurrent()
  if (fiber === undefined) return undefined
  const { span } = fiber.cache
  return fiber.getRef(Sharing) ?? (span === undefined || tracerOf(fiber) === undefined ? undefined : [span])
}

/**
 * The spans of the callers of a batch. `at` is the position of a request in the batch. One request
 * may have several spans.
 */
export type Parents = ReadonlyArray<{ readonly at: number; readonly span: Tracer.AnySpan }>

export const parentsOf = (
  requests: ReadonlyArray<{ readonly spans: ReadonlyArray<Tracer.AnySpan> | undefined }>
): Parents | undefined =>
  requests.some(({ spans }) => spans !== undefined)
    ? requests.flatMap(({ spans = [] }, at) => spans.map((span) => ({ at, span })))
    : undefined

/** Returns the parents of a request that the running fiber sends alone. */
export const ownParents = (): Parents | undefined => parentsOf([{ spans: current() }])
