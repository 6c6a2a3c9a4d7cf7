/** Continues the traces of clients on a server, with one span for each caller of a request. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Tracer from "effect/Tracer"
import { childOf, serverTracer } from "../observation/ServerSpans.ts"
import { noteError, type Parents } from "../observation/Spans.ts"

/** The span of each request, by its position in the batch. */
type Firsts = ReadonlyMap<number, Tracer.AnySpan>

const none: Firsts = new Map()

/**
 * Returns a function that traces a batch of requests. While `answer` answers the batch, the
 * function keeps a span open for each caller whose trace is sampled. `exitOf` picks one request's
 * result from the batch's answers. If several callers share a request, the request's child spans
 * belong to the first sampled caller, and the other callers' spans link to that caller's span.
 *
 * `own` is the server's tracer. Without `own`, the tracer comes from the running fiber, which must
 * then be a fiber of the server.
 */
export const make =
  (own: Tracer.Tracer | undefined) =>
  <A, E>(
    name: string,
    parents: Parents | undefined,
    answer: (spans: Firsts) => Effect.Effect<A, E>,
    exitOf: (answers: A, at: number) => Exit.Exit<unknown, unknown> | undefined = () => Exit.void
  ): Effect.Effect<A, E> =>
    parents === undefined ? answer(none) : Effect.withFiber((fiber) => {
      const tracer = own ?? serverTracer(fiber)
      if (tracer === undefined) return answer(none)
      const clock = fiber.getRef(Clock.Clock)
      const firsts = new Map<number, Tracer.AnySpan>()
      const opened: Array<{ readonly at: number; readonly span: Tracer.Span }> = []
      for (const { at, span: parent } of parents) {
        const first = firsts.get(at)
        const span = parent.sampled ? childOf(parent, { tracer, clock, name, kind: "server" }) : undefined
        if (span !== undefined) opened.push({ at, span })
        if (first?.sampled === true) span?.addLinks([{ span: first, attributes: {} }])
        else firsts.set(at, span ?? parent)
      }
      return Effect.onExitPrimitive(answer(firsts), (whole) => {
        for (const { at, span } of opened) {
          const exit = Exit.isSuccess(whole) ? exitOf(whole.value, at) ?? Exit.void : whole
          noteError(span, exit)
          span.end(clock.currentTimeNanosUnsafe(), Exit.asVoid(exit))
        }
        return undefined
      })
    })
