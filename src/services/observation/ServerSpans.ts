/** Chooses the tracer of a server, and starts its spans. */
import type * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"

/**
 * Makes a node trace its commands, with the `Tracer` of the caller that proposes them. Off by
 * default.
 *
 * **Details**
 *
 * Each command has a span `titan.propose` with a child span for each stage that it waits for:
 * `titan.append`, `titan.replicate` (for each follower), `titan.commit` and `titan.apply`. At most
 * 100 commands are traced at a time.
 *
 * **Example** (A node whose commands are traced)
 *
 * ```ts
 * import { Layer } from "effect"
 * import { Configuration, RaftNode } from "titan-raft"
 *
 * const Traced = RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }).pipe(
 *   Layer.provide(Layer.succeed(RaftNode.Tracing, true))
 * )
 * ```
 *
 * @category services
 * @since 0.1.0
 */
export const Tracing = Context.Reference<boolean>("titan/Tracing", { defaultValue: () => false })

/**
 * The tracer that the server's program provides. The server uses it to continue the traces of
 * clients. If `Tracing` is on, the server uses the fiber's own `Tracer` instead.
 */
export const ProgramTracer = Context.Reference<Tracer.Tracer | undefined>("titan/ProgramTracer", {
  defaultValue: () => undefined
})

/** Returns the tracer with which a server continues the traces of clients. */
export const serverTracer = (fiber: Fiber.Fiber<unknown, unknown>): Tracer.Tracer | undefined =>
  fiber.getRef(Tracing) ? fiber.getRef(Tracer.Tracer) : fiber.getRef(ProgramTracer)

interface SpanOptions {
  readonly tracer: Tracer.Tracer
  readonly clock: Clock.Clock
  readonly name: string
  readonly kind: Tracer.SpanKind
}

/** Starts a span, which begins a trace if it has no parent. */
export const childOf = (parent: Tracer.AnySpan | undefined, { clock, kind, name, tracer }: SpanOptions): Tracer.Span =>
  tracer.span({
    name,
    parent: Option.fromUndefinedOr(parent),
    annotations: Context.empty(),
    links: [],
    startTime: clock.currentTimeNanosUnsafe(),
    kind,
    root: parent === undefined,
    sampled: true
  })
