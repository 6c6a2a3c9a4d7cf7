/**
 * Traces single commands through a leader as spans, which show what a write waited for.
 *
 * ```
 * titan.propose ─────────────────────────────────────── from the call until it is applied
 *   titan.append ──────────────                         until it is durable on the leader
 *   titan.replicate ─────────────────  (each follower)  until it is durable there
 *   titan.commit ─────────────────                      until a majority has it
 *   titan.apply                    ────────────         from then on, until the state machine has applied it
 * ```
 *
 * The spans are derived from the events and commands of the core, so the node's loops need no
 * tracing code. Nothing is traced unless the program turns on `Tracing` or provides a
 * `ProgramTracer` (`ServerSpans.ts`).
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Tracer from "effect/Tracer"
import type { Command } from "../../../domain/Command.ts"
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import type { Event, RequestId } from "../../../domain/Event.ts"
import * as Log from "../../../domain/Log.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { listPeers, type NodeState } from "../../../domain/NodeState.ts"
import type * as Step from "../../../domain/Step.ts"
import { OutcomeUnknown } from "../../errors/RaftErrors.ts"
import { childOf, serverTracer, Tracing } from "../../observation/ServerSpans.ts"
import { toError } from "./PendingRequests.ts"

/**
 * The most commands that are traced at a time; further ones have no spans. There is a limit because
 * each traced command adds work to every event of the core.
 */
const tracedMax = 100

type Spans = Map<string, Tracer.Span>

interface Traced {
  readonly tracer: Tracer.Tracer
  readonly whole: Tracer.Span
  /** The caller stops waiting at this time. */
  readonly untilMs: number
  /** Spans that have begun and not ended. */
  readonly open: Spans
  entry: EntryId | undefined
}

interface Options {
  readonly clock: Clock.Clock
  readonly node: NodeId
  readonly timeoutMs: number
  /** The tracer for commands that come with a span. */
  readonly tracer: Tracer.Tracer
  /** True if commands that come without a span are traced too. */
  readonly tracesAll: boolean
}

const replicate = (peer: NodeId): string => `titan.replicate ${peer}`

export class CommandTraces {
  readonly #traced = new Map<RequestId, Traced>()
  readonly #clock: Clock.Clock
  readonly #node: NodeId
  readonly #timeoutMs: number
  readonly #tracer: Tracer.Tracer
  readonly #tracesAll: boolean

  constructor(options: Options) {
    this.#clock = options.clock
    this.#node = options.node
    this.#timeoutMs = options.timeoutMs
    this.#tracer = options.tracer
    this.#tracesAll = options.tracesAll
  }

