/**
 * Interfaces for the rules that share a node fairly between callers. Without such rules, a node has
 * only overall limits, and serves requests in the order of arrival. The rules reach the node with
 * each request, in its `Origin`. So a listener whose clients have tokens with limited rights can
 * supply the rules without any option on the node.
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Sequenced } from "../../domain/Entry.ts"
import type { Event, Proposal, RequestId } from "../../domain/Event.ts"
import type { NodeState } from "../../domain/NodeState.ts"
import type { ReadContext } from "../machine/interface/Requests.ts"

/**
 * Factories for the rules. A node calls each factory once, when a request first needs it, so all
 * requests must carry the same rules.
 */
export interface Fairness {
  readonly shares: () => Shares
  readonly writes: (parts: PacingParts) => Pacing
  readonly reads: (now: () => number) => ReadTurns
}

/** The sender of a request. `undefined` if only the overall limits apply. */
export type Origin = { readonly name: string; readonly fairness: Fairness } | undefined

export const CurrentOrigin = Context.Reference<Origin>("titan/CurrentOrigin", { defaultValue: () => undefined })

/** Returns the origin of the current fiber. Call it only from code that runs inside an Effect. */
export const currentOrigin = (): Origin => Fiber.getCurrent()?.getRef(CurrentOrigin)

interface Shares {
  of(name: string | undefined): number
  hasRoom(name: string | undefined, free: number): boolean
  add(name: string, amount: number): void
}

interface Pacing {
  holds(sequenced: Sequenced): boolean
  add(name: string, proposals: ReadonlyArray<Proposal>): void
  observe(state: NodeState): void
}

export interface PacingParts {
  readonly requests: {
    readonly timeoutMs: number
    arrivedMsOf(id: RequestId): number | undefined
    keep(id: RequestId, isKept: boolean): void
    onEnd(id: RequestId, end: () => void): void
    refuse(ids: ReadonlyArray<RequestId>, reason: { readonly _tag: "Overloaded" }): void
  }
  readonly now: () => number
  readonly state: () => NodeState
  readonly offer: (event: Event) => void
  readonly run: (effect: Effect.Effect<void>) => void
}

export interface ReadyRead {
  readonly id: RequestId
  readonly present: ReadContext
  readonly origin: Origin
}

export interface ReadTurns {
  readonly isEmpty: boolean
  readonly isDue: boolean
  waitedSince(sinceMs: number): void
  add(read: ReadyRead): void
  round(): ReadonlyArray<Iterable<ReadyRead>>
}

/** Counts how much of one resource each origin holds. */
export class Holdings {
  #shares: Shares | undefined

  of(origin: Origin): number {
    return this.#shares?.of(origin?.name) ?? 0
  }

  hasRoom(origin: Origin, free: number): boolean {
    return this.#shares?.hasRoom(origin?.name, free) ?? free > 0
  }

  add(origin: Origin, amount: number): void {
    if (origin === undefined) return
    this.#shares ??= origin.fairness.shares()
    this.#shares.add(origin.name, amount)
  }
}

/**
 * Passes the node's state on to `Pacing`, the rule that gives each origin a fair share of the
 * writes. This wrapper is needed because the node's list of observing parts is fixed at startup,
 * but the `Pacing` is created only when a request first needs it.
 */
export class PacedWrites {
  pacing: Pacing | undefined

  observe(state: NodeState): void {
    this.pacing?.observe(state)
  }
}
