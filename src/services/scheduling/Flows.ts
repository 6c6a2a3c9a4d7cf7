/**
 * Divides the bounded resources of a server between flows. A flow is the requests with one label.
 *
 * One rule holds for all resources: a flow gets more only while it holds less than is still free.
 * So one flow takes at most half, two take a third each, and the next flow always finds room. The
 * rule needs no setting and no list of flows. Callers without a flow have only the overall limit.
 */
import * as Context from "effect/Context"
import * as Fiber from "effect/Fiber"

/** `undefined` stands for the server itself, and for clients without a limited token. */
export type Flow = string | undefined

/** The flow of the present request. `client/GuardedNode.ts` provides it. */
export const CurrentFlow = Context.Reference<Flow>("titan/CurrentFlow", { defaultValue: () => undefined })

/** Returns the flow of the running fiber. Call it from the code of an effect. */
export const currentFlow = (): Flow => Fiber.getCurrent()?.getRef(CurrentFlow)

/** Counts how much of one resource each flow holds. */
export class Shares {
  readonly #held = new Map<string, number>()

  of(flow: Flow): number {
    return flow === undefined ? 0 : this.#held.get(flow) ?? 0
  }

  /** Returns true if `flow` may take more, given how much of the resource is free. */
  hasRoom(flow: Flow, free: number): boolean {
    return this.of(flow) < free
  }

  /** `amount` is negative when the flow gives something back. */
  add(flow: Flow, amount: number): void {
    if (flow === undefined) return
    const held = this.of(flow) + amount
    if (held === 0) this.#held.delete(flow)
    else this.#held.set(flow, held)
  }
}

/**
 * Returns the order in which to evict `holders`, for a resource that can't be refused in advance.
 * The flow that holds the most comes first, and within a flow the largest holder. All holders
 * without a flow count as one flow.
 */
export const heaviestFirst = <H>(
  holders: Iterable<H>,
  flowOf: (holder: H) => Flow,
  amountOf: (holder: H) => number
): ReadonlyArray<H> => {
  const all = Array.from(holders, (holder) => ({ holder, flow: flowOf(holder), amount: amountOf(holder) }))
    .filter(({ amount }) => amount > 0)
  const totals = new Map<Flow, number>()
  const totalOf = (flow: Flow): number => totals.get(flow) ?? 0
  for (const { amount, flow } of all) totals.set(flow, totalOf(flow) + amount)
  return all.toSorted((a, b) => totalOf(b.flow) - totalOf(a.flow) || b.amount - a.amount).map(({ holder }) => holder)
}
