/**
 * The spans of queues, by OpenTelemetry's conventions for messaging. A job stores the context of
 * the span that has added it, as a W3C `traceparent`, and its attempts continue that trace.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Tracer from "effect/Tracer"
import { noteError, tracerOf } from "../../../services/observation/Spans.ts"
import type { Ending, HeldJob } from "./HeldJobs.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/**
 * Matches a valid `traceparent`. This excludes spans that record nothing, because their ids are all
 * zeros or have another format.
 */
const traceparentPattern = /^00-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-0([01])$/

const spanOf = (fiber: AnyFiber): Tracer.AnySpan | undefined => Context.getOrUndefined(fiber.context, Tracer.ParentSpan)

const isTraced = (fiber: AnyFiber): boolean => tracerOf(fiber) !== undefined

/** Returns the `traceparent` for a job that this fiber adds. */
export const traceOf = (fiber: AnyFiber): string | undefined => {
  const span = spanOf(fiber)
  if (span === undefined || !isTraced(fiber)) return undefined
  const trace = `00-${span.traceId}-${span.spanId}-0${Number(span.sampled)}`
  return traceparentPattern.test(trace) ? trace : undefined
}

const producerOf = ({ header: { options } }: HeldJob): Tracer.ExternalSpan | undefined => {
  const [, traceId, spanId, flag] = typeof options?.trace === "string" && traceparentPattern.exec(options.trace) || []
  return traceId && spanId ? Tracer.externalSpan({ traceId, spanId, sampled: flag === "1" }) : undefined
}

const begin = (operation: "create" | "send" | "process", queue: string, options: Tracer.SpanOptionsNoTrace) =>
  Effect.makeSpan(`${operation} ${queue}`, {
    ...options,
    kind: operation === "process" ? "consumer" : "producer",
    attributes: {
      "messaging.system": "titan",
      "messaging.operation.name": operation,
      "messaging.operation.type": operation,
      "messaging.destination.name": queue,
      ...options.attributes
    }
  })

/**
 * Ends a span. Ignores failures of the tracer, for example on an error that it can't read, so that
 * the job still ends.
 */
const finish = (span: Tracer.Span, exit: Exit.Exit<unknown, unknown>): Effect.Effect<void> =>
  Effect.asVoid(Effect.exit(Effect.map(Clock.currentTimeNanos, (now) => {
    noteError(span, exit)
    span.end(now, exit)
  })))

type Added = { readonly id: string } | ReadonlyArray<unknown>

const annotate = (span: Tracer.Span, added: Added): void =>
  "id" in added
    ? span.attribute("messaging.message.id", added.id)
    : span.attribute("messaging.batch.message_count", added.length)

/**
 * Runs `add` in a span. `operation` is "send" if `add` stores the jobs, and "create" if it only
 * prepares a job for a transaction that the caller sends later.
 */
export const producing = <A extends Added, E>(
  operation: "create" | "send",
  queue: string,
  add: Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Effect.withFiber((fiber) => {
    if (!isTraced(fiber)) return add
    return Effect.acquireUseRelease(
      begin(operation, queue, {}),
      (span) => Effect.provideService(add, Tracer.ParentSpan, span),
      (span, exit) => finish(span, Exit.map(exit, (added) => annotate(span, added)))
    )
  })

/** Begins the span of an attempt, if it is traced. Call `endAttempt` afterwards. */
export const beginAttempt = (fiber: AnyFiber, queue: string, job: HeldJob): Effect.Effect<Tracer.Span> | undefined => {
  if (!isTraced(fiber)) return undefined
  const producer = producerOf(job)
  const around = spanOf(fiber)
  const linked = producer === undefined ? [] : around === undefined ? [producer] : [producer, around]
  return begin("process", queue, {
    parent: producer,
    links: linked.map((span) => ({ span, attributes: {} })),
    attributes: { "messaging.message.id": job.id, "messaging.titan.attempt": job.header.attempts }
  })
}

/** Ends the span of an attempt. An attempt that asks to run later does not count as failed. */
export const endAttempt = (span: Tracer.Span, exit: Exit.Exit<Ending>): Effect.Effect<void> =>
  finish(
    span,
    Exit.isFailure(exit)
      ? exit
      : exit.value.cause !== undefined
      ? Exit.failCause(exit.value.cause)
      : exit.value._tag === "Released"
      ? Exit.interrupt()
      : Exit.void
  )

/** Runs an attempt in its span. Call it in an uninterruptible region. */
export const processing = <R>(queue: string, job: HeldJob, attempt: Effect.Effect<Ending, never, R>) =>
  Effect.withFiber((fiber): Effect.Effect<Ending, never, R> => {
    const begun = beginAttempt(fiber, queue, job)
    return begun === undefined
      ? attempt
      : Effect.acquireUseRelease(begun, (span) => Effect.provideService(attempt, Tracer.ParentSpan, span), endAttempt)
  })