  /**
   * Starts the span of a command. Its parent is `given`, the span of the request. Without one, it
   * uses the span of the proposing fiber. Pass that fiber as `caller` if it isn't the current one.
   */
  began(
    requestId: RequestId,
    nowMs: number,
    given: Tracer.AnySpan | undefined,
    caller?: Fiber.Fiber<unknown, unknown>
  ): void {
    if ((given === undefined && !this.#tracesAll) || this.#traced.size >= tracedMax) return
    const fiber = caller ?? Fiber.getCurrent()
    const parent = given ?? fiber?.cache.span
    const tracer = given === undefined ? fiber?.getRef(Tracer.Tracer) : this.#tracer
    if (tracer === undefined || parent?.sampled === false) return
    const whole = this.#span(tracer, "titan.propose", parent)
    if (!whole.sampled) return
    whole.attribute("titan.node", this.#node)
    const untilMs = nowMs + this.#timeoutMs
    this.#traced.set(requestId, { tracer, whole, untilMs, open: new Map(), entry: undefined })
  }

  /** Starts and ends spans according to one step of the core: its event and its commands. */
  onStep(event: Event, { commands, state }: ReturnType<typeof Step.step>, nowMs: number): void {
    if (this.#traced.size === 0) return
    for (const command of commands) {
      if (command._tag === "Accept") this.#accepted(command, state)
      else if (command._tag === "Refuse") this.#refused(command)
    }
    if (event._tag === "Received" && event.message._tag === "AppendEntriesResponse") {
      const { result } = event.message
      if (result._tag === "Matched") this.#matched(event.from, result.matchIndex)
    }
    for (const [requestId, traced] of this.#traced) {
      const { entry } = traced
      if (entry !== undefined && entry.index <= state.commitIndex) this.#committed(traced)
      if (entry !== undefined && event._tag === "Applied" && entry.index <= event.index) {
        const isOther = (Log.termAt(state.log, entry.index) ?? entry.term) !== entry.term
        this.#end(requestId, isOther ? Exit.fail(new OutcomeUnknown()) : Exit.void)
      } else if (nowMs >= traced.untilMs) this.#end(requestId, Exit.fail(new OutcomeUnknown()))
    }
  }

  #accepted({ first, requestIds }: Extract<Command, { _tag: "Accept" }>, state: NodeState): void {
    for (const [i, requestId] of requestIds.entries()) {
      const traced = this.#traced.get(requestId)
      if (traced === undefined) continue
      traced.entry = { term: first.term, index: first.index + i }
      traced.whole.attribute("titan.term", first.term)
      traced.whole.attribute("titan.index", first.index + i)
      this.#open(traced, "titan.append")
      for (const peer of listPeers(state)) {
        this.#open(traced, "titan.replicate", replicate(peer)).attribute("titan.peer", peer)
      }
      this.#open(traced, "titan.commit")
    }
  }

  #refused({ refusal, requestIds }: Extract<Command, { _tag: "Refuse" }>): void {
    for (const requestId of requestIds) this.#end(requestId, Exit.fail(toError(refusal)))
  }

  /**
   * Records that server `from`, which may be this one, has everything up to `index` on its disk.
   */
  #matched(from: NodeId, index: LogIndex): void {
    for (const traced of this.#traced.values()) {
      if (traced.entry === undefined || traced.entry.index > index) continue
      this.#close(traced, from === this.#node ? "titan.append" : replicate(from))
    }
  }

  #committed(traced: Traced): void {
    if (this.#close(traced, "titan.commit")) this.#open(traced, "titan.apply")
  }

  /**
   * Ends a command's span and all its open children, such as the replication to a slow follower.
   */
  #end(requestId: RequestId, exit: Exit.Exit<void, unknown>): void {
    const traced = this.#traced.get(requestId)
    if (traced === undefined) return
    this.#traced.delete(requestId)
    this.#close(traced, "titan.apply", exit)
    for (const name of traced.open.keys()) this.#close(traced, name, Exit.interrupt())
    traced.whole.end(this.#clock.currentTimeNanosUnsafe(), exit)
  }

  #span(tracer: Tracer.Tracer, name: string, parent: Tracer.AnySpan | undefined): Tracer.Span {
    return childOf(parent, { tracer, clock: this.#clock, name, kind: "internal" })
  }

  #open(traced: Traced, name: string, key = name): Tracer.Span {
    const span = this.#span(traced.tracer, name, traced.whole)
    traced.open.set(key, span)
    return span
  }

  /** Ends a span. Returns whether it was open. */
  #close(traced: Traced, key: string, exit: Exit.Exit<void, unknown> = Exit.void): boolean {
    const span = traced.open.get(key)
    span?.end(this.#clock.currentTimeNanosUnsafe(), exit)
    return traced.open.delete(key)
  }
}

/** Returns `undefined` if the server has no tracer. */
export const make = (node: NodeId, timeoutMs: number): Effect.Effect<CommandTraces | undefined> =>
  Effect.gen(function*() {
    const tracer = serverTracer(yield* Effect.fiber)
    return tracer &&
      new CommandTraces({ clock: yield* Clock.Clock, node, timeoutMs, tracer, tracesAll: yield* Tracing })
  })
