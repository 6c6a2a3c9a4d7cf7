/** Runs consumers of a plain machine's events, with handlers that return promises. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { AsyncLocalStorage } from "node:async_hooks"
import * as LocalNodes from "../services/client/LocalNodes.ts"
import * as PlainMachine from "../services/named-machines/PlainMachine.ts"
import * as Consumer from "../services/procedures/Consumer.ts"
import type { DeliveredEvent } from "../services/procedures/Delivery.ts"
import type { RaftClient } from "../services/RaftClient.ts"
import { StopRequest } from "../services/scheduling/StopRequest.ts"
import * as NestedCalls from "./NestedCalls.ts"
import type { Promises } from "./Runner.ts"

/** `signal` aborts if the server loses the leadership, or if the client closes. */
export type Handler<E> = (batch: ReadonlyArray<DeliveredEvent<E>>, call: { readonly signal: AbortSignal }) => unknown

const handling = new AsyncLocalStorage<true>()

/** Returns true if a consumer's handler has called the running code. */
export const isInHandler = (): boolean => handling.getStore() === true

interface Parts<E> {
  readonly raft: RaftClient["Service"]
  readonly machine: string
  /** The machine as this program's server has it, if it has one. */
  readonly served: PlainMachine.PlainMachine | undefined
  readonly name: string
  readonly options: Consumer.BatchConsumerOptions
  readonly handler: Handler<E>
  readonly untilSettled: Promises["untilSettled"]
}

const stopped = Effect.sync(() => ({
  reason: new DOMException("the consumer has stopped on this server; the leader repeats the batch", "AbortError"),
  isPatient: false
}))

/** Runs a consumer until the client closes. */
export const run = Effect.fnUntraced(function*<E>(parts: Parts<E>): Effect.fn.Return<void, never, Scope.Scope> {
  const { handler, machine, name, options, raft, served, untilSettled } = parts
  if (served?.usesEvents !== true) {
    const advice = `call consume on the result of serve, whose machine ${machine} needs usesEvents: true`
    return yield* Effect.die(new TypeError(`the consumer ${name} would get no events; ${advice}`))
  }
  if (typeof handler !== "function") {
    return yield* Effect.die(new TypeError(`the consumer ${name} needs its options, and then its handler`))
  }
  const consumer = Consumer.ofBatches(name, options, (batch) => {
    const controller = new AbortController()
    const call = () => handler(batch as ReadonlyArray<DeliveredEvent<E>>, { signal: controller.signal })
    // A transaction's callback may have woken this fiber. The handler must not inherit its context.
    return untilSettled(() => NestedCalls.within([], () => handling.run(true, call)), controller, stopped)
  })
  const host: Consumer.Host = {
    machine,
    onEachNode: LocalNodes.find(raft),
    events: (node, after) => PlainMachine.on(node, machine, served).events({ after }),
    version: served.version ?? 1
  }
  yield* Consumer.fork(Consumer.withHost({}, host), consumer)
  yield* Effect.flatten(StopRequest)
}, Effect.scoped)
