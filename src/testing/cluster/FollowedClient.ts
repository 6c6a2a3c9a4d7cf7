/**
 * Wraps a client of the promise API, so that `ProgramTime` learns which promises the program under
 * test awaits, and which of its callbacks are running. `ProgramTime` uses that to decide when
 * simulated time may pass. To *follow* a promise or a callback is to report it in this way.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { Cache, CacheOptions } from "../../promise/Cache.ts"
import type { CircuitBreaker, CircuitBreakerOptions } from "../../promise/CircuitBreaker.ts"
import { type CallSite, callSite, forCaller } from "../../promise/Errors.ts"
import type { PromiseLocks } from "../../promise/Locks.ts"
import type { Promises } from "../../promise/Runner.ts"
import type { Work } from "../../promise/RunningWork.ts"
import type { Database, OpenTransaction } from "../../promise/sql/Database.ts"
import type { Call, ProgramTime } from "./ProgramTime.ts"

/**
 * The methods of a client that need wrappers of their own, because they return promises or take
 * callbacks that don't pass through `Promises`.
 */
export interface Client extends Pick<PromiseLocks, "acquire">, Pick<Promises, "close"> {
  readonly cache: <A>(name: string, options: CacheOptions<A>) => Cache<A>
  readonly circuitBreaker: (name: string, options?: CircuitBreakerOptions) => CircuitBreaker
  readonly database: (name: string) => Database
}

const CurrentCall = Context.Reference<Call | undefined>("titan/testing/CurrentCall", { defaultValue: () => undefined })

/** The folder of Titan's own modules. */
const ownFolder = import.meta.url.replace(/^file:\/\/|testing\/cluster\/[^/]*$/g, "")

/**
 * Returns the first stack frame of a call that is outside Titan, such as "at shop.test.ts:12:5".
 * It reads the text of the stack trace, because Vitest applies its source maps only to that.
 */
const placeOf = (site: CallSite): string =>
  String(site.stack).split("\n").slice(1).find((frame) => !frame.includes(ownFolder))?.trim() ?? "of Titan"

const nameOf = ({ kind, name }: Work) => (): string => `${kind} ${JSON.stringify(name)}`

const followIterator = <A>(iterator: AsyncIterableIterator<A>, time: ProgramTime): AsyncIterableIterator<A> => {
  const { next, [Symbol.asyncIterator]: loop } = iterator
  iterator.next = () => time.follow(next.call(iterator), undefined, () => "a watch or another iterator")
  // `for await` calls this method, and may get a different iterator, which must be followed too. If
  // it gets the same iterator back, that one is followed already.
  iterator[Symbol.asyncIterator] = () => {
    const inner = loop.call(iterator)
    return inner === iterator ? inner : followIterator(inner, time)
  }
  return iterator
}

export const followPromises = (promises: Promises, time: ProgramTime): Promises => ({
  ...promises,
  run: (ask, options) => {
    // Capture the call site here, because V8's async stack trace loses it once `time.follow` wraps
    // the promise.
    const site = callSite()
    const result = promises.run(ask, options).catch((error: unknown) => Promise.reject(forCaller(error, site)))
    return time.follow(result, {}, () => `a call ${placeOf(site)}`)
  },
  work: (work, ask, options) => {
    const call: Call = {}
    const asked: typeof ask = (...given) =>
      time.named(Effect.provideService(ask(...given), CurrentCall, call), nameOf(work))
    return time.follow(promises.work(work, asked, options), work.isLasting === true ? undefined : call)
  },
  workUntilClosed: (work, ask, options) =>
    time.follow(promises.workUntilClosed(work, (...given) => time.named(ask(...given), nameOf(work)), options)),
  untilSettled: (work, ...others) =>
    Effect.flatMap(CurrentCall, (call) => promises.untilSettled(() => time.run(work, call), ...others)),
  iterate: (...given) => followIterator(promises.iterate(...given), time),
  follow: (...given) => followIterator(promises.follow(...given), time),
  followStarted: (...given) => followIterator(promises.followStarted(...given), time),
  close: (options) => time.follow(promises.close(options), { patienceMs: Infinity })
})

const followTransaction = <T extends OpenTransaction>(transaction: T, time: ProgramTime): T => {
  const followed = { ...transaction }
  let hasEnded = false
  const onAnswer = (): void => time.onStatement(transaction, hasEnded)
  for (const name of Reflect.ownKeys(transaction)) {
    const method: unknown = Reflect.get(transaction, name)
    if (typeof method !== "function") continue
    Reflect.set(followed, name, (...given: ReadonlyArray<unknown>): unknown => {
      hasEnded ||= name === "commit" || name === "rollback" || name === Symbol.asyncDispose
      const answer: unknown = method(...given)
      if (hasEnded) onAnswer()
      // Use the prototype's `then`. A transaction overrides `then` on its promises to detect a
      // missing `await`, and calling that override would count as the program's `await`.
      else if (answer instanceof Promise) void Reflect.apply(Promise.prototype.then, answer, [onAnswer, onAnswer])
      return answer
    })
  }
  onAnswer()
  return followed
}

export const followClient = <C extends Client>(client: C, time: ProgramTime): C => {
  /**
   * Runs a callback through `time`. A value that is not a function is passed on unchanged, so that
   * the client still rejects it.
   */
  const followed = <P, A>(callback: (given: P) => Promise<A> | A): typeof callback =>
    typeof callback === "function" ? (given) => time.run(() => callback(given)) : callback
  const members: Omit<Client, "close"> = {
    acquire: (...given) => time.follow(client.acquire(...given), {}),
    cache: (name, options) => client.cache(name, options && { ...options, lookup: followed(options.lookup) }),
    circuitBreaker: (...given) => {
      const breaker = client.circuitBreaker(...given)
      return { ...breaker, execute: (work, options) => breaker.execute(followed(work), options) }
    },
    database: (name) => {
      const database = client.database(name)
      return {
        ...database,
        begin: async (...given) => followTransaction(await database.begin(...given), time),
        transaction: (body, options) => database.transaction(followed(body), options)
      }
    }
  }
  return { ...client, ...members }
}
