/** Batches the jobs or steps that are submitted in the same tick into one command. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { toCommands } from "../model/JobCommands.ts"
import { isRefused, type RequestError } from "./QueueClient.ts"

interface Caller<A> {
  readonly item: A
  /** Passes the item's result to its caller. Later calls have no effect. */
  readonly resume: (flag: Effect.Effect<boolean, RequestError>) => void
  isInterrupted: boolean
}

const yes = Exit.succeed(true)
const no = Exit.succeed(false)

/**
 * Returns a function that sends one item as part of a batch. `send` sends a batch, and returns one
 * flag per item.
 */
export const shared = <A>(
  send: (items: ReadonlyArray<A>) => Effect.Effect<ReadonlyArray<boolean>, RequestError>,
  bytesOf: (item: A) => number,
  jobsOf: (item: A) => number
): (item: A) => Effect.Effect<boolean, RequestError> => {
  type Callers = ReadonlyArray<Caller<A>>
  const sendAll = Effect.fnUntraced(function*(callers: Callers): Effect.fn.Return<void> {
    const sent = yield* Effect.exit(send(callers.map(({ item }) => item)))
    if (Exit.isSuccess(sent)) return callers.forEach(({ resume }, i) => resume(sent.value[i] === true ? yes : no))
    // If the batch is too large, or the store or a quota is full, send each item alone, so that the
    // items that fit can succeed.
    if (callers.length > 1 && Option.exists(Exit.findErrorOption(sent), isRefused)) {
      return yield* Effect.forEach(callers, (caller) => sendAll([caller]), { discard: true })
    }
    for (const { resume } of callers) resume(Exit.failCause(sent.cause))
  })
  const sendInParts = (callers: Callers): Effect.Effect<void> => {
    const parts = toCommands(callers, ({ item }) => bytesOf(item), ({ item }) => jobsOf(item))
    return Effect.forEach(parts, sendAll, { concurrency: "unbounded", discard: true })
  }
  let gathered: Array<Caller<A>> = []
  let underWay = 0
  const flush = Effect.suspend(() => {
    const callers = gathered.filter(({ isInterrupted }) => !isInterrupted)
    gathered = []
    underWay++
    const sent = Effect.suspend(() => callers.length === 1 ? sendAll(callers) : sendInParts(callers))
    return Effect.onExit(sent, (exit) =>
      Effect.sync(() => {
        underWay--
        if (Exit.isFailure(exit)) callers.forEach(({ resume }) => resume(Exit.failCause(exit.cause)))
      }))
  })
  const flushLater = Effect.andThen(Effect.yieldNow, flush)
  return (item) =>
    Effect.withFiber(({ context }) =>
      Effect.callback((resume) => {
        const caller: Caller<A> = { item, resume, isInterrupted: false }
        gathered.push(caller)
        // The batch has a fiber of its own, so that interrupting the first caller doesn't cancel it
        // for the others.
        if (gathered.length === 1) Effect.runForkWith(context)(underWay === 0 ? flush : flushLater)
        return Effect.sync(() => void (caller.isInterrupted = true))
      })
    )
}
